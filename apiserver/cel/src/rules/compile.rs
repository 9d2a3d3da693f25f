//! From a rule's texts to programs, with what they may cost.

use serde_json::Value as Json;

use crate::{
    check::{Env, check},
    estimate::cost_max,
    program::Program,
    schema::Schema,
    types::Type,
};

pub(super) struct Compiled {
    pub program: Result<Program, String>,
    pub cost_max: u64,
    pub is_transition: bool,
    pub message: Option<Result<Program, String>>,
    pub message_cost_max: u64,
}

/// Compiles a rule for values of a schema. `None` stands for values of which expressions know nothing.
pub(super) fn compile(rule: &Json, schema: Option<&Schema>) -> Compiled {
    let text = |name: &str| rule[name].as_str().unwrap_or_default();
    let Some(schema) = schema else {
        let program = Err("failed to convert to declType for CEL validation rules".into());
        return Compiled { program, cost_max: 0, is_transition: false, message: None, message_cost_max: 0 };
    };
    let own = schema.ty("self");
    let old = if rule["optionalOldSelf"] == true { Type::optional(own.clone()) } else { own.clone() };
    let env = Env::default().with("self", own).with("oldSelf", old);
    let (program, cost_max) =
        one(&env, schema, text("rule"), &Type::Bool, ["", "cel expression must evaluate to a bool"]);
    let is_transition = program.as_ref().is_ok_and(|program| program.uses("oldSelf"));
    let mut message = None;
    let mut message_cost_max = 0;
    if program.is_ok() && !text("messageExpression").is_empty() {
        let words = ["messageExpression ", "messageExpression must evaluate to a string"];
        let (program, cost) = one(&env, schema, text("messageExpression"), &Type::Text, words);
        (message, message_cost_max) = (Some(program), cost);
    }
    Compiled { program, cost_max, is_transition, message, message_cost_max }
}

fn one(
    env: &Env,
    schema: &Schema,
    source: &str,
    ty: &Type,
    [name, other_type]: [&str; 2],
) -> (Result<Program, String>, u64) {
    let checked = match check(env, source) {
        Ok(checked) => checked,
        Err(issues) => return (Err(format!("{name}compilation failed: {issues}")), 0),
    };
    if checked.ty(&checked.tree.root) != ty {
        return (Err(other_type.to_owned()), 0);
    }
    (Ok(Program::of(&checked)), cost_max(&checked, schema))
}
