//! What a directory writes, and what its tickets can do to a record that lives on.

use std::collections::{BTreeMap, BTreeSet};

use keelstone_env::Env;
use proptest::prelude::*;
use tempfile::TempDir;

use super::{Directory, Kit, Start};
use crate::{
    Error, Role,
    layout::ENCRYPTION,
    pki::{Authority, DAY_S, Pki, VALID_S, cluster::is_same_cluster, subjects},
    plan::{self, Imported, Machine, Plan, PlanRequest},
    record::{
        Issued, Record, Revoked,
        tests::{Master, admit, caller, now, random, rotate, take_step, who},
    },
};

/// Each has a certificate and its key, in the forms that kubeadm writes. Neither may sign revocation lists.
const FOREIGN_CAS: [&str; 2] = [include_str!("ca-rsa.pem"), include_str!("ca-p384.pem")];

struct Site {
    directory: Directory,
    _dir: TempDir,
}

fn request(machines: &[&str]) -> PlanRequest {
    let (masters, workers) = machines.iter().map(|text| who(text).machine).partition(|one| one.name.starts_with('m'));
    PlanRequest { masters, workers, ..PlanRequest::default() }
}

fn removal(name: &str) -> PlanRequest {
    PlanRequest { removed: vec![name.to_owned()], ..PlanRequest::default() }
}

impl Site {
    fn empty() -> Self {
        let dir = TempDir::new().unwrap();
        let directory = Directory::at(&Env::os(), dir.path());
        Pki::create(&Env::os(), directory.pki().dir()).unwrap();
        Self { directory, _dir: dir }
    }

    fn pki(&self) -> &Pki {
        self.directory.pki()
    }

    /// One call of `keelstone machines`.
    fn call(&self, request: PlanRequest) -> Result<BTreeMap<String, Kit>, Error> {
        let change = plan::join(self.directory.plan()?, request).map_err(Error::Usage)?;
        let kits = self.directory.issue(&change)?;
        self.directory.save(&change.plan)?;
        Ok(kits.iter().map(|kit| (kit.machine().name.clone(), Kit::parse(&kit.to_json()).unwrap())).collect())
    }

    /// The kits of m1 and w1, and the record with which m1 begins.
    fn found(&self) -> (BTreeMap<String, Kit>, Record) {
        let kits = self.call(request(&["m1=127.0.0.1", "w1=10.0.0.21"])).unwrap();
        let record = first_record(&kits["m1"]);
        (kits, record)
    }

    fn pair(&self, file: &str) -> (String, String) {
        ["crt", "key"].map(|ending| self.pki().read(&format!("{file}.{ending}")).unwrap()).into()
    }

    fn issued(&self, file: &str) -> Issued {
        Issued::of(&self.pair(file).0).unwrap()
    }
}

/// With the tokens `master` and `worker`.
fn first_record(kit: &Kit) -> Record {
    let Some(Start::Master { record, .. }) = &kit.start else { panic!("every master's kit has a record") };
    let mut record = Record::parse(&record.to_json()).unwrap();
    assert_eq!(record.serial, 0, "it must give way to every stored record");
    for role in [Role::Master, Role::Worker] {
        record.add_token(&role.to_string(), role, i64::MAX).unwrap();
    }
    record
}

/// As the join service does it: a refusal writes nothing.
fn install(record: &mut Record, kit: &Kit) -> Result<(), Error> {
    let mut changed = record.clone();
    changed.admit(&kit.who, &caller(Some(&kit.ticket), kit.machine().address, now()))?;
    *record = changed;
    Ok(())
}

fn refusal(record: &mut Record, kit: &Kit) -> String {
    install(record, kit).unwrap_err().to_string()
}

#[tokio::test]
async fn a_foreign_ca_signs_revocations_and_its_successor() {
    for text in FOREIGN_CAS {
        let (site, (ca, key)) = (Site::empty(), text.split_at(text.rfind("-----BEGIN").unwrap()));
        for (name, text) in [("ca.crt", ca), ("ca.key", key), ("sa.key", key)] {
            site.pki().write(name, text).unwrap();
        }
        let (_, mut record) = site.found();
        assert!(record.keys.token_public_keys().starts_with("-----BEGIN PUBLIC KEY"));
        let (w1, admin) = (site.pair("w1"), site.pair("admin"));
        assert!(Master::new(&record).accepts(ca, &w1).await);

        assert_eq!(record.remove("w1", now()), Ok(Revoked::All));
        let master = Master::new(&record);
        assert!(!master.accepts(ca, &w1).await && master.accepts(ca, &admin).await);

        rotate(&mut record);
        let master = Master::new(&record);
        let new_admin = ["admin.crt", "admin.key"].map(|name| master.keys.pki.read(name).unwrap()).into();
        assert!(master.accepts(ca, &new_admin).await, "a client that still has the foreign CA");
        assert!(!master.accepts(ca, &admin).await);
        assert!(is_same_cluster(ca, &record.keys.bundle(Authority::Api)));
    }
}

/// A directory as 0.2.0 has left it, of version 1: without encryption, and after w2 was removed.
#[test]
fn an_existing_directory_is_taken_over() {
    let site = Site::empty();
    let pki = Pki::open(&Env::os(), site.pki().dir()).unwrap();
    let [m1, w1, w2] = ["m1=127.0.0.1", "w1=10.0.0.21", "w2=10.0.0.22"].map(|text| who(text).machine.address);
    let all = subjects::all(&["api.example.org".to_owned()], &[("m1", m1)], &[("w1", w1), ("w2", w2)]);
    all.iter().for_each(|subject| pki.ensure(subject).unwrap());
    pki.remove("w2.crt").unwrap();
    let plan = r#"{"version": 1, "masters": [{"name": "m1", "address": "127.0.0.1"}], "endpoint": null,
        "workers": [{"name": "w1", "address": "10.0.0.21", "pod_cidr": "10.88.7.0/24"}],
        "cluster_cidr": "10.88.0.0/16", "removed_workers": ["w2"]}"#;
    pki.parent().write("machines.json", plan).unwrap();
    let before = ["ca", "store-ca", "front-proxy-ca", "w1", "m1"].map(|file| site.pair(file));

    let kits = site.call(PlanRequest::default()).unwrap();
    let mut record = first_record(&kits["m1"]);
    assert_eq!(before, ["ca", "store-ca", "front-proxy-ca", "w1", "m1"].map(|file| site.pair(file)));
    assert_eq!(record.keys.lacked_file(&pki), None);
    assert!(record.encryption.is_empty() && !pki.has(ENCRYPTION));
    assert!(record.settings.api_names().contains(&"api.example.org".to_owned()));
    assert_eq!(record.settings.plan.worker("w1").unwrap().pod_cidr.to_string(), "10.88.7.0/24");
    assert!(kits.values().all(|kit| record.knows(&kit.who) && kit.start.is_some()));
    assert!(record.keys.is_revoked(&site.issued("w2.services")));

    let (signer, own) = (&record.keys.signer(Authority::Api).name, site.issued("w1"));
    assert!(own.is_due(signer, now()), "a worker replaces it by one that it renews");
    assert_eq!(record.remove("w1", now()), Ok(Revoked::All));
    assert!(["w1", "w1.services", "w1.ingress"].iter().all(|file| record.keys.is_revoked(&site.issued(file))));
    admit(&mut record, "m2=10.0.0.12");
    assert_eq!(record.remove("m1", now()), Ok(Revoked::Listed), "it has had the certificates that all masters share");
    assert!(record.keys.is_revoked(&site.issued("m1-store")) && !record.keys.is_revoked(&site.issued("scheduler")));
}

#[test]
fn an_administrators_revocation_list_is_kept_or_named() {
    let site = Site::empty();
    let (_, unaware) = site.found();
    let mut by_hand = unaware.clone();
    by_hand.keys.revoke(&[site.issued("admin")], now()).unwrap();
    site.pki().write("ca.crl", &by_hand.keys.crls(Authority::Api)).unwrap();
    assert_eq!(unaware.keys.lacked_file(site.pki()).as_deref(), Some("ca.crl"));
    let aware = first_record(&site.call(PlanRequest::default()).unwrap()["m1"]);
    assert_eq!(aware.keys.lacked_file(site.pki()), None);
}

#[test]
fn a_machine_that_is_not_installed_holds_a_rotation_up_and_gets_in() {
    let (kits, mut record) = Site::empty().found();
    let signer = record.keys.signer(Authority::Api).name.clone();
    record.begin_rotation(random(), now()).unwrap();
    record.report("w1", record.keys.step, None);
    record.advance(random(), now()).unwrap();
    assert_eq!((record.lagging(), &record.keys.signer(Authority::Api).name), (vec!["m1"], &signer));

    let (m1, ticket) = (&kits["m1"].who, caller(Some(&kits["m1"].ticket), kits["m1"].machine().address, now()));
    install(&mut record, &kits["m1"]).unwrap();
    assert!(record.gives_keys(m1, &ticket));
    take_step(&mut record, now());
    assert!(!record.gives_keys(m1, &ticket), "from its first start on, its kit fetches no keys");
}

#[test]
fn a_ticket_that_cannot_work_names_the_next_step() {
    let site = Site::empty();
    let (first, mut record) = site.found();
    admit(&mut record, "w2=10.0.0.22");
    let later = site.call(request(&["w2=10.0.0.32", "w3=10.0.0.22", "w4=10.0.0.24", "w5=10.0.0.25"])).unwrap();
    assert!(later["w4"].start.is_none(), "only the masters know which pod CIDRs are free");
    assert!(refusal(&mut record, &later["w2"]).contains("keelstone remove w2"));
    assert!(refusal(&mut record, &later["w3"]).contains("keelstone remove w2"));

    let as_master =
        Kit { who: crate::Identity { role: Role::Master, ..later["w4"].who.clone() }, ..later["w4"].clone() };
    let edited = Kit { ticket: as_master.ticket.replace("worker", "master"), ..as_master.clone() };
    assert!(install(&mut record, &as_master).is_err() && install(&mut record, &edited).is_err());
    install(&mut record, &later["w4"]).unwrap();

    record.remove("w1", now()).unwrap();
    assert!(refusal(&mut record, &first["w1"]).contains("keelstone token"));
    let endpoint = PlanRequest { endpoint: Some("10.0.0.22:6443".into()), ..PlanRequest::default() };
    assert!(refusal(&mut record, &site.call(endpoint).unwrap()["m1"]).contains("pose as the API"));
    record.begin_rotation(random(), now()).unwrap();
    assert!(refusal(&mut record, &later["w5"]).contains("keelstone token"));
    assert!(
        site.call(request(&["kubernetes=10.0.0.26"]))
            .err()
            .unwrap()
            .to_string()
            .contains("a name of the cluster's API")
    );
}

#[test]
fn an_imported_cluster_keeps_its_names_and_is_never_rotated_automatically() {
    let (hosts, kubelet_ca) = (vec!["10.112.0.1".to_owned()], Some("kubelets".to_owned()));
    let imported = Some(Imported { flags: Vec::new(), hosts, kubelet_ca });
    let kits = Site::empty().call(PlanRequest { imported, ..request(&["m1=127.0.0.1"]) }).unwrap();
    let mut record = first_record(&kits["m1"]);
    let pki = &Master::new(&record);
    assert!(subjects::names_in(&pki.keys.pki.read("m1.crt").unwrap()).contains(&"10.112.0.1".to_owned()));
    assert_eq!(pki.keys.pki.read(crate::layout::KUBELET_CA).unwrap(), "kubelets");
    take_step(&mut record, now() + VALID_S - DAY_S);
    assert_eq!(record.rotation(), None);
}

#[derive(Clone, Debug)]
enum Event {
    /// The directory adds or moves a machine.
    Plan(String),
    Replace(String),
    Unplan(String),
    Endpoint(u8),
    /// One of all the kits that the directory has ever made.
    Install(prop::sample::Index),
    /// The newest kits of all machines.
    InstallAll,
    Join(String),
    Remove(String),
    Rotate,
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let name = || prop::sample::select(vec!["m2", "w1", "w2", "w3"]).prop_map(str::to_owned);
    let machine = move || (name(), 21..26).prop_map(|(name, last)| format!("{name}=10.0.0.{last}"));
    let event = prop_oneof![
        5 => machine().prop_map(Event::Plan),
        1 => Just(Event::Replace("m2".to_owned())),
        2 => name().prop_map(Event::Unplan),
        2 => (0..3_u8).prop_map(Event::Endpoint),
        8 => any::<prop::sample::Index>().prop_map(Event::Install),
        5 => Just(Event::InstallAll),
        4 => machine().prop_map(Event::Join),
        3 => name().prop_map(Event::Remove),
        1 => Just(Event::Rotate),
    ];
    prop::collection::vec(event, 1..25)
}

/// A record, and what must hold for it whichever kit is installed.
struct Cluster {
    record: Record,
    /// The identities that the record has known; `true` for those that a kit has brought.
    seen: Vec<(crate::Identity, bool)>,
    /// The newest kit that was installed.
    newest: (i64, Plan),
    has_rotated: bool,
}

impl Cluster {
    fn known(&self) -> Vec<bool> {
        self.seen.iter().map(|(who, _)| self.record.knows(who)).collect()
    }

    fn install(&mut self, kit: &Kit, is_newest: bool) {
        let (before, known, name) = (self.record.clone(), self.known(), &kit.machine().name);
        let outcome = install(&mut self.record, kit);
        assert!(!self.has_rotated || self.record == before, "a directory changes nothing after a rotation");
        for ((who, is_of_kit), was_known) in self.seen.iter().zip(known) {
            let may_leave = *is_of_kit && who.machine.name == *name;
            assert!(
                self.record.knows(who) == was_known || (was_known && may_leave),
                "{name} changes {:?}",
                who.machine
            );
        }
        for worker in &before.settings.plan.nodes {
            assert_eq!(self.record.settings.plan.worker(&worker.machine.name).unwrap().pod_cidr, worker.pod_cidr);
        }
        let is_in_the_way = |other: &Machine| other.name == *name || other.address == kit.machine().address;
        let is_free = !before.settings.plan.machines().iter().any(is_in_the_way);
        let is_unused = self.seen.iter().all(|(who, _)| *who != kit.who);
        assert!(outcome.is_ok() || !(is_newest && is_free && is_unused) || self.has_rotated, "{outcome:?}");
        if outcome.is_ok() && !self.has_rotated {
            self.seen.push((kit.who.clone(), true));
            if kit.edition >= self.newest.0 {
                self.newest = (kit.edition, kit.settings.plan.clone());
            }
        }
        assert_eq!(self.record.settings.plan.endpoint, self.newest.1.endpoint);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn no_kit_undoes_a_change_or_hands_out_a_pod_range_twice(events in events()) {
        let site = Site::empty();
        let (mut newest, record) = site.found();
        let mut kits: Vec<Kit> = newest.values().cloned().collect();
        let seen = kits.iter().map(|kit| (kit.who.clone(), true)).collect();
        let mut cluster = Cluster { newest: (kits[0].edition, record.settings.plan.clone()), record, seen, has_rotated: false };
        for event in events {
            let mut call = |request| {
                // A request that the plan refuses changes nothing.
                let Ok(made) = site.call(request) else { return };
                kits.extend(made.values().cloned());
                newest = made;
            };
            match event {
                Event::Plan(machine) => call(request(&[&machine])),
                Event::Replace(name) => call(PlanRequest { replaced: vec![name], ..PlanRequest::default() }),
                Event::Unplan(name) => call(removal(&name)),
                Event::Endpoint(n) => call(PlanRequest { endpoint: Some(format!("api{n}:443")), ..PlanRequest::default() }),
                Event::Install(index) => cluster.install(index.get(&kits), false),
                Event::InstallAll => newest.values().for_each(|kit| cluster.install(kit, true)),
                Event::Join(machine) => {
                    let (who, mut record) = (who(&machine), cluster.record.clone());
                    record.add_token("token", who.role, i64::MAX).unwrap();
                    if record.admit(&who, &caller(Some("token"), who.machine.address, now())).is_ok() {
                        cluster.record = record;
                        cluster.seen.push((who, false));
                    }
                }
                Event::Remove(name) => {
                    let listed: Vec<Issued> = cluster.record.listed(&name).cloned().collect();
                    cluster.record.remove(&name, now()).unwrap();
                    prop_assert!(listed.iter().all(|issued| cluster.record.keys.is_revoked(issued)));
                }
                Event::Rotate => {
                    rotate(&mut cluster.record);
                    cluster.has_rotated = true;
                }
            }
            let ranges = cluster.record.settings.plan.nodes.iter().map(|worker| worker.pod_cidr);
            prop_assert_eq!(ranges.clone().collect::<BTreeSet<_>>().len(), ranges.count());
        }
    }
}
