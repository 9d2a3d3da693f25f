//! Cluster DNS: the questions of pods, and the replies of resolvers that it passes on.

use std::sync::LazyLock;

use domain::base::{Message, MessageBuilder, Name, Rtype, iana::Rcode};
use keelstone_dns::parsers::{Index, Question, Reply, Resolution, State, Writer, Zone};
use rand::{SeedableRng, rngs::SmallRng};

use crate::{Target, input, sandbox};

pub const TARGET: Target = Target {
    name: "dns",
    parsers: &[("question", question), ("reply", reply)],
    bytes_max: u16::MAX as usize,
    seed_file: include_str!("../../seeds/dns.txt"),
    computed_seeds,
};

/// The largest answers over UDP without EDNS, and over TCP.
const ANSWER_BYTES_MAX: [usize; 2] = [512, u16::MAX as usize];

static CLUSTER: LazyLock<(Zone, Index)> = LazyLock::new(|| {
    let state: State = serde_json::from_str(include_str!("../../../../node/dns/src/golden/cluster.json")).unwrap();
    let (servers, ranges) = (vec!["10.96.0.10".parse().unwrap()], ["10.96.0.0/16", "10.88.0.0/16"].map(String::from));
    (Zone::new("cluster.local", servers, &ranges).unwrap(), state.index())
});

/// An answer is within its bound, has the question's id, and all its records can be read.
fn check_answers(question: &Question<'_>, write: impl Fn(Writer<'_>)) {
    for bytes_max in ANSWER_BYTES_MAX {
        let mut buffer = Vec::new();
        write(Writer { question, bytes_max, random: &mut SmallRng::seed_from_u64(1), buffer: &mut buffer });
        assert!(buffer.len() <= bytes_max, "an answer of {} bytes", buffer.len());
        let answer = Message::from_slice(&buffer).expect("an answer has a header");
        assert!(answer.is_answer(question.message), "the answer is to another question");
        assert!(answer.iter().all(|record| record.is_ok()), "an answer has a record that cannot be read");
    }
}

fn question(bytes: &[u8]) -> Option<()> {
    let (question, (zone, index)) = (Question::read(bytes).ok()?, &*CLUSTER);
    check_answers(&question, |writer| {
        let answer = zone.answer(Some(index), &question.name, question.rtype);
        match answer.found {
            Resolution::Records(records) => writer.cluster(zone, 1, &answer.aliases, Some(records)),
            Resolution::NoSuchName => writer.cluster(zone, 1, &answer.aliases, None),
            Resolution::Unavailable | Resolution::Outside => writer.refuse(Rcode::SERVFAIL),
        }
    });
    Some(())
}

fn reply(bytes: &[u8]) -> Option<()> {
    let reply = Reply::read(bytes.to_vec(), sandbox::env().now())?;
    let packet = packet("a.example", Rtype::A);
    check_answers(&Question::read(&packet).unwrap(), |writer| writer.relay(&[], reply.message(), 1));
    Some(())
}

fn packet(name: &str, rtype: Rtype) -> Vec<u8> {
    let mut question = MessageBuilder::new_vec().question();
    question.push((Name::vec_from_str(name).unwrap(), rtype)).unwrap();
    let mut additional = question.additional();
    additional.opt(|_| Ok(())).unwrap();
    additional.finish()
}

/// The questions of the crate's golden test.
fn computed_seeds() -> Vec<Vec<u8>> {
    let lines = include_str!("../../../../node/dns/src/golden/answers.txt").lines();
    let questions = lines.filter_map(|line| line.strip_prefix("? ")?.split_once(' '));
    questions.map(|(name, rtype)| input::seed("question", &[packet(name, rtype.parse().unwrap())])).collect()
}
