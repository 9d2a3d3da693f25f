//! The specification of a claim: the devices that it asks for.

use std::collections::BTreeSet;

use keelstone_cel::DeviceSelector;
use keelstone_machinery::field::Causes;
use serde_json::Value;

use super::{names, taints};
use crate::check;
use crate::json::{at, default_if_zero, get_mut, has, int, items, items_mut, text};

const MODES: [&str; 2] = ["All", "ExactCount"];
const REQUESTS_MAX: usize = 32;
const CONSTRAINTS_MAX: usize = 32;
const ALTERNATIVES_MAX: usize = 8;
/// Selectors of one request or class.
const SELECTORS_MAX: usize = 32;
const EXPRESSION_BYTES_MAX: usize = 10 * 1024;
/// The highest cost that an expression may have for one device, in CEL's units.
const EXPRESSION_COST_MAX: u64 = 1_000_000;
const PARAMETERS_BYTES_MAX: usize = 10 * 1024;
/// Configurations of a claim or class.
pub const CONFIGS_MAX: usize = 32;

/// The defaults of a `ResourceClaimSpec`.
pub fn default(spec: &mut Value) {
    let Some(devices) = get_mut(spec, "devices") else { return };
    for request in items_mut(devices, "requests") {
        if let Some(exactly) = get_mut(request, "exactly").filter(|exactly| exactly.is_object()) {
            default_amount(exactly);
        }
        items_mut(request, "firstAvailable").filter(|request| request.is_object()).for_each(default_amount);
    }
}

fn default_amount(request: &mut Value) {
    default_if_zero(request, "allocationMode", "ExactCount");
    if text(request, "allocationMode") == "ExactCount" {
        default_if_zero(request, "count", 1);
    }
    taints::default_tolerations(request);
}

/// The names by which the parts of a claim can refer to its requests.
pub struct RequestNames<'a>(BTreeSet<(&'a str, &'a str)>);

impl<'a> RequestNames<'a> {
    pub fn of(spec: &'a Value) -> Self {
        let requests = items(spec, "devices.requests").iter();
        Self(
            requests
                .flat_map(|request| {
                    let alternatives = items(request, "firstAvailable").iter().map(|one| text(one, "name"));
                    std::iter::once("").chain(alternatives).map(|alternative| (text(request, "name"), alternative))
                })
                .collect(),
        )
    }

    /// The rule of `name`: a request, or a request, a slash and one of its alternatives.
    pub fn check(&self, name: &str, path: &str, causes: &mut Causes) {
        let (request, alternative) = name.split_once('/').unwrap_or((name, ""));
        if !self.0.contains(&(request, alternative)) || name.ends_with('/') {
            let detail = "must be the name of a request in the claim or the name of a request and a subrequest \
                          separated by '/'";
            check::invalid(causes, path, &name.into(), detail);
        }
    }

    /// The rules of the list `requests` of a part.
    pub fn check_list(&self, part: &Value, path: &str, causes: &mut Causes) {
        let path = format!("{path}.requests");
        if !fits(items(part, "requests"), REQUESTS_MAX, &path, causes) {
            return;
        }
        let mut seen = BTreeSet::new();
        for (index, name) in items(part, "requests").iter().filter_map(Value::as_str).enumerate() {
            let path = format!("{path}[{index}]");
            self.check(name, &path, causes);
            if !seen.insert(name) {
                check::duplicate(causes, &path, name);
            }
        }
    }
}

/// False, with an error, for a list that is too long to be looked at.
pub fn fits(list: &[Value], items_max: usize, path: &str, causes: &mut Causes) -> bool {
    check::items_at_most(causes, path, list.len(), items_max)
}

/// The expressions of all selectors, but for those that are too long.
fn expressions(devices: &Value) -> impl Iterator<Item = &str> {
    let requests = items(devices, "requests").iter();
    let amounts = requests.flat_map(|request| items(request, "firstAvailable").iter().chain([at(request, "exactly")]));
    let all = amounts.flat_map(|amount| items(amount, "selectors")).map(|selector| text(selector, "cel.expression"));
    all.filter(|expression| expression.len() <= EXPRESSION_BYTES_MAX)
}

/// The rules of a `ResourceClaimSpec`.
pub fn check(spec: &Value, path: &str, causes: &mut Causes) {
    let (names, path) = (RequestNames::of(spec), format!("{path}.devices"));
    let devices = at(spec, "devices");
    let requests = format!("{path}.requests");
    if let Err(why) = DeviceSelector::check_patterns(expressions(devices)) {
        check::forbidden(causes, &requests, &why);
    } else if fits(items(devices, "requests"), REQUESTS_MAX, &requests, causes) {
        check_named(items(devices, "requests"), &requests, check_request, causes);
    }
    let constraints = format!("{path}.constraints");
    if fits(items(devices, "constraints"), CONSTRAINTS_MAX, &constraints, causes) {
        for (index, constraint) in items(devices, "constraints").iter().enumerate() {
            check_constraint(constraint, &names, &format!("{constraints}[{index}]"), causes);
        }
    }
    let configs = format!("{path}.config");
    if fits(items(devices, "config"), CONFIGS_MAX, &configs, causes) {
        for (index, config) in items(devices, "config").iter().enumerate() {
            names.check_list(config, &format!("{configs}[{index}]"), causes);
            check_config(config, &format!("{configs}[{index}]"), causes);
        }
    }
}

/// Each item has a name of its own.
fn check_named(list: &[Value], path: &str, rule: fn(&Value, &str, &mut Causes), causes: &mut Causes) {
    let mut seen = BTreeSet::new();
    for (index, item) in list.iter().enumerate() {
        let (path, name) = (format!("{path}[{index}]"), text(item, "name"));
        check::dns_label(causes, &format!("{path}.name"), name);
        rule(item, &path, causes);
        if !seen.insert(name) {
            check::duplicate(causes, &path, name);
        }
    }
}

fn check_request(request: &Value, path: &str, causes: &mut Causes) {
    let alternatives = items(request, "firstAvailable");
    let detail = "exactly one of `exactly` or `firstAvailable` is required";
    match (has(request, "exactly"), !alternatives.is_empty()) {
        (false, false) => check::required(causes, path, detail),
        (true, true) => {
            check::invalid(causes, path, &Value::Null, &format!("{detail}, but multiple fields are set"));
            check_stray_alternatives(alternatives, &format!("{path}.firstAvailable"), causes);
        }
        (true, false) => check_devices(at(request, "exactly"), &format!("{path}.exactly"), causes),
        (false, true) => {
            let path = format!("{path}.firstAvailable");
            if fits(alternatives, ALTERNATIVES_MAX, &path, causes) {
                check_named(alternatives, &path, check_devices, causes);
            }
        }
    }
}

/// Of alternatives beside an exact request, Kubernetes names some faults as well.
fn check_stray_alternatives(alternatives: &[Value], path: &str, causes: &mut Causes) {
    if !fits(alternatives, ALTERNATIVES_MAX, path, causes) {
        return;
    }
    let mut seen = BTreeSet::new();
    for (index, request) in alternatives.iter().enumerate() {
        let path = format!("{path}[{index}]");
        check_class(request, &path, causes);
        fits(items(request, "selectors"), SELECTORS_MAX, &format!("{path}.selectors"), causes);
        check::one_of(causes, &format!("{path}.allocationMode"), text(request, "allocationMode"), &MODES);
        if !seen.insert(text(request, "name")) {
            check::duplicate(causes, &path, text(request, "name"));
        }
    }
}

fn check_class(request: &Value, path: &str, causes: &mut Causes) {
    match text(request, "deviceClassName") {
        "" => check::required(causes, &format!("{path}.deviceClassName"), ""),
        name => check::dns_subdomain(causes, &format!("{path}.deviceClassName"), name),
    }
}

fn check_devices(request: &Value, path: &str, causes: &mut Causes) {
    check_class(request, path, causes);
    check_selectors(request, path, causes);
    let (mode, count) = (text(request, "allocationMode"), int(request, "count").unwrap_or(0));
    let mut refuse = |detail: &str| check::invalid(causes, &format!("{path}.count"), &count.into(), detail);
    match mode {
        "All" if count != 0 => refuse("must not be specified when allocationMode is 'All'"),
        "ExactCount" if count <= 0 => refuse("must be greater than zero"),
        mode => check::one_of(causes, &format!("{path}.allocationMode"), mode, &MODES),
    }
    for (index, toleration) in items(request, "tolerations").iter().enumerate() {
        taints::check_toleration(toleration, &format!("{path}.tolerations[{index}]"), causes);
    }
}

/// The rules of `selectors`.
pub fn check_selectors(object: &Value, path: &str, causes: &mut Causes) {
    let path = format!("{path}.selectors");
    if !fits(items(object, "selectors"), SELECTORS_MAX, &path, causes) {
        return;
    }
    for (index, selector) in items(object, "selectors").iter().enumerate() {
        let path = format!("{path}[{index}].cel");
        if !has(selector, "cel") {
            check::required(causes, &path, "");
        } else if text(selector, "cel.expression").len() > EXPRESSION_BYTES_MAX {
            check::too_long(causes, &format!("{path}.expression"), EXPRESSION_BYTES_MAX);
        } else {
            check_expression(text(selector, "cel.expression"), &format!("{path}.expression"), causes);
        }
    }
}

fn check_expression(expression: &str, path: &str, causes: &mut Causes) {
    match DeviceSelector::compile(expression) {
        Err(why) => check::invalid(causes, path, &expression.into(), &why),
        Ok(selector) if selector.cost_max() > EXPRESSION_COST_MAX => {
            check::forbidden(causes, path, "too complex, exceeds cost limit");
        }
        Ok(_) => {}
    }
}

fn check_constraint(constraint: &Value, names: &RequestNames<'_>, path: &str, causes: &mut Causes) {
    names.check_list(constraint, path, causes);
    let fields = ["matchAttribute", "distinctAttribute"];
    for field in fields.iter().filter(|field| has(constraint, field)) {
        names::fully_qualified(causes, &format!("{path}.{field}"), text(constraint, field));
    }
    if !fields.iter().any(|field| has(constraint, field)) {
        check::required(causes, path, r#"exactly one of "matchAttribute" or "distinctAttribute" is required"#);
    }
}

/// The rules of what is handed to a driver.
pub fn check_config(config: &Value, path: &str, causes: &mut Causes) {
    let path = format!("{path}.opaque");
    if !has(config, "opaque") {
        return check::required(causes, &path, "");
    }
    check::driver_name(causes, &format!("{path}.driver"), text(config, "opaque.driver"));
    check_raw(at(config, "opaque.parameters"), PARAMETERS_BYTES_MAX, &format!("{path}.parameters"), causes);
}

/// Data of a driver: an object.
pub fn check_raw(value: &Value, bytes_max: usize, path: &str, causes: &mut Causes) {
    if value.is_null() {
        check::required(causes, path, "");
    } else if value.to_string().len() > bytes_max {
        check::too_long(causes, path, bytes_max);
    } else if !value.is_object() {
        check::invalid(causes, path, &"<value omitted>".into(), "must be a valid JSON object");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn errors(devices: Value) -> usize {
        let mut spec = json!({"devices": devices});
        default(&mut spec);
        let mut causes = Causes::new();
        check(&spec, "spec", &mut causes);
        causes.len()
    }

    fn request(name: &str, more: Value) -> Value {
        let mut exactly = json!({"deviceClassName": "c"});
        exactly.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        json!({"name": name, "exactly": exactly})
    }

    #[test]
    fn requests() {
        let one = |more: Value| errors(json!({"requests": [request("a", more)]}));
        assert_eq!(one(json!({})), 0);
        for wrong in [
            json!({"deviceClassName": ""}),
            json!({"count": -1}),
            json!({"allocationMode": "All", "count": 1}),
            json!({"allocationMode": "x"}),
            json!({"selectors": [{}]}),
            json!({"selectors": [{"cel": {"expression": "x".repeat(EXPRESSION_BYTES_MAX + 1)}}]}),
            json!({"selectors": [{"cel": {"expression": "device.color"}}]}),
            json!({"selectors": vec![json!({"cel": {"expression": "true"}}); SELECTORS_MAX + 1]}),
        ] {
            assert_eq!(one(wrong.clone()), 1, "{wrong}");
        }
        assert_eq!(errors(json!({"requests": [{"name": "a"}]})), 1);
        assert_eq!(errors(json!({"requests": [request("a", json!({})), request("a", json!({}))]})), 1);
        let many = |count: usize| (0..count).map(|i| request(&format!("r{i}"), json!({}))).collect::<Vec<_>>();
        assert_eq!((errors(json!({"requests": many(32)})), errors(json!({"requests": many(33)}))), (0, 1));
        let alternatives = |count: usize| {
            let one = |i| json!({"name": format!("r{i}"), "deviceClassName": "c"});
            errors(json!({"requests": [{"name": "a", "firstAvailable": (0..count).map(one).collect::<Vec<_>>()}]}))
        };
        assert_eq!((alternatives(ALTERNATIVES_MAX), alternatives(ALTERNATIVES_MAX + 1)), (0, 1));
    }

    #[test]
    fn parts_refer_to_requests() {
        let alternatives = json!({"name": "b", "firstAvailable": [{"name": "c", "deviceClassName": "d"}]});
        let with = |names: &[&str]| {
            let constraint = json!({"requests": names, "matchAttribute": "e.com/a"});
            errors(json!({"requests": [request("a", json!({})), alternatives], "constraints": [constraint]}))
        };
        assert_eq!((with(&["a", "b/c"]), with(&["c"]), with(&["b/"]), with(&["a", "a"])), (0, 1, 1, 1));
        let config =
            |parameters: Value| errors(json!({"config": [{"opaque": {"driver": "e.com", "parameters": parameters}}]}));
        assert_eq!((config(json!({"a": 1})), config(json!([1])), config(Value::Null)), (0, 1, 1));
        assert_eq!(config(json!({"a": "x".repeat(PARAMETERS_BYTES_MAX)})), 1);
        assert_eq!(errors(json!({"constraints": [{}]})), 1);
    }
}
