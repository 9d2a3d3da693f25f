//! The variables that expressions of admission may name, and what they have to evaluate to.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::{
    check::Env,
    program::Program,
    types::{Struct, Type},
};

/// The types that differ between expressions.
#[derive(Clone)]
pub(super) struct Scope {
    pub object: Type,
    /// The type of the parameters, for a policy with a `paramKind`.
    pub params: Option<Type>,
}

impl Scope {
    pub fn of(spec: &Json) -> Self {
        Self { object: Type::Dyn, params: spec["paramKind"].is_object().then_some(Type::Dyn) }
    }

    /// `variables`: the types of the variables that are declared so far.
    pub fn env(&self, variables: &BTreeMap<String, Type>) -> Env {
        let check = |name: &str| Type::Struct(Struct::new(format!("kubernetes.authorization.{name}"), BTreeMap::new()));
        let env = Env::default()
            .with("object", self.object.clone())
            .with("oldObject", self.object.clone())
            .with("request", request())
            .with("namespaceObject", namespace())
            .with("authorizer", check("Authorizer"))
            .with("authorizer.requestResource", check("ResourceCheck"))
            .with("variables", Type::Struct(Struct::new("kubernetes.variables", variables.clone())));
        match &self.params {
            Some(params) => env.with("params", params.clone()),
            None => env,
        }
    }
}

fn structure(name: &str, fields: Vec<(&str, Type)>) -> Type {
    let fields = fields.into_iter().map(|(name, ty)| (name.to_owned(), ty)).collect();
    Type::Struct(Struct::new(format!("kubernetes.{name}"), fields))
}

fn texts(names: &[&'static str]) -> Vec<(&'static str, Type)> {
    names.iter().map(|name| (*name, Type::Text)).collect()
}

fn request() -> Type {
    let kind = structure("GroupVersionKind", texts(&["group", "version", "kind"]));
    let resource = structure("GroupVersionResource", texts(&["group", "version", "resource"]));
    let lists = Type::list(Type::Text);
    let mut user = texts(&["username", "uid"]);
    user.extend([("groups", lists.clone()), ("extra", Type::map(Type::Text, lists))]);
    let mut fields = texts(&["subResource", "requestSubResource", "name", "namespace", "operation"]);
    fields.extend([
        ("kind", kind.clone()),
        ("resource", resource.clone()),
        ("requestKind", kind),
        ("requestResource", resource),
        ("userInfo", structure("UserInfo", user)),
        ("dryRun", Type::Bool),
        ("options", Type::Dyn),
    ]);
    structure("AdmissionRequest", fields)
}

fn namespace() -> Type {
    let map = Type::map(Type::Text, Type::Text);
    let finalizers = ("finalizers", Type::list(Type::Text));
    let mut metadata = texts(&["name", "generateName", "namespace", "UID", "resourceVersion"]);
    metadata.extend([
        ("labels", map.clone()),
        ("annotations", map),
        ("creationTimestamp", Type::Time),
        ("deletionTimestamp", Type::Time),
        ("deletionGracePeriodSeconds", Type::Int),
        ("generation", Type::Int),
        finalizers.clone(),
    ]);
    let mut condition = texts(&["status", "type", "message", "reason"]);
    condition.push(("lastTransitionTime", Type::Time));
    let conditions = Type::list(structure("NamespaceCondition", condition));
    structure(
        "Namespace",
        vec![
            ("metadata", structure("NamespaceMetadata", metadata)),
            ("spec", structure("NamespaceSpec", vec![finalizers])),
            ("status", structure("NamespaceStatus", vec![("conditions", conditions), ("phase", Type::Text)])),
        ],
    )
}

/// The type that an expression of a JSON patch evaluates to.
pub(super) fn json_patch() -> Type {
    Type::list(Type::Struct(Struct::open("JSONPatch")))
}

/// The type that an applied configuration evaluates to.
pub(super) fn configuration() -> Type {
    Type::Struct(Struct::open("Object"))
}

/// The type of a variable for the expressions after it: of objects nothing is known.
pub(super) fn variable_type(ty: &Type) -> Type {
    match ty {
        Type::List(item) => Type::list(variable_type(item)),
        Type::Map(parts) => Type::map(variable_type(&parts.0), variable_type(&parts.1)),
        Type::Struct(_) | Type::Opaque(_) | Type::Optional(_) | Type::Type(_) => Type::Dyn,
        other => other.clone(),
    }
}

/// Compiles an expression that has to evaluate to one of these types; no types stand for all.
pub(super) fn compile(env: &Env, source: &str, results: &[Type]) -> Result<Program, String> {
    let program = Program::compile(env, source).map_err(|issues| format!("compilation failed: {issues}"))?;
    if results.is_empty() || results.contains(program.ty()) {
        return Ok(program);
    }
    let names: Vec<String> = results.iter().map(shown).collect();
    let wanted = if let [one] = names.as_slice() { one.clone() } else { format!("one of [{}]", names.join(" ")) };
    Err(format!("must evaluate to {wanted} but got {}", shown(program.ty())))
}

fn shown(ty: &Type) -> String {
    match ty {
        Type::Null => ty.name().to_owned(),
        other => other.to_string(),
    }
}
