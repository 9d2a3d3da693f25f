use std::{collections::BTreeSet, time::Duration};

use k8s_openapi::{
    api::certificates::v1::{CertificateSigningRequest, CertificateSigningRequestCondition},
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::Timestamp,
};
use keelstone_pki::{Request, certificates_lossy};

use super::rules;
use crate::{
    common::clock,
    constants::{REQUEST_DECIDED_S, REQUEST_OPEN_S},
};

/// The rights by which a node's request for its client certificate is approved: for its own name, or for any.
const FOR_ITSELF: &str = "selfnodeclient";
const FOR_ANY_NODE: &str = "nodeclient";

/// The next step for a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Do nothing until the request changes or this time has passed.
    Wait(Duration),
    /// Delete the request, which is too old to be of use.
    Delete,
    /// Approve it if its user may create one of these subresources.
    Approve(Vec<&'static str>),
    /// Sign it, and then wait.
    Sign(Box<Request>),
    /// Say why it is not signed.
    Fail(String),
}

/// `signs`: the cluster's authority is at hand.
pub fn plan(request: &CertificateSigningRequest, now: Timestamp, signs: bool) -> Step {
    let conditions = request.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default();
    let is = |kind: &str| conditions.iter().any(|condition| condition.type_ == kind && condition.status == "True");
    let certificate = request.status.as_ref().and_then(|status| status.certificate.as_ref());
    let rest = rest(request, conditions, certificate.map(|text| text.0.as_slice()), now);
    if rest.is_zero() {
        return Step::Delete;
    }
    let wait = Step::Wait(rest);
    if certificate.is_some() || is("Denied") || is("Failed") {
        return wait;
    }
    let Ok(asked) = Request::from_pem(&request.spec.request.0) else { return wait };
    let usages: BTreeSet<&str> = request.spec.usages.iter().flatten().map(String::as_str).collect();
    match (rules::check(&request.spec.signer_name, &asked, &usages), is("Approved")) {
        (Some(Ok(())), true) if signs => Step::Sign(Box::new(asked)),
        (Some(Err(why)), true) if signs => Step::Fail(why),
        (Some(Ok(())), false) if request.spec.signer_name == rules::NODE_CLIENT => {
            let is_own = request.spec.username.as_deref() == Some(asked.common_name.as_str());
            let rights = if is_own { vec![FOR_ITSELF, FOR_ANY_NODE] } else { vec![FOR_ANY_NODE] };
            Step::Approve(rights)
        }
        _ => wait,
    }
}

/// How long a request is still of use.
fn rest(
    request: &CertificateSigningRequest,
    conditions: &[CertificateSigningRequestCondition],
    certificate: Option<&[u8]>,
    now: Timestamp,
) -> Duration {
    let (decided, open) = (Duration::from_secs(REQUEST_DECIDED_S), Duration::from_secs(REQUEST_OPEN_S));
    let left = |since: Option<&Time>, longest: Duration| longest.saturating_sub(clock::age(since, now));
    let of_condition = |condition: &CertificateSigningRequestCondition| {
        let longest = if condition.type_ == "Approved" && certificate.is_none() { open } else { decided };
        left(condition.last_update_time.as_ref(), longest)
    };
    // Other programs add conditions of their own, which do not end a request.
    let decisions = conditions.iter().filter(|c| matches!(c.type_.as_str(), "Approved" | "Denied" | "Failed"));
    let shortest = decisions.map(of_condition).min();
    let left = shortest.unwrap_or_else(|| left(request.metadata.creation_timestamp.as_ref(), open));
    let issued = certificate.and_then(|text| certificates_lossy(text).into_iter().next()?.ok());
    match issued {
        Some(issued) if issued.not_after_unix_s < now.as_second() => Duration::ZERO,
        _ => left,
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::{
        ByteString,
        api::certificates::v1::{CertificateSigningRequestSpec, CertificateSigningRequestStatus},
    };

    use super::*;
    use crate::certificates::rules::testing::request;

    const NOW: i64 = 1_800_000_000;

    fn time(unix_s: i64) -> Timestamp {
        Timestamp::from_second(unix_s).unwrap()
    }

    fn asked(user: &str, conditions: &[(&str, i64)], certificate: Option<&str>) -> CertificateSigningRequest {
        let condition = |(kind, age): &(&str, i64)| CertificateSigningRequestCondition {
            type_: (*kind).to_owned(),
            status: "True".to_owned(),
            last_update_time: Some(Time(time(NOW - age))),
            ..CertificateSigningRequestCondition::default()
        };
        let mut asked = CertificateSigningRequest {
            spec: CertificateSigningRequestSpec {
                request: ByteString(request("system:node:w1", "system:nodes", &[])),
                signer_name: rules::NODE_CLIENT.to_owned(),
                usages: Some(vec!["digital signature".to_owned(), "client auth".to_owned()]),
                username: Some(user.to_owned()),
                ..CertificateSigningRequestSpec::default()
            },
            status: Some(CertificateSigningRequestStatus {
                conditions: Some(conditions.iter().map(condition).collect()),
                certificate: certificate.map(|text| ByteString(text.as_bytes().to_vec())),
            }),
            ..CertificateSigningRequest::default()
        };
        asked.metadata.creation_timestamp = Some(Time(time(NOW - 60)));
        asked
    }

    fn step(asked: &CertificateSigningRequest) -> Step {
        plan(asked, time(NOW), true)
    }

    #[test]
    fn a_node_is_approved_and_then_signed() {
        assert_eq!(step(&asked("system:node:w1", &[], None)), Step::Approve(vec![FOR_ITSELF, FOR_ANY_NODE]));
        assert_eq!(step(&asked("bootstrap", &[], None)), Step::Approve(vec![FOR_ANY_NODE]));
        let approved = asked("bootstrap", &[("Approved", 0)], None);
        assert!(matches!(step(&approved), Step::Sign(_)));
        assert!(matches!(plan(&approved, time(NOW), false), Step::Wait(_)));
        assert!(matches!(step(&asked("bootstrap", &[("Denied", 0)], None)), Step::Wait(_)));
        assert!(matches!(step(&asked("bootstrap", &[("Approved", 0)], Some("x"))), Step::Wait(_)));
        let mut foreign = approved.clone();
        foreign.spec.signer_name = "example.com/a".to_owned();
        assert!(matches!(step(&foreign), Step::Wait(_)));
        let mut wrong = approved;
        wrong.spec.usages = Some(vec!["server auth".to_owned()]);
        assert!(matches!(step(&wrong), Step::Fail(_)));
    }

    #[test]
    fn a_condition_of_another_program_ends_no_request() {
        let age = i64::try_from(REQUEST_DECIDED_S).unwrap();
        assert!(matches!(step(&asked("a", &[("InReview", age)], None)), Step::Approve(_)));
        assert!(matches!(step(&asked("a", &[("InReview", age), ("Approved", 0)], None)), Step::Sign(_)));
    }

    #[test]
    fn old_requests_go() {
        let (decided, open) = (REQUEST_DECIDED_S as i64, REQUEST_OPEN_S as i64);
        for (conditions, certificate, age) in
            [(&["Denied"][..], None, decided), (&["Approved"], Some("x"), decided), (&["Approved"], None, open)]
        {
            let aged = |age| asked("a", &conditions.iter().map(|kind| (*kind, age)).collect::<Vec<_>>(), certificate);
            assert_ne!(step(&aged(age - 1)), Step::Delete, "{conditions:?}");
            assert_eq!(step(&aged(age)), Step::Delete, "{conditions:?}");
        }
        let mut forgotten = asked("a", &[], None);
        forgotten.metadata.creation_timestamp = Some(Time(time(NOW - open)));
        assert_eq!(step(&forgotten), Step::Delete);
    }
}
