//! Expressions by which claims and classes select devices.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use keelstone_machinery::quantity::Quantity;

use crate::{
    check::{Env, check},
    constants::CLAIM_PATTERNS_BYTES_MAX,
    estimate::cost_max,
    library::{patterns::Patterns, semver::Semver},
    program::{Inputs, Program},
    schema::{Schema, Shape},
    syntax,
    types::{Struct, Type},
    value::{Key, Map, Value},
};

/// Bounds of what drivers say of a device: its attributes and capacities together, and the sizes of names and texts.
const PROPERTIES_MAX: u64 = 32;
const DOMAIN_MAX: u64 = 63;
const NAME_MAX: u64 = 32;
const TEXT_MAX: u64 = 64;

/// An expression that a device has to meet.
#[derive(Debug)]
pub struct DeviceSelector {
    program: Program,
    cost_max: u64,
}

impl DeviceSelector {
    /// # Errors
    /// The fault of the expression.
    pub fn compile(expression: &str) -> Result<Self, String> {
        static ENV: LazyLock<(Env, Schema)> =
            LazyLock::new(|| (Env::default().with("device", ty()).with_bindings(), schema()));
        let (env, schema) = &*ENV;
        let checked = check(env, expression).map_err(|issues| format!("compilation failed: {issues}"))?;
        let program = Program::of(&checked);
        match program.ty() {
            Type::Bool | Type::Dyn => Ok(Self { cost_max: cost_max(&checked, schema), program }),
            other => Err(format!("must evaluate to bool or the unknown type, not {other}")),
        }
    }

    /// Checks the regular expressions of all selectors of a claim together. The check ends where their budget does.
    ///
    /// # Errors
    /// The text for selectors whose patterns need more than [`CLAIM_PATTERNS_BYTES_MAX`].
    pub fn check_patterns<'e>(expressions: impl IntoIterator<Item = &'e str>) -> Result<(), String> {
        let mut bytes = 0;
        for tree in expressions.into_iter().filter_map(|expression| syntax::parse(expression, true).ok()) {
            bytes += Patterns::of_literals(&tree.root).bytes();
            if bytes > CLAIM_PATTERNS_BYTES_MAX {
                return Err(format!(
                    "too complex: the regular expressions of all selectors need more than {CLAIM_PATTERNS_BYTES_MAX} \
                     bytes; repeat Unicode classes less often"
                ));
            }
        }
        Ok(())
    }

    /// The most that it costs for one device.
    pub fn cost_max(&self) -> u64 {
        self.cost_max
    }

    /// # Errors
    /// Why it cannot be told whether the device meets the expression.
    pub fn matches(&self, device: &Device<'_>) -> Result<bool, String> {
        match self.program.run(&Inputs::default().with("device", device.0.clone())) {
            Ok(Value::Bool(matches)) => Ok(matches),
            Ok(other) => Err(format!("CEL result of type {} could not be converted to bool", other.type_name())),
            Err(error) => {
                let hint = "consider using CEL optional chaining (.? followed by orValue()) or guarding the check with \
                            has() for optional fields";
                let text = error.to_string();
                Err(if text.contains("no such key:") { format!("{text}. {hint}") } else { text })
            }
        }
    }
}

/// A device as expressions see it.
#[derive(Clone, Debug)]
pub struct Device<'a>(Value<'a>);

impl<'a> Device<'a> {
    /// Names without a domain belong to the driver's domain.
    pub fn new(
        driver: &'a str,
        is_shared: bool,
        attributes: impl Iterator<Item = (&'a str, Value<'a>)>,
        capacity: impl Iterator<Item = (&'a str, Quantity)>,
    ) -> Self {
        let capacity = capacity.map(|(name, amount)| (name, Value::Quantity(amount)));
        let fields = [
            ("driver", Value::from(driver)),
            ("allowMultipleAllocations", Value::Bool(is_shared)),
            ("attributes", by_domain(driver, attributes)),
            ("capacity", by_domain(driver, capacity)),
        ];
        let fields = fields.into_iter().filter_map(|(name, value)| Some((Key::of(&Value::from(name))?, value)));
        Self(Value::Map(Map::Own(Arc::new(fields.collect()))))
    }
}

fn by_domain<'a>(driver: &'a str, named: impl Iterator<Item = (&'a str, Value<'a>)>) -> Value<'a> {
    let mut domains: BTreeMap<&str, BTreeMap<Key<'a>, Value<'a>>> = BTreeMap::new();
    for (name, value) in named {
        let (domain, name) = name.split_once('/').unwrap_or((driver, name));
        domains.entry(domain).or_default().extend(Key::of(&Value::from(name)).map(|name| (name, value)));
    }
    let domain =
        |(domain, values): (&'a str, _)| Some((Key::of(&Value::from(domain))?, Value::Map(Map::Own(Arc::new(values)))));
    Value::Map(Map::Domains(Arc::new(domains.into_iter().filter_map(domain).collect())))
}

/// The value of an attribute that is a version.
///
/// # Errors
/// Why the text is none.
pub fn version<'a>(text: &str) -> Result<Value<'a>, String> {
    Semver::parse(text).map(|version| Value::Semver(Arc::new(version)))
}

fn ty() -> Type {
    let by_domain = |value: Type| Type::map(Type::Text, Type::map(Type::Text, value));
    let fields = [
        ("driver", Type::Text),
        ("allowMultipleAllocations", Type::Bool),
        ("attributes", by_domain(Type::Dyn)),
        ("capacity", by_domain(Type::Struct(Struct::new("kubernetes.Quantity", BTreeMap::new())))),
    ];
    let fields = fields.into_iter().map(|(name, ty)| (name.to_owned(), ty)).collect();
    Type::Struct(Struct::new("kubernetes.DRADevice", fields))
}

/// The same with its bounds.
fn schema() -> Schema {
    let one = |shape: Shape, size: u64| Schema::built_in(shape, size, 0);
    let map = |value: Schema, key_max: u64| Schema::built_in(Shape::Map(Box::new(value)), PROPERTIES_MAX, key_max);
    let by_domain = |value: Schema| map(map(value, NAME_MAX), DOMAIN_MAX);
    let fields = [
        ("driver", one(Shape::Text, DOMAIN_MAX)),
        ("allowMultipleAllocations", one(Shape::Bool, 1)),
        ("attributes", by_domain(one(Shape::Any, TEXT_MAX))),
        ("capacity", by_domain(one(Shape::Any, 1))),
    ];
    let fields = fields.into_iter().map(|(name, schema)| (name.to_owned(), schema)).collect();
    one(Shape::Object { fields }, 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result of an expression for a device, or the error that prevents one.
    fn said(expression: &str) -> String {
        let selector = match DeviceSelector::compile(expression) {
            Ok(selector) => selector,
            Err(error) => return format!("? {}", error.lines().next().unwrap_or_default()),
        };
        let attributes = [
            ("flag", Value::Bool(true)),
            ("count", Value::Int(2)),
            ("d.example.com/kind", Value::from("fish")),
            ("other.example.com/release", version("1.2.0").unwrap()),
        ];
        let capacity = [("memory", Quantity::parse("1Mi").unwrap())];
        let device = Device::new("d.example.com", false, attributes.into_iter(), capacity.into_iter());
        selector.matches(&device).map_or_else(|error| format!("! {error}"), |matches| matches.to_string())
    }

    #[test]
    fn expressions_know_a_device() {
        for (expression, expected) in [
            (r#"device.driver == "d.example.com" && !device.allowMultipleAllocations"#, "true"),
            (r#"device.attributes["d.example.com"].flag"#, "true"),
            (r#"device.attributes["d.example.com"].count > 2"#, "false"),
            (r#"device.attributes["d.example.com"].kind == "fish""#, "true"),
            (
                r#"cel.bind(own, device.attributes["other.example.com"], own.release.isGreaterThan(semver("1.1.9")))"#,
                "true",
            ),
            (r#"device.capacity["d.example.com"].memory.compareTo(quantity("1Gi")) < 0"#, "true"),
            (r#""none" in device.attributes"#, "false"),
            (r#""other.example.com" in device.attributes"#, "true"),
            (r#"device.attributes["none"].?flag.orValue(false)"#, "false"),
            (r#""flag" in device.attributes["none"]"#, "false"),
            ("1", "? must evaluate to bool or the unknown type, not int"),
            ("device.color == 1", "? compilation failed: ERROR: <input>:1:7: undefined field 'color'"),
            (r#"device.attributes["d.example.com"].count"#, "! CEL result of type int could not be converted to bool"),
        ] {
            assert_eq!(said(expression), expected, "{expression}");
        }
        let missing = said(r#"device.attributes["none"].flag"#);
        assert!(missing.starts_with("! no such key: flag. consider using"), "{missing}");
    }

    #[test]
    fn the_patterns_of_a_claim_share_one_budget() {
        let check = |count: usize| DeviceSelector::check_patterns(vec!["device.driver.matches('a')"; count]);
        assert_eq!(check(1024), Ok(()));
        assert!(check(1025).unwrap_err().starts_with("too complex"));
    }

    #[test]
    fn patterns_that_an_evaluation_makes_are_charged_once_each() {
        let all = |pattern: &str| said(&format!("lists.range(100).all(i, !'-'.matches(r'\\pL{{5}}' + {pattern}))"));
        assert_eq!(all("'a'"), "true");
        assert!(all("string(i)").contains("cost limit exceeded"));
    }

    /// The estimates of Kubernetes' own allocator.
    #[test]
    fn expressions_cost_as_much_as_the_largest_device_makes_them() {
        for (expression, expected) in [
            ("true", 0),
            (r#"device.attributes["none"].flag.isGreaterThan(quantity("0"))"#, 6),
            (r#""none" in device.attributes"#, 3),
            (r#"device.driver == "dra.example.com""#, 4),
            (r#"device.attributes["dra.example.com"]["name"]"#, 4),
            (r#"cel.bind(dra, device.attributes["dra.example.com"], dra.name)"#, 15),
            (r#"device.attributes["dra.example.com"].name == "fish""#, 5),
            (r#"device.attributes.exists_one(x, x == "dra.example.com")"#, 164),
            (r#"device.attributes["dra.example.com"].exists_one(x, x == "services")"#, 133),
            (r#"device.attributes["dra.example.com"].services.split("example").size() >= 2"#, 19),
            (r#"device.attributes["dra.example.com"].services.matches("[^a]?sym")"#, 18),
            ("device.allowMultipleAllocations == true", 3),
        ] {
            assert_eq!(DeviceSelector::compile(expression).unwrap().cost_max(), expected, "{expression}");
        }
    }
}
