//! What the record grants to the nodes of kubeadm. `make e2e-kubeadm` runs kubeadm itself.

use k8s_openapi::{
    ByteString,
    api::certificates::v1::{CertificateSigningRequest, CertificateSigningRequestSpec},
};
use keelstone_pki::AltNames;

use super::kubelets::{CLIENT_SIGNER, Purpose, Request, SERVING_SIGNER, TOKEN_GROUP};
use crate::{
    pki::{Authority, DAY_S, subjects},
    record::{
        CERTIFICATES_MAX, Issued, Record,
        tests::{admit, caller, founded, now, random, who},
    },
};

/// The master m1, the worker w1 and the kubelet k1.
fn mixed() -> Record {
    let mut record = founded();
    record.kubelets = Some(Default::default());
    record.settings.plan.endpoint = Some("api.example.org:443".into());
    record.settings.plan.load_balancer_range = Some("10.0.0.64/27".into());
    admit(&mut record, "w1=10.0.0.21");
    join(&mut record, "k1", "first", false).unwrap();
    record
}

fn decide(record: &mut Record, node: &str, purpose: Purpose, has_node: bool) -> Result<(), String> {
    record.approve(&Request { node: node.to_owned(), purpose }, has_node, now()).map_err(|error| error.to_string())
}

fn join(record: &mut Record, node: &str, uid: &str, has_node: bool) -> Result<(), String> {
    decide(record, node, Purpose::Join(uid.to_owned()), has_node)
}

fn serve(record: &mut Record, node: &str, names: &[&str]) -> Result<(), String> {
    let addresses = names.iter().filter_map(|name| name.parse().ok()).collect();
    let domains = names.iter().filter(|name| name.parse::<std::net::IpAddr>().is_err()).map(|name| name.to_string());
    decide(
        record,
        node,
        Purpose::Serving(AltNames { domains: domains.collect(), addresses, ..AltNames::default() }),
        true,
    )
}

fn certificate(record: &Record, serial: u8) -> Issued {
    let (issuer, serial) = (record.keys.signer(Authority::Api).name.clone(), format!("AQ{serial:02}"));
    Issued { issuer, serial, not_before_unix_s: 0, not_after_unix_s: now() / DAY_S * DAY_S + 9 * DAY_S }
}

#[test]
fn only_tokens_of_kubeadm_and_the_node_itself_are_heard() {
    let purpose = |signer: &str, user: &str, group: &str, node: &str| {
        let (_, text) = subjects::worker(node, [10, 0, 0, 31].into()).remove(0).new_request(random()).unwrap();
        let spec = CertificateSigningRequestSpec {
            request: ByteString(text.into_bytes()),
            signer_name: signer.to_owned(),
            username: Some(user.to_owned()),
            groups: Some(vec![group.to_owned()]),
            ..Default::default()
        };
        Request::of(&CertificateSigningRequest { spec, ..Default::default() }).map(|request| request.purpose)
    };
    let (token, k1, nodes) = ("system:bootstrap:abcdef", "system:node:k1", "system:nodes");
    assert_eq!(purpose(CLIENT_SIGNER, token, TOKEN_GROUP, "k1"), Some(Purpose::Join(String::new())));
    assert_eq!(purpose(CLIENT_SIGNER, k1, nodes, "k1"), Some(Purpose::Renewal));
    assert!(matches!(purpose(SERVING_SIGNER, k1, nodes, "k1"), Some(Purpose::Serving(_))));
    for (signer, user, group, node) in [
        (CLIENT_SIGNER, token, "system:bootstrappers", "k1"),
        (CLIENT_SIGNER, token, TOKEN_GROUP, "K1"),
        (CLIENT_SIGNER, k1, nodes, "k2"),
        (SERVING_SIGNER, k1, nodes, "k2"),
        (SERVING_SIGNER, token, TOKEN_GROUP, "k1"),
        ("kubernetes.io/kube-apiserver-client", token, TOKEN_GROUP, "k1"),
    ] {
        assert_eq!(purpose(signer, user, group, node), None, "{signer} {user} {group} {node}");
    }
}

#[test]
fn a_token_gets_no_name_that_is_in_use() {
    let mut record = mixed();
    let before = record.clone();
    for name in ["m1", "w1", "kubernetes", "localhost", "api.example.org", "hook.apps.svc", "a.b.svc.cluster.local"] {
        assert!(join(&mut record, name, "second", false).is_err(), "{name}");
    }
    assert!(join(&mut record, "k1", "second", true).unwrap_err().contains("has a machine named k1"));
    // Another master decides the first request again.
    join(&mut record, "k1", "first", true).unwrap();
    assert!(record == before);
    assert!(join(&mut founded(), "k1", "first", false).unwrap_err().contains("does not accept kubeadm nodes"));
    record.keys.begin_rotation(random(), now()).unwrap();
    assert!(join(&mut record, "k2", "second", false).unwrap_err().contains("rotated"));
}

#[test]
fn workers_and_kubelets_share_no_range_name_or_address() {
    let mut record = mixed();
    admit(&mut record, "w2=10.0.0.22");
    join(&mut record, "k2", "second", false).unwrap();
    let of_workers = record.settings.plan.nodes.iter().map(|worker| worker.pod_cidr);
    let ranges: Vec<String> = of_workers.chain(record.kubelet_ranges()).map(|range| range.to_string()).collect();
    assert_eq!(ranges, ["10.88.1.0/24", "10.88.3.0/24", "10.88.2.0/24", "10.88.4.0/24"]);
    serve(&mut record, "k1", &["k1", "10.0.0.31"]).unwrap();
    for new in [who("k1=10.0.0.23"), who("w3=10.0.0.31"), who("m2=10.0.0.31")] {
        let refusal = record.admit(&new, &caller(Some(&new.role.to_string()), new.machine.address, now())).unwrap_err();
        assert!(refusal.to_string().contains("kubeadm node k1"), "{refusal}");
    }
    assert!(Record::parse(&record.to_json()).unwrap() == record);
}

#[test]
fn a_serving_certificate_has_only_what_is_the_nodes_own() {
    let mut record = mixed();
    record.settings.plan.masters[0].address = [10, 0, 0, 11].into();
    join(&mut record, "k2", "second", false).unwrap();
    serve(&mut record, "k2", &["10.0.0.32"]).unwrap();
    let addresses = "10.0.0.10 10.0.0.11 ::ffff:10.0.0.11 10.0.0.21 10.0.0.32 10.0.0.65 10.96.0.1 10.96.7.7 10.88.1.2";
    for name in addresses.split(' ').chain(["127.0.0.1", "0.0.0.0", "m1", "kubernetes.default.svc", "*.example.org"]) {
        assert!(serve(&mut record, "k1", &["k1", "10.0.0.31", name]).is_err(), "{name}");
    }
    assert!(serve(&mut record, "k1", &["k1"]).is_err());
    assert!(serve(&mut record, "k1", &["10.0.0.31", "fd00::31", "10.0.0.33"]).is_err());
    for _ in 0..2 {
        serve(&mut record, "k1", &["k1", "10.0.0.31", "fd00::31"]).unwrap();
    }
    assert!(serve(&mut record, "k1", &["k1", "10.0.0.33"]).unwrap_err().contains("other addresses"));
    // A worker must not get a certificate that its removal would not revoke.
    assert!(serve(&mut record, "w1", &["w1", "10.0.0.41"]).is_err());
    assert!(decide(&mut record, "w1", Purpose::Renewal, true).is_err());
}

#[test]
fn certificates_end_with_the_node_or_with_its_successor() {
    let mut record = mixed();
    let [first, second, late] = [1, 2, 3].map(|serial| certificate(&record, serial));
    record.note_kubelet_certificate("k1", &first, now()).unwrap();
    join(&mut record, "k1", "again", false).unwrap();
    for issued in [&first, &second] {
        record.note_kubelet_certificate("k1", issued, now()).unwrap();
    }
    assert_eq!([&first, &second].map(|issued| record.keys.is_revoked(issued)), [true, false]);
    assert!(record.check_no_kubelets("no").unwrap_err().to_string().contains("`keelstone remove` k1"));
    record.remove("k1", now()).unwrap();
    record.check_no_kubelets("no").unwrap();
    record.note_kubelet_certificate("k1", &late, now()).unwrap();
    assert!(record.keys.is_revoked(&second) && record.keys.is_revoked(&late));
    let before = record.clone();
    record.note_kubelet_certificate("k1", &late, now()).unwrap();
    assert!(record == before, "masters would write the record without end");
}

#[test]
fn the_certificates_of_a_kubelet_have_a_bound() {
    let mut record = mixed();
    for serial in 0..CERTIFICATES_MAX as u8 {
        decide(&mut record, "k1", Purpose::Renewal, true).unwrap();
        record.note_kubelet_certificate("k1", &certificate(&record, serial), now()).unwrap();
    }
    assert!(decide(&mut record, "k1", Purpose::Renewal, true).unwrap_err().contains("48 certificates"));
    record.advance(random(), now() + 10 * DAY_S).unwrap();
    decide(&mut record, "k1", Purpose::Renewal, true).unwrap();
}
