//! Expressions with what the reference implementation says of them: `expressions.txt`.
//!
//! Each expression has its results below it: `=` a value, `!` an error of the evaluation, `?` a fault with its line and column.
//! `$` is the cost, where it is told. `↵` stands for a line break.

use keelstone_cel::{Env, Inputs, Program, Type, Value};
use serde_json::json;

fn results(expression: &str) -> Vec<String> {
    let object = json!({"a": {"b": 2}});
    let env = Env::default().with("self", Type::Dyn);
    match Program::compile(&env, expression) {
        Ok(program) => {
            let inputs = Inputs::default().with("self", Value::of(&object, None));
            let result = match program.run(&inputs) {
                Ok(value) => format!("= {value}"),
                Err(error) => format!("! {error}"),
            };
            vec![result.replace('\n', "↵"), format!("$ {}", inputs.spent())]
        }
        Err(issues) => {
            let text = issues.to_string();
            let faults = text.lines().filter_map(|line| line.strip_prefix("ERROR: <input>:"));
            faults.map(|fault| format!("? {fault}")).collect()
        }
    }
}

#[test]
fn expressions_mean_what_they_mean_to_the_reference() {
    let mut blocks: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in include_str!("../expressions.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match (line.strip_prefix("    "), blocks.last_mut()) {
            (Some(result), Some((_, results))) => results.push(result),
            _ => blocks.push((line, Vec::new())),
        }
    }
    assert!(blocks.len() > 300);
    let mut wrong = Vec::new();
    for (expression, expected) in &blocks {
        let found = results(&expression.replace('↵', "\n"));
        let is_cost = |line: &String| line.starts_with('$') && !expected.iter().any(|line| line.starts_with('$'));
        let found: Vec<String> = found.into_iter().filter(|line| !is_cost(line)).collect();
        if found != *expected {
            wrong.push(format!(
                "{expression}\n  expected {}\n  found    {}",
                expected.join("\n           "),
                found.join("\n           ")
            ));
        }
    }
    assert!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), blocks.len(), wrong.join("\n"));
}

/// The table "Syntax" in docs/reference/api.md.
#[test]
fn intended_differences_from_the_reference() {
    for (expression, start) in [
        (r"['(?x) a', 'a++', r'\u0061', '[[:x:]]|a', 'a{1,1001}'].all(pattern, 'a'.matches(pattern))", "= true"),
        ("int('x')", "! "),
        ("dyn([1]) in {'a': 1}", "= false"),
        ("double('1_0')", "! "),
        ("quantity('1.0').isInteger()", "= true"),
        ("9007199254740993 > 9007199254740992.0", "= true"),
    ] {
        let found = results(expression);
        assert!(found[0].starts_with(start), "{expression}: {found:?}");
    }
}
