//! Faults of a policy's expressions.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::{
    env::{self, Scope, compile, variable_type},
    items, text,
};
use crate::types::Type;
use keelstone_machinery::field::{Causes, Path};

/// Checks the expressions of a policy's `spec` that is being written, but for its conditions.
pub fn validate(spec: &Json, causes: &mut Causes) {
    each(&Scope::of(spec), spec, &mut |at, source, error| causes.invalid(&at, source, &error));
}

/// The faults of a policy's expressions, each with its path, if its objects and parameters are of these types.
pub fn type_faults(spec: &Json, object: Type, params: Option<Type>) -> Vec<(String, String)> {
    let mut out = Vec::new();
    let scope = Scope { object, params };
    each(&scope, spec, &mut |at, _, error| {
        let fault = error.strip_prefix("compilation failed: ").unwrap_or(&error).to_owned();
        out.push((at.as_str().to_owned(), fault));
    });
    out
}

fn each(scope: &Scope, spec: &Json, found: &mut dyn FnMut(Path, &str, String)) {
    let at = Path::new("spec");
    let mut types = BTreeMap::new();
    let mut check = |at: Path, holder: &Json, name: &str, env: &crate::Env, results: &[Type]| {
        let source = text(holder, name).trim();
        if source.is_empty() {
            return Type::Dyn;
        }
        match compile(env, source, results) {
            Ok(program) => program.ty().clone(),
            Err(error) => {
                found(at.child(name), source, error);
                Type::Dyn
            }
        }
    };
    for (index, variable) in items(spec, "variables").iter().enumerate() {
        let at = at.child("variables").index(index);
        let ty = check(at, variable, "expression", &scope.env(&types), &[]);
        types.insert(text(variable, "name").to_owned(), variable_type(&ty));
    }
    let env = scope.env(&types);
    for (index, validation) in items(spec, "validations").iter().enumerate() {
        let at = at.child("validations").index(index);
        check(at.clone(), validation, "expression", &env, &[Type::Bool]);
        check(at, validation, "messageExpression", &env, &[Type::Text]);
    }
    for (index, annotation) in items(spec, "auditAnnotations").iter().enumerate() {
        let at = at.child("auditAnnotations").index(index);
        check(at, annotation, "valueExpression", &env, &[Type::Text, Type::Null]);
    }
    let env = env.with_patches();
    for (index, mutation) in items(spec, "mutations").iter().enumerate() {
        let at = at.child("mutations").index(index);
        check(
            at.child("applyConfiguration"),
            &mutation["applyConfiguration"],
            "expression",
            &env,
            &[env::configuration()],
        );
        check(at.child("jsonPatch"), &mutation["jsonPatch"], "expression", &env, &[env::json_patch()]);
    }
}
