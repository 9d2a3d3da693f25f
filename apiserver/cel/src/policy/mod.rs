//! The expressions that admission policies and webhooks evaluate for a request: conditions, validations, annotations,
//! mutations.

mod check;
mod conditions;
mod env;
mod evaluate;
mod patch;

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::{
    library::authorizer::{Authorizer, Check, Target},
    program::{Inputs, Program},
    types::Type,
    value::Value,
};
pub use check::{type_faults, validate};
pub use conditions::Conditions;
use env::{Scope, compile, variable_type};
pub use evaluate::{Annotation, ValidationResult};
pub use patch::Patch;

#[deprecated(since = "0.2.0", note = "use `ValidationResult`")]
pub type Judgement = ValidationResult;

/// The values that expressions look at. An absent value is null.
#[derive(Clone, Copy)]
pub struct Subject<'a> {
    pub object: &'a Json,
    pub old_object: &'a Json,
    /// An AdmissionRequest without objects.
    pub request: &'a Json,
    pub params: &'a Json,
    /// The namespace of the request.
    pub namespace: &'a Json,
    pub authorizer: &'a dyn Authorizer,
}

impl<'a> Subject<'a> {
    fn inputs(&self) -> Inputs<'a> {
        let text = |name: &str| self.request[name].as_str().unwrap_or_default().to_owned();
        let of_resource = |name: &str| self.request["requestResource"][name].as_str().unwrap_or_default().to_owned();
        let resource = Target::Resource {
            group: of_resource("group"),
            resource: of_resource("resource"),
            subresource: text("requestSubResource"),
            namespace: text("namespace"),
            name: text("name"),
        };
        let check = |check: Check<'a>| Value::Check(check.into());
        Inputs::default()
            .with("object", Value::of(self.object, None))
            .with("oldObject", Value::of(self.old_object, None))
            .with("request", Value::of(self.request, None))
            .with("params", Value::of(self.params, None))
            .with("namespaceObject", Value::of(self.namespace, None))
            .with("authorizer", check(Check::new(self.authorizer)))
            .with("authorizer.requestResource", check(Check::of_resource(self.authorizer, resource)))
    }
}

/// All expressions of a policy's `spec`, compiled. One with an error gives that error whenever it is evaluated.
#[derive(Debug)]
pub struct Policy {
    variables: Vec<(String, Result<Program, String>)>,
    conditions: Conditions,
    validations: Vec<Validation>,
    annotations: Vec<(String, Expression)>,
    mutations: Vec<(bool, Expression)>,
}

#[derive(Debug)]
struct Expression {
    text: String,
    program: Result<Program, String>,
}

#[derive(Debug)]
struct Validation {
    expression: Expression,
    message_program: Option<Program>,
    message: Option<String>,
    reason: Option<String>,
}

impl Policy {
    pub fn compile(spec: &Json) -> Self {
        let scope = Scope::of(spec);
        let mut types = BTreeMap::new();
        let mut variables = Vec::new();
        for variable in items(spec, "variables") {
            let name = text(variable, "name").to_owned();
            let program = compile(&scope.env(&types), text(variable, "expression"), &[]);
            types.insert(name.clone(), program.as_ref().map_or(Type::Dyn, |program| variable_type(program.ty())));
            variables.push((name, program));
        }
        let env = scope.env(&types);
        let expression = |holder: &Json, name: &str, results: &[Type], env: &crate::Env| {
            let text = text(holder, name).trim().to_owned();
            Expression { program: compile(env, &text, results), text }
        };
        let plain =
            |holder: &Json, name: &str| Some(text(holder, name).trim().to_owned()).filter(|text| !text.is_empty());
        let validation = |validation: &Json| Validation {
            expression: expression(validation, "expression", &[Type::Bool], &env),
            message_program: plain(validation, "messageExpression")
                .and_then(|text| compile(&env, &text, &[Type::Text]).ok()),
            message: plain(validation, "message"),
            reason: plain(validation, "reason"),
        };
        let annotation = |annotation: &Json| {
            let results = [Type::Text, Type::Null];
            (text(annotation, "key").to_owned(), expression(annotation, "valueExpression", &results, &env))
        };
        let patches = env.clone().with_patches();
        let mutation = |mutation: &Json| match text(mutation, "patchType") {
            "JSONPatch" => (true, expression(&mutation["jsonPatch"], "expression", &[env::json_patch()], &patches)),
            _ => (false, expression(&mutation["applyConfiguration"], "expression", &[env::configuration()], &patches)),
        };
        Self {
            conditions: Conditions::of(items(spec, "matchConditions"), &scope),
            validations: items(spec, "validations").iter().map(validation).collect(),
            annotations: items(spec, "auditAnnotations").iter().map(annotation).collect(),
            mutations: items(spec, "mutations").iter().map(mutation).collect(),
            variables,
        }
    }

    pub fn mutations(&self) -> usize {
        self.mutations.len()
    }

    fn inputs<'a>(&'a self, subject: &Subject<'a>) -> Inputs<'a> {
        self.variables.iter().fold(subject.inputs(), |inputs, (name, program)| inputs.with_variable(name, program))
    }
}

fn items<'a>(holder: &'a Json, name: &str) -> &'a [Json] {
    holder[name].as_array().map_or(&[], Vec::as_slice)
}

fn text<'a>(holder: &'a Json, name: &str) -> &'a str {
    holder[name].as_str().unwrap_or_default()
}
