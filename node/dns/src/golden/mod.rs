//! Packets and their answers for one cluster, sound packets and others.

mod hostile;

use std::{fmt::Write, net::SocketAddr, sync::RwLock};

use domain::{
    base::{Message, MessageBuilder, Name, ParsedName, Rtype, iana::Class, message::RecordSection, wire::ParseError},
    rdata::AllRecordData,
};
use keelstone_env::Env;

use crate::{
    forward::Forwarder,
    metrics::{Metrics, Protocol},
    saved::State,
    serve::{Outcome, Request, Server},
    zone::Zone,
};

fn server(known: bool) -> Server {
    let state: State = serde_json::from_str(include_str!("cluster.json")).unwrap();
    let (servers, ranges) = (vec!["10.96.0.10".parse().unwrap()], ["10.96.0.0/16", "10.88.0.0/16"].map(String::from));
    Server {
        env: Env::os(),
        zone: Zone::new("Cluster.Local", servers, &ranges).unwrap(),
        index: RwLock::new(known.then(|| state.index())),
        forwarder: Forwarder::new(Env::os()),
        metrics: Metrics::default(),
    }
}

fn request(protocol: Protocol) -> Request {
    let peer: SocketAddr = "127.0.0.1:1".parse().unwrap();
    Request { protocol, peer, since: tokio::time::Instant::now() }
}

fn question(name: &str, rtype: Rtype, class: Class, udp_bytes: Option<u16>) -> Vec<u8> {
    let mut message = MessageBuilder::new_vec();
    message.header_mut().set_id(0x0707);
    message.header_mut().set_rd(true);
    let mut message = message.question();
    message.push((Name::vec_from_str(name).unwrap(), rtype, class)).unwrap();
    let mut message = message.additional();
    if let Some(bytes) = udp_bytes {
        message
            .opt(|opt| {
                opt.set_udp_payload_size(bytes);
                Ok(())
            })
            .unwrap();
    }
    message.finish()
}

fn ask(server: &Server, packet: &[u8], protocol: Protocol) -> Option<Vec<u8>> {
    let mut answer = Vec::new();
    match server.answer_now(packet, request(protocol), &mut server.random(), &mut answer) {
        Outcome::Answered => Some(answer),
        Outcome::Ignored | Outcome::Unresolved(_) => None,
    }
}

/// An answer as text; records of a section in alphabetic order, since addresses are shuffled.
fn shown(answer: &[u8]) -> String {
    let message = Message::from_slice(answer).unwrap();
    let header = message.header();
    assert!(header.qr() && header.ra() && header.rd() && header.id() == 0x0707, "{header:?}");
    let mut text = header.rcode().to_string();
    text.push_str(if header.aa() { "" } else { ", not ours" });
    text.push_str(if header.tc() { ", cut\n" } else { "\n" });
    for (name, section) in
        [("", message.answer()), ("authority: ", message.authority()), ("additional: ", message.additional())]
    {
        let mut lines = lines(section);
        lines.sort();
        lines.into_iter().for_each(|line| writeln!(text, "{name}{line}").unwrap());
    }
    text
}

fn lines(section: Result<RecordSection<'_, [u8]>, ParseError>) -> Vec<String> {
    let records = section.unwrap().map(|record| record.unwrap()).filter(|record| record.rtype() != Rtype::OPT);
    let line = |record: domain::base::record::ParsedRecord<'_, [u8]>| {
        let (rtype, ttl) = (record.rtype(), record.ttl().as_secs());
        let record = record.into_any_record::<AllRecordData<_, ParsedName<_>>>().unwrap();
        format!("{} {ttl} {rtype} {}", record.owner(), record.data())
    };
    records.map(line).collect()
}

/// `answers.txt` has questions (`? NAME TYPE`), each with its answer below it.
#[test]
fn every_question_has_its_answer() {
    let server = server(true);
    let golden = include_str!("answers.txt");
    let mut written = String::new();
    for line in golden.lines() {
        if line.starts_with('#') || line.is_empty() {
            writeln!(written, "{line}").unwrap();
        }
        let Some(asked) = line.strip_prefix("? ") else { continue };
        let (name, rtype) = asked.split_once(' ').unwrap();
        let packet = question(name, rtype.parse().unwrap(), Class::IN, Some(1232));
        let answer = ask(&server, &packet, Protocol::Udp).map_or("forwarded\n".into(), |answer| shown(&answer));
        write!(written, "? {asked}\n{answer}").unwrap();
    }
    let there = std::env::temp_dir().join("keelstone-dns-answers.txt");
    if written != golden {
        server.env.disk().write_atomically(&there, written.as_bytes()).unwrap();
    }
    assert!(written == golden, "the answers have changed; the new ones are in {}", there.display());
}

#[test]
fn answers_have_the_size_that_the_client_takes() {
    let server = server(true);
    let answer = |udp_bytes, protocol| {
        let packet = question("crowd.shop.svc.cluster.local", Rtype::A, Class::IN, udp_bytes);
        let answer = ask(&server, &packet, protocol).unwrap();
        let message = Message::from_slice(&answer).unwrap();
        (answer.len(), message.header().tc(), message.header_counts().ancount())
    };
    // 12 for the header, 34 for the question, 16 for an address, 11 for EDNS0.
    assert_eq!(answer(None, Protocol::Udp), (12 + 34 + 29 * 16, true, 29));
    assert_eq!(answer(Some(0), Protocol::Udp), (12 + 34 + 28 * 16 + 11, true, 28));
    assert_eq!(answer(Some(800), Protocol::Udp), (12 + 34 + 46 * 16 + 11, true, 46));
    assert_eq!(answer(Some(4096), Protocol::Udp), (12 + 34 + 73 * 16 + 11, true, 73));
    assert_eq!(answer(None, Protocol::Tcp), (12 + 34 + 100 * 16, false, 100));
}

#[test]
fn addresses_are_shuffled_and_the_case_is_kept() {
    let server = server(true);
    let packet = question("cRowd.SHOP.svc.cluster.LOCAL", Rtype::A, Class::IN, None);
    let mut first = std::collections::BTreeSet::new();
    for _ in 0..50 {
        let answer = ask(&server, &packet, Protocol::Tcp).unwrap();
        assert_eq!(answer[12..packet.len()], packet[12..], "the question as it was asked");
        first.insert(answer[packet.len() + 12..packet.len() + 16].to_vec());
    }
    assert!(first.len() > 10, "{first:?}");
}

#[test]
fn before_the_first_list_no_name_is_said_not_to_exist() {
    let server = server(false);
    let asked =
        |name| ask(&server, &question(name, Rtype::A, Class::IN, None), Protocol::Udp).map(|answer| shown(&answer));
    for name in ["kubernetes.default.svc.cluster.local", "x.cluster.local", "1.0.96.10.in-addr.arpa"] {
        assert_eq!(asked(name).as_deref(), Some("SERVFAIL, not ours\n"), "{name}");
    }
    assert_eq!(asked("example.org"), None, "it is forwarded");
    assert_eq!(asked("1.2.0.192.in-addr.arpa"), None, "it is forwarded");
}
