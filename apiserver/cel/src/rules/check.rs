//! Applies rules to an object.

use serde_json::Value as Json;

use super::{Rule, RuleResults, RuleTree, path::below};
use crate::{
    constants::{MESSAGE_BYTES_MAX, OBJECT_COST_MAX},
    program::Inputs,
    schema::{ListStyle, Schema, Shape},
    value::{Error, Value},
};
use keelstone_machinery::{
    field::{Causes, Path, quoted},
    keyed_items::KeyedItems,
    status::Cause,
};

const OUT_OF_BUDGET: &str = "failed due to running out of cost budget, no further validation rules will be run";

/// A value with its counterpart before the update.
#[derive(Clone, Copy)]
struct Pair<'a> {
    new: &'a Json,
    old: &'a Json,
    schema: Option<&'a Schema>,
}

/// The value that an update may have left unchanged: the value itself or, if that has no old counterpart, the value
/// that contains it.
#[derive(Clone, Copy, Default)]
struct Origin<'a> {
    own: Option<Pair<'a>>,
    parent: Option<Pair<'a>>,
}

/// No rule is evaluated any more.
struct Stop;

struct State {
    budget: u64,
    found: RuleResults,
}

pub(super) fn check(root: &RuleTree, schema: Option<&Schema>, new: &Json, old: Option<&Json>) -> RuleResults {
    let mut state = State { budget: OBJECT_COST_MAX, found: RuleResults::default() };
    let origin = Origin { own: old.map(|old| Pair { new, old, schema }), parent: None };
    // Stopped or not, all causes are there.
    let _ = state.walk(root, schema, &Path::root(), new, old, origin);
    state.found
}

impl Pair<'_> {
    /// Stricter than `==` in a rule: only a list with keys may be reordered, and a field without a schema counts as changed.
    fn is_unchanged(&self) -> bool {
        let is_kept = |new, old: Option<_>, schema| old.is_some_and(|old| Self { new, old, schema }.is_unchanged());
        let Some(schema) = self.schema else { return false };
        match (self.new, self.old, &schema.shape) {
            (Json::Object(new), Json::Object(old), _) => {
                new.len() == old.len() && new.iter().all(|(name, new)| is_kept(new, old.get(name), schema.field(name)))
            }
            (Json::Array(new), Json::Array(old), Shape::List { style: ListStyle::Map(keys), .. }) => {
                let before = KeyedItems::new(keys, Some(self.old));
                new.len() == old.len() && new.iter().all(|new| is_kept(new, before.find(new), schema.items()))
            }
            (new, old, _) => new == old,
        }
    }
}

impl<'a> Origin<'a> {
    fn is_unchanged(&self) -> bool {
        self.own.or(self.parent).is_some_and(|pair| pair.is_unchanged())
    }

    /// The origin of a part of this value.
    fn part(self, pair: Option<Pair<'a>>) -> Self {
        match self.own {
            Some(_) => Self { own: pair, parent: self.own },
            None => self,
        }
    }
}

impl State {
    fn walk<'a>(
        &mut self,
        tree: &'a RuleTree,
        schema: Option<&'a Schema>,
        at: &Path,
        new: &'a Json,
        old: Option<&'a Json>,
        origin: Origin<'a>,
    ) -> Result<(), Stop> {
        if new.is_null() {
            return Ok(());
        }
        let old = old.filter(|old| !old.is_null());
        if !tree.rules.is_empty() {
            self.rules(tree, schema, at, new, old, origin)?;
        }
        for part in &tree.all_of {
            self.walk(part, schema, at, new, old, Origin { own: None, parent: origin.parent })?;
        }
        if let (Some(items), Json::Array(list)) = (&tree.items, new) {
            let item_schema = schema.and_then(Schema::items);
            let before = KeyedItems::new(schema.map_or(&[], Schema::keys), old);
            for (index, item) in list.iter().enumerate() {
                let old = before.find(item);
                let pair = old.map(|old| Pair { new: item, old, schema: item_schema });
                self.walk(items, item_schema, &at.index(index), item, old, origin.part(pair))?;
            }
        }
        for (name, value) in new.as_object().into_iter().flatten() {
            let schema = schema.and_then(|schema| schema.field(name));
            let old = old.and_then(|old| old.get(name));
            let pair = old.map(|old| Pair { new: value, old, schema });
            // The root's `apiVersion` and `kind` are not the user's own data, so leaving them unchanged excuses no
            // failed rule.
            let is_type = origin.parent.is_none() && (name == "apiVersion" || name == "kind");
            let origin = if is_type { Origin::default() } else { origin.part(pair) };
            if let Some(values) = &tree.values {
                self.walk(values, schema, &at.key(name), value, old, origin)?;
            }
            if let Some(field) = tree.fields.get(name) {
                self.walk(field, schema, &at.child(name), value, old, origin)?;
            }
        }
        Ok(())
    }

    fn spend(&mut self, cost: u64) -> Result<(), Stop> {
        self.budget = self.budget.checked_sub(cost).ok_or(Stop)?;
        Ok(())
    }

    fn rules<'a>(
        &mut self,
        tree: &'a RuleTree,
        schema: Option<&'a Schema>,
        at: &Path,
        new: &'a Json,
        old: Option<&'a Json>,
        origin: Origin,
    ) -> Result<(), Stop> {
        let shown = tree.type_name.as_str();
        for rule in &tree.rules {
            let program = match &rule.program {
                Ok(program) => program,
                Err(error) => {
                    self.found.causes.invalid(at, shown, &format!("rule compile error: {error}"));
                    continue;
                }
            };
            if rule.is_transition && old.is_none() && !rule.is_old_optional {
                continue;
            }
            // A stored value can have another type, from another version or an earlier schema.
            let mut used = [new].into_iter().chain(old.filter(|_| rule.is_transition));
            let is_mistyped = used.any(|value| schema.is_some_and(|schema| !schema.is_type_of(value)));
            let mut inputs = Inputs::default().with("self", Value::of(new, schema));
            let old = old.map(|old| Value::of(old, schema));
            match old {
                _ if rule.is_old_optional => inputs = inputs.with("oldSelf", Value::Optional(old.map(Into::into))),
                Some(old) => inputs = inputs.with("oldSelf", old),
                None => {}
            }
            let result = if is_mistyped {
                Err(Error::new(format!("invalid data, expected {shown}")))
            } else {
                program.run(&inputs)
            };
            let cost = inputs.spent();
            if result != Err(Error::Cost) && self.spend(cost).is_err() {
                self.found.causes.invalid(at, shown, &format!("validation {OUT_OF_BUDGET}"));
                return Err(Stop);
            }
            match result {
                Ok(Value::Bool(true)) => {}
                Ok(_) => self.failed(rule, tree, at, new, &inputs, origin)?,
                Err(error) => {
                    let name = &rule.name;
                    let why = match &error {
                        Error::Cost => {
                            format!(
                                "'{error}': no further validation rules will be run due to call cost exceeds limit for rule: {name}"
                            )
                        }
                        error if *error == Error::no_overload() => {
                            let rest = "call arguments did not match a supported operator, function or macro signature for rule";
                            format!("'{error}': {rest}: {name}")
                        }
                        error => format!("{error} evaluating rule: {name}"),
                    };
                    self.found.causes.invalid(at, shown, &why);
                    if error == Error::Cost {
                        return Err(Stop);
                    }
                }
            }
        }
        Ok(())
    }

    fn failed(
        &mut self,
        rule: &Rule,
        tree: &RuleTree,
        at: &Path,
        new: &Json,
        inputs: &Inputs,
        origin: Origin,
    ) -> Result<(), Stop> {
        let at = below(at, &rule.field);
        let mut causes = Causes::new();
        let message = self.message(rule, inputs);
        let stops = message.is_err();
        match message {
            Ok(detail) => add(&mut causes, rule, tree, &at, new, &detail),
            Err(why) => causes.invalid(&at, tree.type_name.as_str(), &why),
        }
        if !rule.is_transition && origin.is_unchanged() {
            self.found.warnings.extend(causes.into_vec().iter().map(shown));
        } else {
            self.found.causes.extend(causes);
        }
        if stops {
            return Err(Stop);
        }
        Ok(())
    }

    /// The message of a rule that has failed, or why no more rules are evaluated.
    fn message(&mut self, rule: &Rule, inputs: &Inputs) -> Result<String, String> {
        let plain = || if rule.has_message { rule.name.clone() } else { format!("failed rule: {}", rule.name) };
        let Some(program) = &rule.message_program else { return Ok(plain()) };
        let before = inputs.spent();
        let result = program.run(inputs);
        if result == Err(Error::Cost) {
            let name = quoted(&rule.name);
            return Err(format!(
                "no further validation rules will be run due to call cost exceeds limit for messageExpression: {name}"
            ));
        }
        self.spend(inputs.spent() - before).map_err(|Stop| format!("messageExpression evaluation {OUT_OF_BUDGET}"))?;
        let made = result.ok().and_then(|value| value.as_text().map(|text| text.trim().to_owned()));
        let fits = |text: &String| !text.is_empty() && text.len() <= MESSAGE_BYTES_MAX && !text.contains('\n');
        Ok(made.filter(fits).unwrap_or_else(plain))
    }
}

fn add(causes: &mut Causes, rule: &Rule, tree: &RuleTree, at: &Path, new: &Json, detail: &str) {
    // Whole objects and lists are not repeated.
    let is_plain = !["object", "array"].contains(&tree.type_name.as_str());
    match rule.reason.as_deref() {
        Some("FieldValueForbidden") => causes.forbidden(at, detail),
        Some("FieldValueRequired") => causes.required(at, detail),
        Some("FieldValueDuplicate") => causes.duplicate(at, if is_plain { new.clone() } else { Json::Null }),
        _ if is_plain => causes.invalid(at, new.clone(), detail),
        _ => causes.push(Cause {
            reason: "FieldValueInvalid".into(),
            message: format!("Invalid value: {detail}"),
            field: at.as_str().to_owned(),
        }),
    }
}

fn shown(cause: &Cause) -> String {
    format!("{}: {}", cause.field, cause.message)
}
