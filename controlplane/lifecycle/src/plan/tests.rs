use super::*;

fn machines(texts: &[&str]) -> Vec<Machine> {
    texts.iter().map(|text| Machine::parse(text).unwrap()).collect()
}

fn first() -> Plan {
    let masters = machines(&["m1=10.0.0.11", "m2=10.0.0.12", "m3=10.0.0.13"]);
    join(None, PlanRequest { masters, workers: machines(&["w1=10.0.0.21"]), ..PlanRequest::default() }).unwrap().plan
}

#[test]
fn workers_are_added_and_keep_their_pods() {
    let known = Plan::parse(&first().to_json()).unwrap();
    assert_eq!(known, first());
    let workers = machines(&["w2=10.0.0.22", "w1=10.0.0.31"]);
    let Change { plan, moved, .. } = join(Some(known), PlanRequest { workers, ..PlanRequest::default() }).unwrap();
    let ranges: Vec<String> = plan.nodes.iter().map(|w| format!("{} {}", w.machine.at(1), w.pod_cidr)).collect();
    assert_eq!(ranges, ["10.0.0.31:1 10.88.1.0/24", "10.0.0.22:1 10.88.2.0/24"]);
    assert_eq!(moved, ["w1"]);
}

#[test]
fn a_new_endpoint_is_in_the_certificates_of_all_masters() {
    let endpoint = || PlanRequest { endpoint: Some("api.example.org:443".into()), ..PlanRequest::default() };
    let Change { plan, moved, .. } = join(Some(first()), endpoint()).unwrap();
    assert_eq!(moved, ["m1", "m2", "m3"]);
    let again = join(Some(plan.clone()), endpoint()).unwrap();
    assert_eq!((again.plan, again.moved, again.arriving), (plan, Vec::new(), Vec::new()));
}

#[test]
fn masters_come_move_and_leave() {
    let request = PlanRequest {
        masters: machines(&["m1=10.0.0.11", "m2=10.0.0.32", "m4=10.0.0.14"]),
        replaced: vec!["m3".into()],
        removed: vec!["m1".into(), "w1".into()],
        ..PlanRequest::default()
    };
    let Change { plan, moved, leaving, arriving, .. } = join(Some(first()), request).unwrap();
    assert_eq!(names(&arriving), "m2, m3, m4");
    assert_eq!(names(&plan.masters), "m2, m3, m4");
    assert_eq!(plan.joining, ["m2", "m4", "m3"]);
    assert_eq!(moved, ["m2"]);
    let [m1, w1] = ["m1=10.0.0.11", "w1=10.0.0.21"].map(|text| machines(&[text]).remove(0));
    assert_eq!(leaving, [Leaving::Master(m1), Leaving::Worker(w1)]);
}

#[test]
fn no_unit_founds_a_cluster_once_a_master_has_left_it() {
    let founders = |request| {
        let plan = join(Some(first()), request).unwrap().plan;
        plan.masters.iter().filter(|master| plan.founds(master)).count()
    };
    assert_eq!(
        founders(PlanRequest { masters: first().masters, removed: vec!["w1".into()], ..PlanRequest::default() }),
        3
    );
    assert_eq!(founders(PlanRequest { masters: machines(&["m4=10.0.0.14"]), ..PlanRequest::default() }), 3);
    assert_eq!(founders(PlanRequest { masters: machines(&["m2=10.0.0.32"]), ..PlanRequest::default() }), 0);
    assert_eq!(founders(PlanRequest { removed: vec!["m1".into()], ..PlanRequest::default() }), 0);
    assert_eq!(founders(PlanRequest { replaced: vec!["m1".into()], ..PlanRequest::default() }), 0);
}

#[test]
fn a_removed_worker_is_listed_until_its_name_is_used_again() {
    let without =
        join(Some(first()), PlanRequest { removed: vec!["w1".into()], ..PlanRequest::default() }).unwrap().plan;
    assert_eq!(without.removed_workers, ["w1".to_owned()].into());
    let again =
        join(Some(without), PlanRequest { workers: machines(&["w1=10.0.0.22"]), ..PlanRequest::default() }).unwrap();
    assert_eq!((again.returning, again.plan.removed_workers), (vec!["w1".to_owned()], BTreeSet::new()));
}

/// Two masters and the Services' range for pods, which a new cluster is refused.
#[test]
fn a_plan_of_version_1_goes_on_as_it_is() {
    let text = r#"{"version": 1, "masters": [{"name": "m1", "address": "10.0.0.11"}, {"name": "m2", "address": "10.0.0.12"}],
        "workers": [], "endpoint": null, "cluster_cidr": "10.96.0.0/16", "joining": [], "ingress": true}"#;
    let request = PlanRequest { workers: machines(&["w1=10.0.0.21"]), ..PlanRequest::default() };
    let plan = join(Some(Plan::parse(text).unwrap()), request).unwrap().plan;
    assert!(!plan.encrypted && plan.serves_ingresses("w1"));
}

#[test]
fn what_cannot_be_is_said() {
    let masters = |texts: &[&str]| PlanRequest { masters: machines(texts), ..PlanRequest::default() };
    let workers = |texts: &[&str]| PlanRequest { workers: machines(texts), ..masters(&["m1=10.0.0.1"]) };
    let pods = |range: &str| PlanRequest { cluster_cidr: range.parse().ok(), ..workers(&["w1=10.0.0.2"]) };
    let balancers = |range: &str| PlanRequest { load_balancer_range: Some(range.into()), ..PlanRequest::default() };
    for (known, request, said) in [
        (None, masters(&[]), "1 to 7 masters"),
        (None, masters(&["m=10.0.0.1", "m=10.0.0.2"]), "two machines are called m"),
        (None, masters(&["m1=10.0.0.1", "m2=10.0.0.1"]), "m1 and m2 have the same address"),
        (None, masters(&["M1=10.0.0.1"]), "\"M1\" is not a valid machine name"),
        (None, workers(&["pki=10.0.0.1"]), "\"pki\" is not a valid machine name"),
        (None, workers(&["../m=10.0.0.1"]), "is not a valid machine name"),
        (None, workers(&["ingress=10.0.0.1"]), "is not a valid machine name"),
        (None, workers(&["m1-store=10.0.0.1"]), "is not a valid machine name"),
        (None, pods("10.88.1.0/24"), "no pod range left"),
        (None, pods("10.88.1.0/25"), "too small"),
        (None, pods("10.96.0.0/16"), "--cluster-cidr 10.96.0.0/16 overlaps the Services' range"),
        (None, pods("10.96.128.0/20"), "overlaps the Services' range"),
        (None, pods("10.0.0.0/16"), "m1 (10.0.0.1) is in the pods' range"),
        (Some(first()), workers(&["w2=10.96.0.9"]), "w2 (10.96.0.9) is in the Services' range"),
        (Some(first()), balancers("10.0.0.64/27, 10.0.0.12-10.0.0.15"), "m2 (10.0.0.12) is in --load-balancer-range"),
        (Some(first()), balancers("10.88.3.0/28"), "overlaps the pods' range"),
        (Some(first()), balancers("10.95.0.0-10.97.0.0"), "overlaps the Services' range"),
        (Some(first()), balancers("all"), "--load-balancer-range: "),
        (
            Some(first()),
            PlanRequest { ingress_workers: Some(vec!["m1".into()]), ..PlanRequest::default() },
            "no worker m1",
        ),
        (Some(first()), masters(&["m4=10.0.0.11"]), "m1 and m4 have the same address"),
        (
            Some(first()),
            PlanRequest { replaced: vec!["w1".into()], ..PlanRequest::default() },
            "not one of the masters m1, m2, m3",
        ),
        (Some(first()), PlanRequest { removed: vec!["w2".into()], ..PlanRequest::default() }, "no machine w2"),
        (
            Some(first()),
            PlanRequest { removed: ["m1", "m2", "m3"].map(Into::into).into(), ..PlanRequest::default() },
            "1 to 7",
        ),
        (Some(first()), PlanRequest { endpoint: Some("here".into()), ..PlanRequest::default() }, "here"),
    ] {
        let error = join(known, request).unwrap_err();
        assert!(error.contains(said), "{error}");
    }
}

#[test]
fn a_machine_keeps_a_name_that_a_later_release_has_reserved() {
    let add = |known, text| join(Some(known), PlanRequest { workers: machines(&[text]), ..PlanRequest::default() });
    assert!(add(first(), "recovery=10.0.0.22").is_err());
    let mut known = first();
    known.nodes[0].machine.name = "recovery".into();
    add(known, "w2=10.0.0.22").unwrap();
}
