//! Pure: how a CA shows which cluster it belongs to.

use keelstone_env::Random;
use x509_parser::{certificate::X509Certificate, prelude::FromDer};

use super::{BACKDATED_S, first_certificate};

const ID_PREFIX: &str = "keelstone:cluster:";

/// What all generations of a cluster's CAs have in common. It is in their certificates, because a worker has nothing else.
pub(crate) struct Cluster {
    /// The subject's organization. Imported CAs and those that 0.2.0 has made have none, and neither have their successors.
    pub id: Option<String>,
    pub not_before_unix_s: i64,
}

impl Cluster {
    pub fn new(random: &dyn Random, now: i64) -> Self {
        Self { id: Some(format!("{ID_PREFIX}{:016x}", random.next_u64())), not_before_unix_s: now - BACKDATED_S }
    }

    /// The cluster of a bundle's first CA.
    pub fn of(bundle: &str) -> Option<Self> {
        let ca = first_certificate(bundle)?;
        let (_, parsed) = X509Certificate::from_der(&ca.der).ok()?;
        let mut organizations = parsed.subject().iter_organization().filter_map(|name| name.as_str().ok());
        let id = organizations.find(|name| name.starts_with(ID_PREFIX)).map(str::to_owned);
        Some(Self { id, not_before_unix_s: ca.not_before_unix_s })
    }
}

/// Whether two bundles have CAs of one cluster, perhaps of different generations. Without ids, only their start can tell.
pub(crate) fn is_same_cluster(one: &str, other: &str) -> bool {
    match Cluster::of(one).zip(Cluster::of(other)) {
        Some((Cluster { id: Some(one), .. }, Cluster { id: Some(other), .. })) => one == other,
        Some((one, other)) => one.not_before_unix_s == other.not_before_unix_s,
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        pki::{Authority, VALID_S, authority_params, new_key},
        record::{
            keys::Keys,
            tests::{founded, now, random, rotate},
        },
    };

    #[test]
    fn clusters_that_were_founded_in_one_second_differ() {
        let at = now();
        let [one, other] = [(); 2].map(|()| Keys::new(random(), at).unwrap().bundle(Authority::Api));
        assert!(is_same_cluster(&one, &one) && !is_same_cluster(&one, &other) && !is_same_cluster(&one, ""));
    }

    #[test]
    fn a_cluster_stays_the_same_through_rotations_of_any_release() {
        let mut record = founded();
        let first = record.keys.bundle(Authority::Api);
        rotate(&mut record);
        rotate(&mut record);
        let (third, cluster) = (record.keys.bundle(Authority::Api), Cluster::of(&first).unwrap());
        assert!(cluster.id.is_some() && Cluster::of(&third).unwrap().id == cluster.id);
        assert!(is_same_cluster(&first, &third));

        let without_id = |not_before_unix_s| {
            let params = authority_params("keelstone-ca-4", &Cluster { id: None, not_before_unix_s }, now() + VALID_S);
            params.self_signed(&new_key(random())).unwrap().pem()
        };
        assert!(is_same_cluster(&first, &without_id(cluster.not_before_unix_s)));
        assert!(!is_same_cluster(&first, &without_id(cluster.not_before_unix_s + 1)));
    }
}
