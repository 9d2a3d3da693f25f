use serde_json::Value as Json;

use super::*;
use crate::{
    check::{Env, check},
    program::{Inputs, Program},
};

/// `most, spent, result`, or the faults.
fn results(rule: &str, schema: &Schema, object: &Json) -> Vec<String> {
    let env = Env::default().with("self", schema.ty("self"));
    let checked = match check(&env, rule) {
        Ok(checked) => checked,
        Err(issues) => {
            let text = issues.to_string();
            let faults = text.lines().filter_map(|line| line.strip_prefix("ERROR: <input>:"));
            return faults.map(|fault| format!("? {fault}")).collect();
        }
    };
    let inputs = Inputs::default().with("self", Value::of(object, Some(schema)));
    let result = match Program::of(&checked).run(&inputs) {
        Ok(value) => value.to_string(),
        Err(error) => format!("! {error}"),
    };
    vec![format!("{}, {}, {result}", cost_max(&checked, schema), inputs.spent())]
}

#[test]
fn rules_cost_what_the_reference_says() {
    let json = |text: &str| serde_json::from_str::<Json>(text).unwrap();
    let schema = Schema::read(&json(include_str!("schema.json")), false).unwrap();
    let object = json(include_str!("object.json"));
    let mut rules: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in include_str!("tests.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match (line.strip_prefix("    "), rules.last_mut()) {
            (Some(result), Some((_, results))) => results.push(result),
            _ => rules.push((line, Vec::new())),
        }
    }
    assert!(rules.len() > 100);
    let mut wrong = Vec::new();
    for (rule, expected) in &rules {
        let found = results(rule, &schema, &object);
        if found != *expected {
            wrong.push(format!("{rule}\n  expected {}\n  found    {}", expected.join("; "), found.join("; ")));
        }
    }
    assert!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), rules.len(), wrong.join("\n"));
}
