use keelstone_machinery::{ResourceInfo, field::Causes, validation};
use keelstone_registry::Column;
use serde_json::Value;

use crate::check;
use crate::columns::{self, column};
use crate::json::{at, has, text};
use crate::kind::Kind;
use crate::strategy;

static INFO: ResourceInfo = ResourceInfo {
    group: "networking.k8s.io",
    kind: "IPAddress",
    plural: "ipaddresses",
    singular: "ipaddress",
    short_names: &["ip"],
    ..strategy::CLUSTER_WIDE
};

static COLUMNS: &[Column] = &[columns::NAME, column("ParentRef", "string", "What the address belongs to.")];

/// IPAddress, networking.k8s.io/v1: an address that is taken. Its name is the address.
pub static IP_ADDRESSES: Kind = Kind {
    fixed: &["spec.parentRef"],
    name,
    check,
    ..Kind::new(&INFO, COLUMNS, |object, _| vec![columns::name(object), parent(at(object, "spec.parentRef")).into()])
};

fn parent(parent: &Value) -> String {
    let (resource, name) = (text(parent, "resource"), text(parent, "name"));
    let resource = match text(parent, "group") {
        _ if parent.is_null() => return columns::NONE.into(),
        "" => resource.to_lowercase(),
        group => format!("{resource}.{group}").to_lowercase(),
    };
    match text(parent, "namespace") {
        "" => format!("{resource}/{name}"),
        namespace => format!("{resource}/{namespace}/{name}"),
    }
}

/// An address in its one canonical form, so that none is there twice.
fn name(name: &str) -> Vec<String> {
    match name.parse::<std::net::IpAddr>() {
        Err(_) => validation::ip_address(name),
        Ok(std::net::IpAddr::V6(address)) if address.to_ipv4_mapped().is_some() => {
            vec!["must not be an IPv4-mapped IPv6 address".into()]
        }
        Ok(address) if address.to_string() != name => vec![format!("must be in canonical form (\"{address}\")")],
        Ok(_) => Vec::new(),
    }
}

fn check(object: &Value, causes: &mut Causes) {
    let (parent, path) = (at(object, "spec.parentRef"), "spec.parentRef");
    if !has(object, path) {
        return check::required(causes, path, "");
    }
    if !text(parent, "group").is_empty() {
        check::dns_subdomain(causes, &format!("{path}.group"), text(parent, "group"));
    }
    for (field, required) in [("resource", true), ("name", true), ("namespace", false)] {
        let (path, value) = (format!("{path}.{field}"), text(parent, field));
        if value.is_empty() && required {
            check::required(causes, &path, "");
        }
        for message in validation::path_segment_name(value) {
            check::invalid(causes, &path, &value.into(), &message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cells, errors};
    use serde_json::json;

    #[test]
    fn an_address_has_one_name() {
        for good in ["10.0.0.1", "2001:db8::1"] {
            assert!(name(good).is_empty(), "{good}");
        }
        for bad in ["a", "10.0.0.01", "2001:DB8::1", "2001:db8:0::1", "::ffff:10.0.0.1"] {
            assert_eq!(name(bad).len(), 1, "{bad}");
        }
    }

    #[test]
    fn a_parent_is_named() {
        let address = |parent: Value| json!({"metadata": {"name": "10.0.0.1"}, "spec": {"parentRef": parent}});
        let service = address(json!({"resource": "services", "namespace": "n", "name": "s"}));
        assert_eq!(errors(&IP_ADDRESSES, service.clone()), [""; 0]);
        assert_eq!(cells(&IP_ADDRESSES, &service, 0)[1], "services/n/s");
        assert_eq!((errors(&IP_ADDRESSES, address(json!({}))).len(), errors(&IP_ADDRESSES, json!({})).len()), (2, 1));
    }
}
