//! The rules for the requests that the cluster's own signers sign.

use std::collections::BTreeSet;

use keelstone_pki::Request;

pub const CLIENT: &str = "kubernetes.io/kube-apiserver-client";
pub const NODE_CLIENT: &str = "kubernetes.io/kube-apiserver-client-kubelet";
pub const NODE_SERVING: &str = "kubernetes.io/kubelet-serving";

const NODES: &str = "system:nodes";
const NODE_PREFIX: &str = "system:node:";

/// Why a signer does not grant a request; `None` for a signer from elsewhere.
pub fn check(signer: &str, request: &Request, usages: &BTreeSet<&str>) -> Option<Result<(), String>> {
    Some(match signer {
        CLIENT => check_client(usages),
        NODE_CLIENT => check_node(request, usages, "client auth"),
        NODE_SERVING => check_node(request, usages, "server auth"),
        _ => return None,
    })
}

fn check_client(usages: &BTreeSet<&str>) -> Result<(), String> {
    let known = ["client auth", "digital signature", "key encipherment"];
    if let Some(other) = usages.iter().find(|usage| !known.contains(usage)) {
        return Err(format!("invalid usage for client certificate: {other}"));
    }
    if usages.contains("client auth") {
        return Ok(());
    }
    Err("missing required usage for client certificate: client auth".into())
}

fn check_node(request: &Request, usages: &BTreeSet<&str>, purpose: &str) -> Result<(), String> {
    let names = &request.alt_names;
    let is_server = purpose == "server auth";
    let without_rsa = BTreeSet::from(["digital signature", purpose]);
    let wanted: BTreeSet<&str> = without_rsa.iter().copied().chain(["key encipherment"]).collect();
    Err(match () {
        () if request.organizations != [NODES] => format!("subject organization is not {NODES}"),
        () if is_server && names.domains.is_empty() && names.addresses.is_empty() => {
            "DNS or IP subjectAltName is required".into()
        }
        () if !is_server && !names.domains.is_empty() => "DNS subjectAltNames are not allowed".into(),
        () if !names.emails.is_empty() => "Email subjectAltNames are not allowed".into(),
        () if !is_server && !names.addresses.is_empty() => "IP subjectAltNames are not allowed".into(),
        () if !names.uris.is_empty() => "URI subjectAltNames are not allowed".into(),
        () if !request.common_name.starts_with(NODE_PREFIX) => {
            format!("subject common name does not begin with {NODE_PREFIX}")
        }
        () if *usages != wanted && *usages != without_rsa => format!("usages did not match {wanted:?}"),
        () => return Ok(()),
    })
}

#[cfg(test)]
pub(super) mod testing {
    use super::*;

    /// A request with this subject and these names.
    pub fn request(common_name: &str, organization: &str, names: &[&str]) -> Vec<u8> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = rcgen::CertificateParams::new(names).unwrap();
        params.distinguished_name.push(rcgen::DnType::OrganizationName, organization);
        params.distinguished_name.push(rcgen::DnType::CommonName, common_name);
        let request =
            params.serialize_request(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()).unwrap();
        request.pem().unwrap().into_bytes()
    }

    #[test]
    fn nodes_get_what_is_theirs() {
        let asked = |signer: &str, name: &str, organization: &str, names: &[&str], usages: &[&str]| {
            let request = Request::from_pem(&request(name, organization, names)).unwrap();
            check(signer, &request, &usages.iter().copied().collect())
        };
        let (client, server) = (&["digital signature", "client auth"][..], &["digital signature", "server auth"][..]);
        let node = "system:node:w1";
        assert_eq!(asked(NODE_CLIENT, node, NODES, &[], client), Some(Ok(())));
        assert_eq!(asked(NODE_SERVING, node, NODES, &["w1", "10.0.0.1"], server), Some(Ok(())));
        assert_eq!(asked("example.com/a", node, NODES, &[], client), None);
        for (signer, name, organization, names, usages) in [
            (NODE_CLIENT, node, "system:masters", &[][..], client),
            (NODE_CLIENT, "admin", NODES, &[], client),
            (NODE_CLIENT, node, NODES, &["w1"], client),
            (NODE_CLIENT, node, NODES, &[], server),
            (NODE_SERVING, node, NODES, &[], server),
            (NODE_SERVING, node, NODES, &["w1"], client),
        ] {
            assert!(asked(signer, name, organization, names, usages).unwrap().is_err(), "{signer} {name} {usages:?}");
        }
        assert_eq!(asked(CLIENT, "jane", "dev", &[], client), Some(Ok(())));
        assert!(asked(CLIENT, "jane", "dev", &[], server).unwrap().is_err());
    }
}
