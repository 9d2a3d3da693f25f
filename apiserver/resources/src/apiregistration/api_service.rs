use keelstone_machinery::{ResourceInfo, field::Causes, meta, validation};
use keelstone_registry::Column;
use serde_json::{Value, json};

use crate::check;
use crate::columns::{self, column};
use crate::conditions;
use crate::constants::{GROUP_PRIORITY_MAX, VERSION_PRIORITY_MAX, WEBHOOK_PORT_DEFAULT};
use crate::json::{at, default_if_absent, flag, get_mut, has, int, items, text};
use crate::kind::Kind;
use crate::strategy;

const GROUP: &str = "apiregistration.k8s.io";

static INFO: ResourceInfo = ResourceInfo {
    group: GROUP,
    kind: "APIService",
    plural: "apiservices",
    singular: "apiservice",
    categories: &["api-extensions"],
    subresources: &[strategy::status(GROUP, "v1", "APIService")],
    ..strategy::CLUSTER_WIDE
};

static COLUMNS: &[Column] = &[
    columns::NAME,
    column("Service", "string", "The reference to the service that hosts this API endpoint."),
    column("Available", "string", "Whether this service is available."),
    columns::AGE,
];

/// APIService, apiregistration.k8s.io/v1.
pub static API_SERVICES: Kind = Kind {
    has_status: true,
    unconditional_update: false,
    name: validation::path_segment_name,
    default: |object| {
        let service = get_mut(object, "spec").and_then(|spec| get_mut(spec, "service"));
        if let Some(service) = service.filter(|service| service.is_object()) {
            default_if_absent(service, "port", WEBHOOK_PORT_DEFAULT);
        }
    },
    // An API that this server serves itself is available at once.
    prepare: |context, object| {
        if !has(object, "spec.service") {
            let available = json!({
                "type": "Available", "status": "True", "reason": "Local",
                "message": "Local APIServices are always available",
                "lastTransitionTime": meta::rfc3339_from_unix(context.now_unix_s),
            });
            conditions::put(object, available);
        }
    },
    check,
    ..Kind::new(&INFO, COLUMNS, |object, now| {
        let service = at(object, "spec.service");
        let service_key = format!("{}/{}", text(service, "namespace"), text(service, "name"));
        vec![
            columns::cell(object, "metadata.name"),
            if service.is_null() { "Local".into() } else { service_key.into() },
            available(object).into(),
            columns::age(object, now),
        ]
    })
};

fn available(object: &Value) -> String {
    let condition = columns::condition(object, "Available");
    match (text(condition, "status"), text(condition, "reason")) {
        ("", _) => "Unknown".into(),
        (status, reason) if status == "True" || reason.is_empty() => status.into(),
        (status, reason) => format!("{status} ({reason})"),
    }
}

fn check(object: &Value, causes: &mut Causes) {
    let spec = at(object, "spec");
    let (group, version) = (text(spec, "group"), text(spec, "version"));
    let (name, wanted) = (text(object, "metadata.name"), format!("{version}.{group}"));
    if name != wanted {
        let detail = format!("must be `spec.version+\".\"+spec.group`: {wanted:?}");
        check::invalid(causes, "metadata.name", &name.into(), &detail);
    }
    if group.is_empty() && version != "v1" {
        check::required(causes, "spec.group", "only v1 may have an empty group and it better be legacy kube");
    }
    if !group.is_empty() {
        check::dns_subdomain(causes, "spec.group", group);
    }
    for message in validation::dns1035_label(version) {
        check::invalid(causes, "spec.version", &version.into(), &message);
    }
    for (field, max) in [("groupPriorityMinimum", GROUP_PRIORITY_MAX), ("versionPriority", VERSION_PRIORITY_MAX)] {
        let priority = int(spec, field).unwrap_or(0);
        if !(1..=max).contains(&priority) {
            let detail = format!("must be positive and less than {max}");
            check::invalid(causes, &format!("spec.{field}"), &priority.into(), &detail);
        }
    }
    check_service(spec, causes);
    for (index, condition) in items(object, "status.conditions").iter().enumerate() {
        let path = format!("status.conditions[{index}].status");
        check::one_of(causes, &path, text(condition, "status"), &["True", "False", "Unknown"]);
    }
}

fn check_service(spec: &Value, causes: &mut Causes) {
    let (bundle, is_unverified) = (text(spec, "caBundle"), flag(spec, "insecureSkipTLSVerify"));
    let unverified = "spec.insecureSkipTLSVerify";
    let service = at(spec, "service");
    if service.is_null() {
        if !bundle.is_empty() {
            let shown = format!("{} bytes", check::base64_len(causes, "spec.caBundle", &bundle.into()));
            check::invalid(causes, "spec.caBundle", &shown.into(), "local APIServices may not have a caBundle");
        }
        if is_unverified {
            check::invalid(causes, unverified, &true.into(), "local APIServices may not have insecureSkipTLSVerify");
        }
        return;
    }
    for field in ["namespace", "name"] {
        if text(service, field).is_empty() {
            check::required(causes, &format!("spec.service.{field}"), "");
        }
    }
    let port = int(service, "port").unwrap_or(0);
    let wrong = validation::port_number(port);
    if !wrong.is_empty() {
        let detail = format!("port is not valid: {}", wrong.join(", "));
        check::invalid(causes, "spec.service.port", &port.into(), &detail);
    }
    if is_unverified && !bundle.is_empty() {
        check::invalid(causes, unverified, &true.into(), "may not be true if caBundle is present");
    }
}

#[cfg(test)]
mod tests {
    use keelstone_registry::{Resource, WriteContext};

    use super::*;
    use crate::testing::{cells, errors};

    fn service(name: &str, change: &[(&str, Value)]) -> Value {
        let mut spec =
            json!({"group": "g.example", "version": "v1", "groupPriorityMinimum": 1000, "versionPriority": 15});
        change.iter().for_each(|(field, value)| spec[*field] = value.clone());
        json!({"metadata": {"name": name}, "spec": spec})
    }

    #[test]
    fn the_name_is_version_and_group() {
        let of = |name, change: &[(&str, Value)]| errors(&API_SERVICES, service(name, change));
        assert_eq!(of("v1.g.example", &[]), [""; 0]);
        assert_eq!(of("v1.", &[("group", json!(""))]), [""; 0]);
        assert_eq!(
            of("v2.g.example", &[]),
            [
                "metadata.name: Invalid value: \"v2.g.example\": must be `spec.version+\".\"+spec.group`: \"v1.g.example\""
            ]
        );
    }

    #[test]
    fn priorities_at_their_bounds_and_services_with_a_place() {
        let of = |field: &str, value: Value| errors(&API_SERVICES, service("v1.g.example", &[(field, value)])).len();
        for (field, max) in [("groupPriorityMinimum", GROUP_PRIORITY_MAX), ("versionPriority", VERSION_PRIORITY_MAX)] {
            assert_eq!([0, 1, max, max + 1].map(|value| of(field, json!(value))), [1, 0, 0, 1], "{field}");
        }
        assert_eq!(of("service", json!({"namespace": "n", "name": "s"})), 0);
        assert_eq!(of("service", json!({"port": 0})), 3);
        assert_eq!(of("insecureSkipTLSVerify", json!(true)), 1);
    }

    #[test]
    fn own_versions_are_available_at_once() {
        let mut own = service("v1.g.example", &[]);
        API_SERVICES.prepare_for_create(&WriteContext::default(), &mut own);
        assert_eq!(cells(&API_SERVICES, &own, 0), ["v1.g.example", "Local", "True", "<unknown>"]);
        let mut other = service("v1.g.example", &[("service", json!({"namespace": "n", "name": "s"}))]);
        API_SERVICES.prepare_for_create(&WriteContext::default(), &mut other);
        assert_eq!(cells(&API_SERVICES, &other, 0)[1..3], ["n/s", "Unknown"]);
    }
}
