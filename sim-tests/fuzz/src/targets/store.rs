//! What clients and operators give to a member of the store: requests in gRPC and JSON, tokens, and flags.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    path::Path,
    sync::{Arc, LazyLock},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use futures::FutureExt;
use http_body::{Body, Frame};
use keelstone_engine::MemEngine;
use keelstone_etcd_api::pb;
use keelstone_mvcc::{
    AuthChange, AuthCommand, AuthEnable, Command, Entry, Mvcc, MvccError, MvccOptions, Op, Payload, Reply, check,
};
use keelstone_store_server::{
    flags,
    parsers::{Tokens, frames, json, values::Values},
};
use prost::Message;
use prost_reflect::DescriptorPool;
use ring::hmac;

use crate::{Target, input, sandbox};

pub const TARGET: Target = Target {
    name: "store",
    parsers: &[
        ("txn", txn),
        ("gateway", gateway),
        ("grpc-stream", grpc_stream),
        ("json-stream", json_stream),
        ("simple-token", simple_token),
        ("jwt", jwt),
        ("flags", command_line),
    ],
    bytes_max: 64 << 10,
    seed_file: include_str!("../../seeds/store.txt"),
    computed_seeds,
};

const TXN_OPS_MAX: usize = 128;
const TOKEN_SECRET: &str = "a secret that is long enough for every method";
const TOKEN_TTL: Duration = Duration::from_secs(300);

static CONTRACT: LazyLock<DescriptorPool> = LazyLock::new(|| json::pool().unwrap());

pub fn empty_state() -> Mvcc {
    Mvcc::open(Arc::new(MemEngine::volatile()), MvccOptions::default()).unwrap()
}

/// Applies a command as the next entry of the log.
pub fn apply(mvcc: &Mvcc, command: Command) -> Result<Reply, MvccError> {
    let entry =
        Entry { index: mvcc.applied().index + 1, term: 1, log_id: "id".into(), payload: Payload::Command(command) };
    Ok(mvcc.apply(vec![entry])?.remove(0))
}

pub fn command(op: Op) -> Command {
    Command { proposer_term: 1, op: Some(op), caller: None }
}

/// Operations that leave keys with a history, a lease, a compaction, a user, and auth turned on.
pub fn sample_ops() -> Vec<Op> {
    let put = |key: &'static str, lease| Op::Put(pb::PutRequest { key: key.into(), lease, ..Default::default() });
    let auth = |change| Op::Auth(AuthCommand { change: Some(change) });
    vec![
        Op::LeaseGrant(pb::LeaseGrantRequest { id: 5, ttl: 60 }),
        put("a", 0),
        put("b", 5),
        put("a", 0),
        put("c", 0),
        Op::DeleteRange(pb::DeleteRangeRequest { key: "c".into(), ..Default::default() }),
        Op::Compact(pb::CompactionRequest { revision: 3, physical: false }),
        auth(AuthChange::UserAdd(pb::AuthUserAddRequest { name: "root".into(), ..Default::default() })),
        auth(AuthChange::UserGrantRole(pb::AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() })),
        auth(AuthChange::Enable(AuthEnable { token_secret: TOKEN_SECRET.into(), secret_only: false })),
    ]
}

pub fn sample_state() -> Mvcc {
    let mvcc = empty_state();
    mvcc.use_newest_format();
    sample_ops().into_iter().for_each(|op| drop(apply(&mvcc, command(op)).unwrap().unwrap()));
    mvcc
}

/// All keys with their values, or the error of reading them.
pub fn content(mvcc: &Mvcc) -> String {
    let all = pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    format!("{:?}", mvcc.range(&all).map(|found| found.kvs))
}

/// A transaction that passes the checks before the log never stops a member. It makes one revision at most, and none
/// if it is refused.
fn txn(bytes: &[u8]) -> Option<()> {
    let request = pb::TxnRequest::decode(bytes).ok()?;
    check::txn(&request, TXN_OPS_MAX).ok()?;
    let mvcc = sample_state();
    let (revision, before) = (mvcc.revision(), content(&mvcc));
    let reply = apply(&mvcc, command(Op::Txn(request))).expect("a checked request can be applied");
    assert!(mvcc.revision() - revision <= i64::from(reply.is_ok()), "a transaction makes too many revisions");
    assert!(mvcc.revision() > revision || content(&mvcc) == before, "keys change without a revision");
    reply.ok().map(drop)
}

/// Takes a method and its JSON. The message is the same after a trip through JSON, and a transaction goes on to [`txn`].
fn gateway(bytes: &[u8]) -> Option<()> {
    let (method, text) = input::first_word(bytes);
    let method = input::text(method)?;
    let shape = json::shape(&CONTRACT, &format!("etcdserverpb.{method}"))?.input;
    let message = json::decode(&shape, text).ok()?;
    if method == "KV/Txn" {
        txn(&message);
    }
    // Protobuf has a lower bound on nesting than JSON.
    let written = json::encode(&shape, message.clone().into()).ok()?;
    assert_eq!(json::decode(&shape, &written).ok(), Some(message), "a message changes in JSON");
    Some(())
}

fn body<'a>(pieces: impl Iterator<Item = &'a [u8]>) -> impl Body<Data = Bytes, Error = Infallible> + Unpin {
    let frames: Vec<_> = pieces.map(|piece| Ok(Frame::data(Bytes::copy_from_slice(piece)))).collect();
    http_body_util::StreamBody::new(futures::stream::iter(frames))
}

/// The messages of a gRPC body, in whatever pieces it arrives, are its bytes.
fn grpc_stream(bytes: &[u8]) -> Option<()> {
    let whole: Vec<u8> = input::parts(bytes).flatten().copied().collect();
    let (mut messages, mut rest) = (frames::Frames::new(body(input::parts(bytes))), &whole[..]);
    while let Some(message) = messages.next().now_or_never().expect("the body is there").ok()? {
        let framed = frames::frame(&message);
        assert_eq!(framed[1..], rest[1..framed.len()]);
        rest = &rest[framed.len()..];
    }
    rest.is_empty().then_some(())
}

/// The values of a JSON body, in whatever pieces it arrives, are its bytes but for the white space at its end.
fn json_stream(bytes: &[u8]) -> Option<()> {
    let whole: Vec<u8> = input::parts(bytes).flatten().copied().collect();
    let (mut values, mut rest) = (Values::new(body(input::parts(bytes)), 4 << 10), &whole[..]);
    while let Some(value) = values.next().now_or_never().expect("the body is there").ok()? {
        rest = rest.strip_prefix(&value[..]).expect("a value is the next bytes of the body");
    }
    assert!(rest.trim_ascii().is_empty(), "the end of a body is lost");
    Some(())
}

fn signature(bytes: &[u8]) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, TOKEN_SECRET.as_bytes()), bytes)
}

/// The bytes are no token without their seal. With it they name nobody but a user that exists.
fn simple_token(bytes: &[u8]) -> Option<()> {
    let (env, users) = (sandbox::env(), sample_state().auth());
    let tokens = Tokens::new(&env, "simple", TOKEN_TTL).unwrap();
    assert_eq!(tokens.verify(&env, &users, &URL_SAFE_NO_PAD.encode(bytes)), None, "a token without a seal");
    let sealed = URL_SAFE_NO_PAD.encode([bytes, signature(bytes).as_ref()].concat());
    assert_eq!(tokens.verify(&env, &users, &sealed)?.user, "root");
    Some(())
}

/// Takes a header and claims. They are no token without their signature; with it they name the user of the claims.
fn jwt(bytes: &[u8]) -> Option<()> {
    let (env, users) = (sandbox::env_with_file(Path::new("/fuzz/key"), TOKEN_SECRET.as_bytes()), empty_state().auth());
    let tokens = Tokens::new(&env, "jwt,sign-method=HS256,priv-key=/fuzz/key", TOKEN_TTL).unwrap();
    let (header, claims) = input::two_parts(bytes);
    let signed = format!("{}.{}", URL_SAFE_NO_PAD.encode(header), URL_SAFE_NO_PAD.encode(claims));
    assert_eq!(tokens.verify(&env, &users, &format!("{signed}.")), None, "a token without a signature");
    let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature(signed.as_bytes())));
    let user = tokens.verify(&env, &users, &token)?.user;
    assert_eq!(serde_json::from_slice::<serde_json::Value>(claims).unwrap()["username"], user);
    Some(())
}

/// Takes arguments, of which `ETCD_NAME=value` are variables, and a configuration file. A refusal says why.
fn command_line(bytes: &[u8]) -> Option<()> {
    let (line, file) = input::two_parts(bytes);
    let (words, file) = (input::text(line)?.split(' '), input::text(file)?);
    let (variables, arguments): (Vec<&str>, Vec<&str>) = words.partition(|word| word.starts_with("ETCD_"));
    let variables = variables.iter().filter_map(|word| word.split_once('='));
    let variables: BTreeMap<String, String> = variables.map(|(name, value)| (name.into(), value.into())).collect();
    let arguments: Vec<String> = arguments.into_iter().map(String::from).collect();
    let parsed = flags::parse(&arguments, &variables, |_| Ok(file.to_owned()));
    parsed.map_err(|error| assert!(!error.to_string().is_empty(), "a refusal without a reason")).ok().map(drop)
}

/// The gateway's transactions in protobuf, a token, and each flag with its default.
fn computed_seeds() -> Vec<Vec<u8>> {
    let shape = json::shape(&CONTRACT, "etcdserverpb.KV/Txn").unwrap().input;
    let texts = TARGET.seed_file.lines().filter_map(|line| line.strip_prefix("gateway KV/Txn "));
    let mut seeds: Vec<_> =
        texts.map(|text| input::seed("txn", &[json::decode(&shape, text.as_bytes()).unwrap()])).collect();
    let env = sandbox::env();
    let token = Tokens::new(&env, "simple", TOKEN_TTL).unwrap().issue(&env, &sample_state().auth(), "root").unwrap();
    let token = URL_SAFE_NO_PAD.decode(token).unwrap();
    seeds.push(input::seed("simple-token", &[&token[..token.len() - signature(b"").as_ref().len()]]));
    let lines = flags::table::all().map(|flag| format!("--{}={}", flag.name, flag.default));
    seeds
        .extend(lines.filter(|line| command_line(line.as_bytes()).is_some()).map(|line| input::seed("flags", &[line])));
    seeds
}
