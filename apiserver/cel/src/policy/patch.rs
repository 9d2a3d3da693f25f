//! The changes that a policy makes to an object.

use serde_json::{Value as Json, json};

use super::{Policy, Subject, evaluate::evaluate};
use crate::{
    constants::OBJECT_COST_MAX,
    value::{Made, Value},
};
use keelstone_machinery::field::quoted;

#[derive(Clone, Debug, PartialEq)]
pub enum Patch {
    /// Fields to set, as server-side apply has them.
    Configuration(Json),
    /// Operations of RFC 6902.
    Operations(Json),
}

impl Policy {
    /// The patch that one of the policy's mutations makes. Each mutation sees the object as the earlier ones left it.
    ///
    /// # Errors
    /// The errors of the evaluation, or a result of the wrong type.
    pub fn patch(&self, mutation: usize, subject: &Subject) -> Result<Patch, String> {
        let (is_operations, expression) = &self.mutations[mutation];
        if let Err(error) = &expression.program {
            return Err(error.clone());
        }
        let value = evaluate(expression, &self.inputs(subject), OBJECT_COST_MAX)??;
        match (&value, is_operations) {
            (Value::List(list), true) => {
                let operations: Result<Vec<Json>, String> = list.iter().map(|item| operation(&item)).collect();
                operations.map(|operations| Patch::Operations(Json::Array(operations)))
            }
            (_, true) => Err("type mismatch: JSONPatchType.expression should evaluate to array".into()),
            (Value::Made(made), false) => {
                check_names(&value, &made.name).map_err(|error| format!("type mismatch: {error}"))?;
                let configuration = value.to_json().map_err(|ty| format!("invalid return type: {ty}"))?;
                Ok(Patch::Configuration(configuration))
            }
            _ => Err(format!("unsupported return type from ApplyConfiguration expression: {}", value.type_name())),
        }
    }
}

fn operation(item: &Value) -> Result<Json, String> {
    let Value::Made(made) = item else {
        let found = item.type_name();
        return Err(format!(
            "type mismatch: JSONPatchType.expression should evaluate to array of JSONPatch, got {found}"
        ));
    };
    let text = |made: &Made, name: &str| made.fields.get(name).and_then(Value::as_text).unwrap_or_default().to_owned();
    let mut operation = json!({"op": text(made, "op"), "path": text(made, "path")});
    let from = text(made, "from");
    if !from.is_empty() {
        operation["from"] = from.into();
    }
    if let Some(value) = made.fields.get("value") {
        if let Value::Made(object) = value {
            check_names(value, &object.name).map_err(|error| format!("type mismatch: {error}"))?;
        }
        let json = value.to_json();
        operation["value"] = json.map_err(|ty| {
            format!("JSONPath valueExpression evaluated to a type that could not marshal to JSON: {ty}")
        })?;
    }
    Ok(operation)
}

/// Objects are named by the fields in which they stand: `Object.spec` in `spec`.
fn check_names(value: &Value, path: &str) -> Result<(), String> {
    match value {
        Value::Made(made) => {
            if *made.name != *path {
                let (found, path) = (quoted(&made.name), quoted(path));
                let rule = "which matches field name path from root Object type";
                return Err(format!("unexpected type name {found}, expected {path}, {rule}"));
            }
            made.fields.iter().try_for_each(|(name, value)| check_names(value, &format!("{path}.{name}")))
        }
        Value::List(list) => list.iter().try_for_each(|item| check_names(&item, path)),
        Value::Map(map) => {
            map.keys().iter().filter_map(|key| map.get(key)).try_for_each(|value| check_names(&value, path))
        }
        _ => Ok(()),
    }
}
