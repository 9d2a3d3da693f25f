//! The record's rules, and what its keys are worth in real handshakes.

use std::{collections::BTreeMap, fs, net::IpAddr};

use keelstone_env::{following_acceptor, ClientTls, Env, ServerTls};
use tempfile::TempDir;

use super::{
    identity::Identity,
    keys::{Issued, CROSS_CERTIFICATES_MAX},
    master::MasterKeys,
    new_secret,
    protocol::{self, View, CALL_BYTES_MAX},
    record::{Record, Settings, CERTIFICATES_MAX, RECORD_BYTES_MAX},
    store::Seal,
};
use crate::{
    commands::PkiFolder,
    host::Role,
    machines::{machine, plan},
    pki::{subjects, Authority, Pki, DAY_S, VALID_S},
};

const YEAR_S: i64 = 365 * DAY_S;

pub(super) fn now() -> i64 {
    Env::os().unix_time_s()
}

pub(super) fn who(text: &str) -> Identity {
    let role = if text.starts_with('m') { Role::Master } else { Role::Worker };
    Identity { machine: machine(text).unwrap(), role, secret: new_secret(), command: "join".into() }
}

/// One master, with the tokens `master` and `worker`.
pub(super) fn founded() -> Record {
    let first = who("m1=127.0.0.1");
    let request = plan::PlanRequest { masters: vec![first.machine.clone()], ..Default::default() };
    let plan = plan::join(None, request).unwrap().plan;
    let settings = Settings { plan, virtual_ip: "10.0.0.10".parse().ok(), certificate_lifetime_s: YEAR_S };
    let mut record = Record::new(settings, &first, String::new(), now()).unwrap();
    for role in [Role::Master, Role::Worker] {
        record.add_token(&role.to_string(), role, now() + 100).unwrap();
    }
    record
}

pub(super) fn admit(record: &mut Record, text: &str) -> Identity {
    let who = who(text);
    record.admit(&who, Some(&who.role.to_string()), who.machine.address, now()).unwrap();
    who
}

/// A certificate and its key for the agent of a worker.
fn certify(record: &mut Record, worker: &Identity) -> Result<(String, String), super::Error> {
    let subject = subjects::worker(&worker.machine.name, worker.machine.address).remove(0);
    let (key, request) = subject.new_request().unwrap();
    let mut signed = record.sign(&worker.machine, &BTreeMap::from([(subject.file.clone(), request)]), now())?;
    Ok((signed.remove(&subject.file).unwrap(), key))
}

/// All machines take the present step, and the record goes on.
fn take_step(record: &mut Record, at: i64) {
    for machine in record.settings.plan.machines() {
        record.report(&machine.name, record.keys.step, None);
    }
    record.advance(at).unwrap();
}

fn rotate(record: &mut Record) {
    record.keys.begin_rotation(now()).unwrap();
    while record.keys.rotation().is_some() {
        take_step(record, now());
    }
}

/// The folder of m1.
struct Master {
    keys: MasterKeys,
    _dir: TempDir,
}

impl Master {
    fn new(record: &Record) -> Self {
        let dir = TempDir::new().unwrap();
        let (pki, seal) = (Pki::create(&dir.path().join("pki")).unwrap(), Seal::new(new_secret()).unwrap());
        let keys = MasterKeys { pki, machine: machine("m1=127.0.0.1").unwrap(), seal, record: record.clone() };
        keys.write_files(now()).unwrap();
        Self { keys, _dir: dir }
    }

    /// Whether a client that trusts `ca` and this master accept each other.
    async fn accepts(&self, ca: &str, identity: &(String, String)) -> bool {
        let env = Env::os();
        let base = ServerTls { client_certificate_required: true, ..ServerTls::default() };
        let server = following_acceptor(&env, &base, Some(&PkiFolder(self.keys.pki.dir()).files("m1", "ca"))).unwrap();
        let client = ClientTls { ca: ca.to_owned(), identity: Some(identity.clone()), alpn: Vec::new() };
        let (client, (near, far)) = (env.tls().client(&client).unwrap(), tokio::io::duplex(64 << 10));
        let (accepted, connected) =
            tokio::join!(server.accept(Box::new(far)), client.connect(Box::new(near), "127.0.0.1"));
        accepted.is_ok() && connected.is_ok()
    }
}

#[test]
fn a_machine_that_must_not_join_is_told_why_and_changes_nothing() {
    let mut record = founded();
    admit(&mut record, "w1=10.0.0.21");
    let elsewhere: IpAddr = "10.0.0.99".parse().unwrap();
    for (text, token, later_s, reason) in [
        ("w2=10.0.0.22", Some("guess"), 0, "wrong or has expired"),
        ("w2=10.0.0.22", Some("worker"), 101, "wrong or has expired"),
        ("m2=10.0.0.12", Some("worker"), 0, "for workers, not for a master"),
        ("w2=10.0.0.22", None, 0, "no longer in the cluster"),
        ("w1=10.0.0.21", Some("worker"), 0, "keelstone remove w1"),
        ("m1=127.0.0.1", Some("master"), 0, "keelstone remove m1"),
        ("w2=10.0.0.21", Some("worker"), 0, "the same address"),
        ("w2=10.0.0.10", Some("worker"), 0, "virtual IP"),
        ("m2=10.0.0.10", Some("master"), 0, "virtual IP"),
        ("w2=10.96.0.1", Some("worker"), 0, "a name of the cluster's API"),
        ("kubernetes=10.0.0.22", Some("worker"), 0, "a name of the cluster's API"),
        ("w2=127.0.0.1", Some("worker"), 0, "only from that machine"),
        ("../w2=10.0.0.22", Some("worker"), 0, "cannot be the name"),
    ] {
        let mut changed = record.clone();
        let said = changed.admit(&who(text), token, elsewhere, now() + later_s).unwrap_err().to_string();
        assert!(said.contains(reason), "{text}: {said}");
        assert!(changed == record, "{text}");
    }
    for source in ["127.0.0.1", "10.0.0.10"] {
        record.clone().admit(&who("w2=127.0.0.1"), Some("worker"), source.parse().unwrap(), now()).unwrap();
    }
}

#[test]
fn a_join_is_repeated_without_its_token_but_not_in_another_role() {
    let mut record = founded();
    let worker = admit(&mut record, "w1=10.0.0.21");
    let joined = record.clone();
    record.admit(&worker, None, worker.machine.address, now() + YEAR_S).unwrap();
    assert!(record == joined);
    assert!(!record.knows(&Identity { role: Role::Master, ..worker.clone() }));
    assert!(!record.knows(&Identity { machine: machine("w1=10.0.0.22").unwrap(), ..worker }));
}

#[test]
fn a_worker_gets_only_its_own_certificates_and_only_so_many() {
    let mut record = founded();
    let worker = admit(&mut record, "w1=10.0.0.21");
    let own = subjects::worker("w1", worker.machine.address).remove(0);
    let mut wider = own.clone();
    wider.alt_names.push("10.0.0.10".into());
    let grouped = crate::pki::Subject { organization: Some("system:masters".into()), ..own };
    for subject in [wider, grouped, subjects::worker("w2", worker.machine.address).remove(0)] {
        let requests = BTreeMap::from([("w1".to_owned(), subject.new_request().unwrap().1)]);
        assert!(record.sign(&worker.machine, &requests, now()).unwrap_err().to_string().contains("not one for"));
    }
    let admin = BTreeMap::from([("admin".to_owned(), subjects::clients()[0].new_request().unwrap().1)]);
    assert!(record.sign(&worker.machine, &admin, now()).unwrap().is_empty());
    (0..CERTIFICATES_MAX).for_each(|_| drop(certify(&mut record, &worker).unwrap()));
    assert!(certify(&mut record, &worker).unwrap_err().to_string().contains("let it join again"));
    rotate(&mut record);
    certify(&mut record, &worker).unwrap();
}

/// Machines are at most one step apart. Every such pair must accept each other.
#[tokio::test]
async fn no_step_of_a_rotation_locks_a_machine_out() {
    let mut record = founded();
    let worker = admit(&mut record, "w1=10.0.0.21");
    let at_this_step = |record: &mut Record| {
        (Master::new(record), record.keys.bundle(Authority::Api), certify(record, &worker).unwrap())
    };
    let mut steps = vec![at_this_step(&mut record)];
    record.keys.begin_rotation(now()).unwrap();
    steps.push(at_this_step(&mut record));
    while record.keys.rotation().is_some() {
        let step = record.keys.step;
        record.report("m1", step, None);
        record.advance(now()).unwrap();
        assert_eq!((record.keys.step, record.lagging()), (step, vec!["w1"]), "the step waits for the worker");
        take_step(&mut record, now());
        steps.push(at_this_step(&mut record));
    }
    assert_eq!(steps.len(), 4);
    for (at, (master, _, _)) in steps.iter().enumerate() {
        for (_, ca, identity) in &steps[at.saturating_sub(1)..steps.len().min(at + 2)] {
            assert!(master.accepts(ca, identity).await, "step {at}");
        }
    }
    assert!(!steps[3].0.accepts(&steps[3].1, &steps[0].2).await, "the old authority is refused");
}

#[tokio::test]
async fn a_client_with_the_first_authority_survives_some_rotations() {
    let mut record = founded();
    let (worker, first) = (admit(&mut record, "w1=10.0.0.21"), record.keys.bundle(Authority::Api));
    for rotations in 1..=CROSS_CERTIFICATES_MAX + 1 {
        rotate(&mut record);
        let identity = certify(&mut record, &worker).unwrap();
        assert_eq!(Master::new(&record).accepts(&first, &identity).await, rotations <= CROSS_CERTIFICATES_MAX);
    }
}

#[tokio::test]
async fn the_certificates_of_a_removed_machine_stay_refused_when_its_name_returns() {
    let mut record = founded();
    let old = admit(&mut record, "w1=10.0.0.21");
    let before = certify(&mut record, &old).unwrap();
    record.keys.begin_rotation(now()).unwrap();
    take_step(&mut record, now());
    let during = certify(&mut record, &old).unwrap();
    record.remove("w1", now()).unwrap();
    let new = admit(&mut record, "w1=10.0.0.21");
    let (own, ca) = (certify(&mut record, &new).unwrap(), record.keys.bundle(Authority::Api));
    let master = Master::new(&record);
    assert!(master.accepts(&ca, &own).await);
    assert!(!master.accepts(&ca, &before).await && !master.accepts(&ca, &during).await);
    assert!(!record.knows(&old));
    assert!(record.remove("m1", now()).unwrap_err().to_string().contains("the last master"));
}

#[test]
fn a_master_renews_what_is_due_and_nothing_else() {
    let Master { keys, _dir } = Master::new(&founded());
    let first = keys.write_files(now()).unwrap();
    assert!(first.iter().all(|issued| (issued.not_after_unix_s - now() - YEAR_S).abs() < 100));
    let renewed =
        |at: i64, known: &[Issued]| keys.write_files(at).unwrap().iter().filter(|new| !known.contains(new)).count();
    assert_eq!(renewed(now() + YEAR_S * 2 / 3 - DAY_S, &first), 0);
    // As after a crash between the key and its certificate.
    fs::copy(keys.pki.path("admin.key"), keys.pki.path("m1.key")).unwrap();
    assert_eq!(renewed(now(), &first), 1);
    assert_eq!(renewed(now() + YEAR_S * 2 / 3 + DAY_S, &first), first.len());
    let ahead = keys.write_files(now() + YEAR_S).unwrap();
    assert_eq!(renewed(now(), &ahead), first.len(), "a clock that was ahead has been set right");
}

#[test]
fn old_tokens_outlive_a_rotation_by_a_day_and_old_authorities_rotate_by_themselves() {
    let mut record = founded();
    let count = |record: &Record| record.keys.token_public_keys().matches("BEGIN").count();
    let first = record.keys.token_key().to_owned();
    rotate(&mut record);
    take_step(&mut record, now() + DAY_S);
    assert!(record.keys.token_key() != first && count(&record) == 2);
    take_step(&mut record, now() + 2 * DAY_S);
    assert_eq!((count(&record), record.keys.rotation()), (1, None));
    take_step(&mut record, now() + VALID_S - YEAR_S + DAY_S);
    assert!(record.keys.rotation().is_some());
}

#[test]
fn a_restore_keeps_the_workers_and_one_master() {
    for text in ["m1=127.0.0.1", "m1=10.0.0.12", "m4=10.0.0.12"] {
        let mut record = founded();
        let (lost, worker) = (admit(&mut record, "m2=10.0.0.12"), admit(&mut record, "w1=10.0.0.21"));
        let new = who(text);
        record.keep_only(&new).unwrap();
        assert_eq!(record.settings.plan.masters, std::slice::from_ref(&new.machine));
        assert!(record.knows(&new) && record.knows(&worker) && !record.knows(&lost));
        assert!(record.keep_only(&Identity { role: Role::Master, ..worker }).is_err());
    }
}

#[test]
fn a_worker_hears_of_masters_but_not_of_other_workers() {
    let mut record = founded();
    admit(&mut record, "w1=10.0.0.21");
    let known = View::of(&record, "w1").digest();
    admit(&mut record, "w2=10.0.0.22");
    assert_eq!(View::of(&record, "w1").digest(), known);
    admit(&mut record, "m2=10.0.0.12");
    assert_ne!(View::of(&record, "w1").digest(), known);
    assert!(!serde_json::to_string(&View::of(&record, "w1")).unwrap().contains("PRIVATE"));
}

#[test]
fn a_full_record_takes_no_machine_but_lets_one_go() {
    let mut record = founded();
    admit(&mut record, "w1=10.0.0.21");
    record.encryption = " ".repeat(RECORD_BYTES_MAX - record.to_json().len());
    let new = who("w2=10.0.0.22");
    assert!(record.admit(&new, Some("worker"), new.machine.address, now()).unwrap_err().to_string().contains("full"));
    assert!(record.add_token("more", Role::Worker, now()).is_err());
    record.remove("w1", now()).unwrap();
}

#[test]
fn a_record_of_version_1_opens_and_a_later_one_is_named() {
    let text = include_str!("record-1.json");
    let record = Record::parse(text.as_bytes()).unwrap();
    assert_eq!(record.find("w1").unwrap().1, Role::Worker);
    let written: serde_json::Value = serde_json::from_slice(&record.to_json()).unwrap();
    assert_eq!(written, serde_json::from_str::<serde_json::Value>(text).unwrap());
    assert!(Record::parse(br#"{"version": 2}"#).err().unwrap().to_string().contains("upgrade"));
}

#[tokio::test]
async fn a_call_has_a_bound() {
    for (bytes, is_taken) in [(CALL_BYTES_MAX, true), (CALL_BYTES_MAX + 1, false)] {
        let (near, far) = tokio::io::duplex(2 * CALL_BYTES_MAX);
        let (mut near, mut far): (keelstone_env::BoxedIo, keelstone_env::BoxedIo) = (Box::new(near), Box::new(far));
        protocol::send(&mut near, &"x".repeat(bytes - "\"\"\n".len())).await.unwrap();
        assert_eq!(protocol::receive::<String>(&mut far, CALL_BYTES_MAX).await.is_ok(), is_taken);
    }
}
