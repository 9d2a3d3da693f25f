//! Faults of rules that are being written.

use serde_json::Value as Json;

use super::{compile::compile, path};
use crate::{
    constants::{RULE_ESTIMATE_MAX, SCHEMA_ESTIMATE_MAX},
    schema::Schema,
};
use keelstone_machinery::field::{Causes, Path};

const RULES: &str = "x-kubernetes-validations";
const REASONS: [&str; 4] = ["FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired"];
/// The rules that are named if all together cost too much.
const BLAMED_MAX: usize = 4;

pub(super) fn validate(schema: &Json, at: &Path, causes: &mut Causes) {
    let faults = causes.len();
    each(schema, at, &mut |schema, at| texts(schema, at, causes));
    // Type errors of rules that have such faults would not help anybody.
    if causes.len() > faults {
        return;
    }
    let mut types = Types { causes, costs: Vec::new() };
    types.walk(schema, Schema::read(schema, true).as_ref(), at, Some(1), None);
    types.total(at);
}

fn each(schema: &Json, at: &Path, visit: &mut dyn FnMut(&Json, &Path)) {
    visit(schema, at);
    for name in ["items", "additionalProperties"] {
        if schema[name].is_object() {
            each(&schema[name], &at.child(name), visit);
        }
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        each(field, &at.child("properties").key(name), visit);
    }
}

fn rules<'a>(schema: &'a Json, at: &Path) -> impl Iterator<Item = (&'a Json, Path)> + use<'a> {
    let at = at.child(RULES);
    schema[RULES].as_array().into_iter().flatten().enumerate().map(move |(index, rule)| (rule, at.index(index)))
}

pub(super) fn texts(schema: &Json, at: &Path, causes: &mut Causes) {
    let has_break = |text: &str| text.trim().contains(['\n', '\r']);
    for (rule, at) in rules(schema, at) {
        let text = |name: &str| rule[name].as_str().unwrap_or_default();
        let is_blank = |name: &str| !text(name).is_empty() && text(name).trim().is_empty();
        let message = at.child("message");
        if text("rule").trim().is_empty() {
            causes.required(&at.child("rule"), "rule is not specified");
        } else if is_blank("message") {
            causes.invalid(&message, text("message"), "must be non-empty if specified");
        } else if has_break(text("message")) {
            causes.invalid(&message, text("message"), "must not contain line breaks");
        } else if has_break(text("rule")) && text("message").is_empty() {
            causes.required(&message, "message must be specified if rule contains line breaks");
        }
        if is_blank("messageExpression") {
            causes.required(&at.child("messageExpression"), "messageExpression must be non-empty if specified");
        }
        if let Some(reason) = rule["reason"].as_str().filter(|reason| !REASONS.contains(reason)) {
            causes.not_supported(&at.child("reason"), reason, &REASONS);
        }
        let (field, at_field) = (text("fieldPath"), at.child("fieldPath"));
        if is_blank("fieldPath") {
            causes.invalid(&at_field, field, "must be non-empty if specified");
        }
        if field.contains(['\n', '\r']) {
            causes.invalid(&at_field, field, "must not contain line breaks");
        }
        if !field.is_empty() && path::read(field, schema).is_err() {
            causes.invalid(&at_field, field, "must be a valid path");
        }
    }
}

struct Types<'c> {
    causes: &'c mut Causes,
    /// Of all expressions, with their paths.
    costs: Vec<(u64, Path)>,
}

impl Types<'_> {
    /// `count`: how many values there may be of this place, if the schema has a bound. `loose`: the list above, of which nobody
    /// knows what its items were before an update.
    fn walk(&mut self, node: &Json, schema: Option<&Schema>, at: &Path, count: Option<u64>, loose: Option<&Path>) {
        for (rule, at) in rules(node, at) {
            self.rule(rule, schema, &at, count, loose);
        }
        let bound = |name: &str| node[name].as_i64().map(|bound| u64::try_from(bound).unwrap_or(0));
        let below = |bound: Option<u64>| Some(count?.saturating_mul(bound?));
        if node["items"].is_object() {
            let keeps_items = node["x-kubernetes-list-type"] == "map";
            let loose = if keeps_items { loose } else { loose.or(Some(at)) };
            let schema = schema.and_then(Schema::items);
            self.walk(&node["items"], schema, &at.child("items"), below(bound("maxItems")), loose);
        }
        if node["additionalProperties"].is_object() {
            let (schema, at) = (schema.and_then(|schema| schema.field("")), at.child("additionalProperties"));
            self.walk(&node["additionalProperties"], schema, &at, below(bound("maxProperties")), loose);
        }
        for (name, field) in node["properties"].as_object().into_iter().flatten() {
            let schema = schema.and_then(|schema| schema.field(name));
            self.walk(field, schema, &at.child("properties").key(name), count, loose);
        }
    }

    fn rule(&mut self, rule: &Json, schema: Option<&Schema>, at: &Path, count: Option<u64>, loose: Option<&Path>) {
        let compiled = compile(rule, schema);
        let count = count.or(schema.map(Schema::occurrences_max)).unwrap_or(1);
        let expressions = [
            ("rule", "estimated rule cost", compiled.cost_max.saturating_mul(count)),
            ("messageExpression", "estimated messageExpression cost", compiled.message_cost_max),
        ];
        for (field, name, cost) in expressions {
            if cost > RULE_ESTIMATE_MAX {
                self.causes.forbidden(&at.child(field), &too_expensive(name, cost, RULE_ESTIMATE_MAX));
            }
            self.costs.push((cost, at.child(field)));
        }
        if let Err(error) = &compiled.program {
            self.causes.invalid(&at.child("rule"), rule.clone(), error);
        }
        if let Some(Err(error)) = &compiled.message {
            self.causes.invalid(&at.child("messageExpression"), rule.clone(), error);
        }
        if compiled.is_transition {
            if let Some(list) = loose {
                let why = format!(
                    "oldSelf cannot be used on the uncorrelatable portion of the schema within {}",
                    list.as_str()
                );
                self.causes.invalid(&at.child("rule"), rule["rule"].clone(), &why);
            }
        } else if !rule["optionalOldSelf"].is_null() && compiled.program.is_ok() {
            let why = "may not be set if oldSelf is not used in rule";
            self.causes.invalid(&at.child("optionalOldSelf"), rule["optionalOldSelf"].clone(), why);
        }
    }

    fn total(mut self, at: &Path) {
        let total = self.costs.iter().fold(0, |sum: u64, (cost, _)| sum.saturating_add(*cost));
        if total <= SCHEMA_ESTIMATE_MAX {
            return;
        }
        self.costs.sort_by_key(|(cost, _)| std::cmp::Reverse(*cost));
        let blamed = self.costs.iter().filter(|(cost, _)| *cost >= SCHEMA_ESTIMATE_MAX / 100);
        for (_, rule_at) in blamed.take(BLAMED_MAX) {
            let why = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema";
            self.causes.forbidden(rule_at, why);
        }
        let name = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema";
        self.causes.forbidden(at, &too_expensive(name, total, SCHEMA_ESTIMATE_MAX));
    }
}

fn too_expensive(name: &str, cost: u64, limit: u64) -> String {
    let factor = match cost as f64 / limit as f64 {
        factor if factor > 100.0 => "more than 100x".to_owned(),
        factor if factor < 1.5 => format!("{factor:.6}x"),
        factor => format!("{factor:.1}x"),
    };
    let advice = "try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared";
    format!("{name} exceeds budget by factor of {factor} ({advice})")
}
