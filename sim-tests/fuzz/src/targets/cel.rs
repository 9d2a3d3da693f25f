//! CEL: expressions are read, checked, estimated and evaluated.

use std::{
    fmt::{self, Write},
    sync::LazyLock,
};

use keelstone_cel::{DeviceSelector, Env, Inputs, Program, Type, Value, constants::CALL_COST_MAX};
use serde_json::json;

use crate::{Target, input};

pub const TARGET: Target = Target {
    name: "cel",
    parsers: &[("expression", expression), ("selector", selector)],
    bytes_max: 32 << 10,
    seed_file: include_str!("../../seeds/cel.txt"),
    computed_seeds,
};

/// Values share their parts, so the text of a cheap value can be of any length.
const SHOWN_BYTES_MAX: usize = 4 << 10;

static ENV: LazyLock<Env> = LazyLock::new(|| Env::default().with("self", Type::Dyn).with_bindings().with_patches());
static SELF: LazyLock<serde_json::Value> = LazyLock::new(|| json!({"a": [1, 2, {"b": "x"}], "c": null, "d": 1.5}));

/// A text that refuses to grow past [`SHOWN_BYTES_MAX`].
struct Shown(String);

impl Write for Shown {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.push_str(text);
        (self.0.len() <= SHOWN_BYTES_MAX).then_some(()).ok_or(fmt::Error)
    }
}

fn shown(value: &Value<'_>) -> Option<String> {
    let mut text = Shown(String::new());
    write!(text, "{value}").ok().map(|()| text.0)
}

/// A refusal says why. A value costs no more than the bound, and its text is an expression for the same value.
fn expression(bytes: &[u8]) -> Option<()> {
    let program = match Program::compile(&ENV, input::text(bytes)?) {
        Ok(program) => program,
        Err(issues) => {
            assert!(issues.to_string().starts_with("ERROR: "), "a refusal without a reason");
            return None;
        }
    };
    let inputs = Inputs::default().with("self", Value::of(&SELF, None));
    let Ok(value) = program.run(&inputs) else { return Some(()) };
    assert!(inputs.spent() <= CALL_COST_MAX, "a value at a cost of {}", inputs.spent());
    // The answers of policies become JSON.
    let _ = value.to_json();
    let Some(text) = shown(&value) else { return Some(()) };
    // Some values have no literal, such as a list of several types.
    if let Ok(again) = Program::compile(&ENV, &text) {
        let again = again.run(&Inputs::default()).map(|value| shown(&value));
        assert_eq!(again.ok().flatten(), Some(text), "a value's text means another value");
    }
    Some(())
}

/// The selectors of devices, which tenants write, are also estimated: the estimate does not depend on parentheses.
fn selector(bytes: &[u8]) -> Option<()> {
    let text = input::text(bytes)?;
    let selector = DeviceSelector::compile(text).ok()?;
    if let Ok(enclosed) = DeviceSelector::compile(&format!("({text}\n)")) {
        assert_eq!(enclosed.cost_max(), selector.cost_max(), "parentheses change the estimate");
    }
    Some(())
}

/// The expressions with a value among those that the crate's own tests compare with the reference implementation.
fn computed_seeds() -> Vec<Vec<u8>> {
    let lines: Vec<&str> = include_str!("../../../../apiserver/cel/tests/expressions.txt").lines().collect();
    let has_value = |pair: &&[&str]| pair[1].trim_start().starts_with("= ") && Program::compile(&ENV, pair[0]).is_ok();
    lines.windows(2).filter(has_value).map(|pair| input::seed("expression", &pair[..1])).collect()
}
