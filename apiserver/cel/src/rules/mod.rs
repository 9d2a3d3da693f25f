//! `x-kubernetes-validations`: the rules that the schema of a custom resource has for its objects.

mod check;
mod compile;
mod path;
mod validate;

use std::collections::BTreeMap;

use serde_json::Value as Json;

use crate::{program::Program, schema::Schema};
use compile::compile;
use keelstone_machinery::field::{Causes, Path};
use path::Step;

/// All rules of one schema, compiled.
#[derive(Debug)]
pub struct Rules {
    schema: Option<Schema>,
    root: Option<RuleTree>,
}

/// The errors and warnings that the rules find in an object.
#[derive(Debug, Default)]
pub struct RuleResults {
    pub causes: Causes,
    /// The warnings of rules that fail for values that an update leaves unchanged: the update goes through.
    pub warnings: Vec<String>,
}

/// A place in the schema with rules, or with such places below it.
#[derive(Debug, Default)]
struct RuleTree {
    /// The type in the schema's words, which some errors show as the value.
    type_name: String,
    rules: Vec<Rule>,
    all_of: Vec<RuleTree>,
    items: Option<Box<RuleTree>>,
    fields: BTreeMap<String, RuleTree>,
    values: Option<Box<RuleTree>>,
}

#[derive(Debug)]
struct Rule {
    /// The compiled rule, or why it cannot be evaluated.
    program: Result<Program, String>,
    /// Compares with the value before the update.
    is_transition: bool,
    /// The old value may be missing.
    is_old_optional: bool,
    message_program: Option<Program>,
    /// The name of the rule in errors: its message or its text.
    name: String,
    has_message: bool,
    reason: Option<String>,
    /// Below the place of the rule.
    field: Vec<Step>,
}

impl Rules {
    /// Compiles the rules of an `openAPIV3Schema`. A rule with an error refuses each object, so nothing is hidden here.
    pub fn compile(schema: &Json) -> Self {
        let root = Schema::read(schema, true);
        let tree = RuleTree::read(schema, schema, root.as_ref());
        Self { schema: root, root: tree }
    }

    pub fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// Applies the rules to an object, which is valid but for them. `old` is the object before an update.
    pub fn check(&self, new: &Json, old: Option<&Json>) -> RuleResults {
        match &self.root {
            Some(root) => check::check(root, self.schema.as_ref(), new, old),
            None => RuleResults::default(),
        }
    }

    /// Adds the faults of the rules of a schema that is being written. `at` is the path of the schema, which is valid
    /// but for its rules.
    pub fn validate(schema: &Json, at: &Path, causes: &mut Causes) {
        validate::validate(schema, at, causes);
    }

    /// The errors of one schema's own rules that show without compiling them, so the schema may be invalid.
    pub fn validate_texts(schema: &Json, at: &Path, causes: &mut Causes) {
        validate::texts(schema, at, causes);
    }
}

impl RuleTree {
    /// `validations` has the rules, `node` the schema that they are about: for what stands below `allOf`, the two differ.
    fn read(validations: &Json, node: &Json, schema: Option<&Schema>) -> Option<Self> {
        let rules = validations["x-kubernetes-validations"].as_array().into_iter().flatten();
        let mut tree = Self {
            type_name: node["type"].as_str().unwrap_or_default().to_owned(),
            rules: rules.filter_map(|rule| Rule::read(rule, node, schema)).collect(),
            ..Self::default()
        };
        let all_of = validations["allOf"].as_array().into_iter().flatten();
        tree.all_of = all_of.filter_map(|part| Self::read(part, node, schema)).collect();
        let below = |name: &str, schema: Option<&Schema>| {
            let (validations, node) = (&validations[name], &node[name]);
            (validations.is_object() && node.is_object())
                .then(|| Self::read(validations, node, schema))
                .flatten()
                .map(Box::new)
        };
        tree.items = below("items", schema.and_then(Schema::items));
        tree.values = below("additionalProperties", schema.and_then(|schema| schema.field("")));
        for (name, validations) in validations["properties"].as_object().into_iter().flatten() {
            let node = &node["properties"][name];
            if let Some(field) = schema.and_then(|schema| schema.field(name)).filter(|_| node.is_object()) {
                tree.fields.extend(Self::read(validations, node, Some(field)).map(|subtree| (name.clone(), subtree)));
            }
        }
        let is_empty = tree.rules.is_empty() && tree.all_of.is_empty() && tree.fields.is_empty();
        (!is_empty || tree.items.is_some() || tree.values.is_some()).then_some(tree)
    }
}

impl Rule {
    fn read(rule: &Json, node: &Json, schema: Option<&Schema>) -> Option<Self> {
        let text = |name: &str| rule[name].as_str().map(str::trim).filter(|text| !text.is_empty());
        text("rule")?;
        let compiled = compile(rule, schema);
        Some(Self {
            program: compiled.program,
            is_transition: compiled.is_transition,
            is_old_optional: rule["optionalOldSelf"] == true,
            message_program: compiled.message.and_then(Result::ok),
            name: text("message").or(text("rule")).unwrap_or_default().to_owned(),
            has_message: text("message").is_some(),
            reason: text("reason").map(str::to_owned),
            field: text("fieldPath").and_then(|path| path::read(path, node).ok()).unwrap_or_default(),
        })
    }
}
