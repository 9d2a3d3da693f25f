//! The record's rules, and what its keys are worth in real handshakes.

use std::{collections::BTreeMap, net::IpAddr, sync::LazyLock};

use keelstone_env::{ClientTls, Env, Random, ServerTls, following_acceptor};
use proptest::prelude::*;
use tempfile::TempDir;

use super::{
    CERTIFICATES_MAX, Caller, Issued, RECORD_BYTES_MAX, Record, Revoked, Settings,
    certificates::RENEWALS_KEPT,
    keys::{CROSS_CERTIFICATES_MAX, REVOCATIONS_KEPT},
    names::ADDED_NAMES_MAX,
    store::Seal,
};
use crate::{
    Error, Identity, Role,
    master::MasterKeys,
    new_secret,
    pki::{Authority, DAY_S, Pki, VALID_S, subjects},
    plan::{self, Machine},
    protocol::{self, CALL_BYTES_MAX, View},
};

static ENV: LazyLock<Env> = LazyLock::new(Env::os);
static NO_NODES: BTreeMap<String, ipnet::IpNet> = BTreeMap::new();

pub(crate) fn random() -> &'static dyn Random {
    ENV.random()
}

pub(crate) fn caller(token: Option<&str>, source: IpAddr, now: i64) -> Caller<'_> {
    Caller { token, source, now, nodes: &NO_NODES }
}

const YEAR_S: i64 = 365 * DAY_S;

pub(crate) fn now() -> i64 {
    Env::os().unix_time_s()
}

pub(crate) fn who(text: &str) -> Identity {
    let role = if text.starts_with('m') { Role::Master } else { Role::Worker };
    Identity::new(Machine::parse(text).unwrap(), role, "join", random())
}

/// One master, with the tokens `master` and `worker`.
pub(crate) fn founded() -> Record {
    let first = who("m1=127.0.0.1");
    let request = plan::PlanRequest { masters: vec![first.machine.clone()], ..Default::default() };
    let plan = plan::join(None, request).unwrap().plan;
    let settings = Settings::new(plan, "10.0.0.10".parse().ok(), YEAR_S);
    let mut record = Record::new(settings, &first, String::new(), random(), now()).unwrap();
    for role in [Role::Master, Role::Worker] {
        record.add_token(&role.to_string(), role, now() + 100).unwrap();
    }
    record
}

pub(crate) fn admit(record: &mut Record, text: &str) -> Identity {
    let who = who(text);
    record.admit(&who, &caller(Some(&who.role.to_string()), who.machine.address, now())).unwrap();
    who
}

/// A certificate and its key for the agent of a worker.
fn certify(record: &mut Record, worker: &Identity) -> Result<(String, String), Error> {
    let subject = subjects::worker(&worker.machine.name, worker.machine.address).remove(0);
    let (key, request) = subject.new_request(random()).unwrap();
    let mut signed =
        record.sign(&worker.machine, &BTreeMap::from([(subject.file.clone(), request)]), random(), now())?;
    Ok((signed.remove(&subject.file).unwrap(), key))
}

/// All machines take the present step, and the record goes on.
pub(crate) fn take_step(record: &mut Record, at: i64) {
    for machine in record.settings.plan.machines() {
        record.report(&machine.name, record.keys.step, None);
    }
    record.advance(random(), at).unwrap();
}

pub(crate) fn rotate(record: &mut Record) {
    record.keys.begin_rotation(random(), now()).unwrap();
    while record.keys.rotation().is_some() {
        take_step(record, now());
    }
}

/// The folder of m1.
pub(crate) struct Master {
    pub keys: MasterKeys,
    _dir: TempDir,
}

impl Master {
    pub fn new(record: &Record) -> Self {
        let dir = TempDir::new().unwrap();
        let (pki, seal) =
            (Pki::create(&ENV, &dir.path().join("pki")).unwrap(), Seal::new(new_secret(random())).unwrap());
        let keys = MasterKeys::new(pki, Machine::parse("m1=127.0.0.1").unwrap(), seal, record.clone());
        keys.write_files(now()).unwrap();
        Self { keys, _dir: dir }
    }

    /// Whether a client that trusts `ca` and this master accept each other.
    pub async fn accepts(&self, ca: &str, identity: &(String, String)) -> bool {
        let env = Env::os();
        let base = ServerTls { client_certificate_required: true, ..ServerTls::default() };
        let server = following_acceptor(&env, &base, Some(&self.keys.pki.files("m1", "ca"))).unwrap();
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
        ("w2=0.0.0.0", Some("worker"), 0, "cannot be the address"),
        ("w2=127.0.0.2", Some("worker"), 0, "only a worker on that machine"),
        ("kubernetes=10.0.0.22", Some("worker"), 0, "a name of the cluster's API"),
        ("w2=127.0.0.1", Some("worker"), 0, "only a worker on that machine"),
        ("../w2=10.0.0.22", Some("worker"), 0, "is not a valid machine name"),
    ] {
        let mut changed = record.clone();
        let said = changed.admit(&who(text), &caller(token, elsewhere, now() + later_s)).unwrap_err().to_string();
        assert!(said.contains(reason), "{text}: {said}");
        assert!(changed == record, "{text}");
    }
    for source in ["127.0.0.1", "10.0.0.10"] {
        record.clone().admit(&who("w2=127.0.0.1"), &caller(Some("worker"), source.parse().unwrap(), now())).unwrap();
    }
}

#[test]
fn a_join_is_repeated_without_its_token_but_not_in_another_role() {
    let mut record = founded();
    let worker = admit(&mut record, "w1=10.0.0.21");
    let joined = record.clone();
    record.admit(&worker, &caller(None, worker.machine.address, now() + YEAR_S)).unwrap();
    assert!(record == joined);
    assert!(!record.knows(&Identity { role: Role::Master, ..worker.clone() }));
    assert!(!record.knows(&Identity { machine: Machine::parse("w1=10.0.0.22").unwrap(), ..worker }));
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
        let requests = BTreeMap::from([("w1".to_owned(), subject.new_request(random()).unwrap().1)]);
        assert!(
            record.sign(&worker.machine, &requests, random(), now()).unwrap_err().to_string().contains("is not for")
        );
    }
    let admin = BTreeMap::from([("admin".to_owned(), subjects::clients()[0].new_request(random()).unwrap().1)]);
    assert!(record.sign(&worker.machine, &admin, random(), now()).unwrap().is_empty());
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
    record.keys.begin_rotation(random(), now()).unwrap();
    steps.push(at_this_step(&mut record));
    while record.keys.rotation().is_some() {
        let step = record.keys.step;
        record.report("m1", step, None);
        record.advance(random(), now()).unwrap();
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
    record.keys.begin_rotation(random(), now()).unwrap();
    take_step(&mut record, now());
    let during = certify(&mut record, &old).unwrap();
    record.remove("w1", now()).unwrap();
    record.add_token("worker", Role::Worker, now() + 100).unwrap();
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
    keys.pki.write("m1.key", &keys.pki.read("admin.key").unwrap()).unwrap();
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
        record.keep_only(&new, now()).unwrap();
        assert_eq!(record.settings.plan.masters, std::slice::from_ref(&new.machine));
        assert!(record.knows(&new) && record.knows(&worker) && !record.knows(&lost));
        assert!(record.keep_only(&Identity { role: Role::Master, ..worker }, now()).is_err());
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
    assert!(
        record
            .admit(&new, &caller(Some("worker"), new.machine.address, now()))
            .unwrap_err()
            .to_string()
            .contains("full")
    );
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

#[test]
fn no_spelling_of_an_address_of_the_api_gets_into_a_workers_certificate() {
    let mut record = founded();
    admit(&mut record, "m2=10.0.0.12");
    for address in ["::ffff:10.96.0.1", "::ffff:10.0.0.10", "::ffff:10.0.0.12", "::ffff:127.0.0.1"] {
        let mut worker = who("w1=10.0.0.21");
        worker.machine.address = address.parse().unwrap();
        let from_elsewhere = caller(Some("worker"), [10, 0, 0, 21].into(), now());
        assert!(record.clone().admit(&worker, &from_elsewhere).is_err(), "{address}");
        // As 0.2.0 would have admitted it.
        assert!(certify(&mut record, &worker).is_err(), "{address}");
    }
}

#[test]
fn the_api_and_a_worker_never_share_a_name() {
    let mut record = founded();
    let change = |record: &mut Record, added: &str, removed: &str| {
        let names = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        record.change_names(&names(added), &names(removed)).map_err(|error| error.to_string())
    };
    admit(&mut record, "w1=10.0.0.21");
    let view = View::of(&record, "w1");
    for taken in ["w1", "W1.", "10.0.0.21", "::ffff:10.0.0.21", "*.example.org", "api:6443"] {
        assert!(change(&mut record, taken, "").is_err(), "{taken}");
    }
    assert!(change(&mut record, "", "10.0.0.10").unwrap_err().contains("cannot be removed"));
    change(&mut record, "Web ::ffff:10.0.0.22 kubernetes", "").unwrap();
    assert_eq!(Vec::from_iter(&record.settings.added_names), ["10.0.0.22", "web"]);
    assert_eq!(View::of(&record, "w1"), view, "a worker of 0.2.0 would not understand another one");
    for worker in [who("web=10.0.0.23"), who("w2=10.0.0.22")] {
        assert!(record.admit(&worker, &caller(Some("worker"), worker.machine.address, now())).is_err());
    }
    change(&mut record, "", "web 10.0.0.22 web").unwrap();
    change(&mut record, &String::from_iter((0..ADDED_NAMES_MAX).map(|n| format!("n{n} "))), "").unwrap();
    assert!(change(&mut record, "more", "").unwrap_err().contains("at most"));
}

#[test]
fn a_master_renews_its_certificates_for_a_new_name_and_a_new_address() {
    let Master { mut keys, _dir } = Master::new(&founded());
    keys.record.change_names(&["api.example.org".into()], &[]).unwrap();
    keys.machine.address = [10, 0, 0, 11].into();
    keys.write_files(now()).unwrap();
    let names = keelstone_pki::certificates(keys.pki.read("m1.crt").unwrap().as_bytes()).remove(0).unwrap().alt_names;
    assert!(names.domains.contains(&"api.example.org".to_owned()) && names.addresses.contains(&keys.machine.address));
    assert!(!names.addresses.contains(&[127, 0, 0, 1].into()));
}

#[test]
fn a_worker_moves_with_its_secret_and_a_token_and_keeps_its_pod_range() {
    let mut record = founded();
    let old = admit(&mut record, "w1=10.0.0.21");
    admit(&mut record, "w2=10.0.0.22");
    let issued = Issued::of(&certify(&mut record, &old).unwrap().0).unwrap();
    let moved =
        Identity { machine: Machine::parse("w1=10.0.0.31").unwrap(), next_secret: Some("new".into()), ..old.clone() };
    let with = |token| caller(token, moved.machine.address, now());
    assert!(record.admit(&moved, &with(None)).is_err());
    assert!(record.admit(&who("w1=10.0.0.31"), &with(Some("worker"))).is_err());
    record.admit(&moved, &with(Some("worker"))).unwrap();
    assert_eq!(record.settings.plan.worker("w1").unwrap().pod_cidr.to_string(), "10.88.1.0/24");
    assert!(record.knows(&moved) && record.keys.is_revoked(&issued));
    assert!(record.admit(&old, &with(Some("worker"))).is_err(), "a copy of the old disk");
}

#[test]
fn a_node_that_the_record_lacks_keeps_its_pod_range() {
    let mut record = founded();
    let nodes = BTreeMap::from([("w2".to_owned(), "10.88.1.0/24".parse().unwrap())]);
    for worker in [who("w3=10.0.0.23"), who("w2=10.0.0.22")] {
        record
            .admit(&worker, &Caller { nodes: &nodes, ..caller(Some("worker"), worker.machine.address, now()) })
            .unwrap();
    }
    let ranges = ["w2", "w3"].map(|name| record.settings.plan.worker(name).unwrap().pod_cidr.to_string());
    assert_eq!(ranges, ["10.88.1.0/24", "10.88.2.0/24"]);
    assert_eq!(["w2", "w3"].map(|name| record.remove(name, now()).unwrap()), [Revoked::Listed, Revoked::All]);
}

#[test]
fn a_rotation_revokes_join_tokens_and_a_started_master_needs_one_for_the_keys() {
    let mut record = founded();
    let master = admit(&mut record, "m2=10.0.0.12");
    let gives = |record: &Record, token| record.gives_keys(&master, &caller(token, master.machine.address, now()));
    assert!(gives(&record, None));
    take_step(&mut record, now());
    assert_eq!([None, Some("worker"), Some("master")].map(|token| gives(&record, token)), [false, false, true]);
    record.begin_rotation(random(), now()).unwrap();
    assert!(!gives(&record, Some("master")));
    record.add_token("during", Role::Master, now() + 100).unwrap();
    rotate(&mut record);
    assert!(!gives(&record, Some("during")));
}

#[test]
fn revocations_outlast_a_clock_jump_up_to_their_bound() {
    let mut keys = founded().keys;
    let issuer = keys.signer(Authority::Api).name.clone();
    let issued = |n: usize| Issued {
        issuer: issuer.clone(),
        serial: format!("AQ{n:06}"),
        not_before_unix_s: 0,
        not_after_unix_s: n as i64,
    };
    keys.revoke(&Vec::from_iter((1..=REVOCATIONS_KEPT).map(issued)), now()).unwrap();
    keys.revoke(&[issued(1_000)], now()).unwrap();
    assert!(keys.is_revoked(&issued(1)));
    keys.revoke(&[issued(1_001)], now()).unwrap();
    assert!(!keys.is_revoked(&issued(1)) && keys.is_revoked(&issued(2)));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Each step is a renewal or a master's round, after some months, by a clock that may be years off.
    #[test]
    fn a_removal_revokes_every_valid_certificate_or_says_that_it_cannot(
        steps in prop::collection::vec((any::<bool>(), 0..4_i64, prop_oneof![3 => Just(0_i64), 1 => -3..4_i64]), 0..24)
    ) {
        let (mut record, mut time, mut all) = (founded(), now(), Vec::new());
        let worker = admit(&mut record, "w1=10.0.0.21");
        let subject = subjects::worker("w1", worker.machine.address).remove(0);
        let request = BTreeMap::from([(subject.file.clone(), subject.new_request(random()).unwrap().1)]);
        for (renews, months, years_off) in steps {
            time += months * 30 * DAY_S;
            match renews {
                true => all.extend(Issued::of(&record.sign(&worker.machine, &request, random(), time + years_off * YEAR_S).unwrap()["w1"])),
                false => record.advance(random(), time + years_off * YEAR_S).unwrap(),
            }
        }
        let revoked = record.remove("w1", time).unwrap();
        let missed = all.iter().any(|issued| record.keys.accepts(issued, time) && !record.keys.is_revoked(issued));
        prop_assert!(!missed || revoked == Revoked::Listed);
        prop_assert!(revoked == Revoked::All || all.len() > 2 * RENEWALS_KEPT);
    }
}
