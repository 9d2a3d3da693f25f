//! The work on values that their cost does not show.
//!
//! Costs are Kubernetes', and count a list's items but not what is within them. Forty times `[x, x]` costs little, and
//! makes a value of a trillion parts. So an evaluation weighs each value before it stores or reads it as a whole.

use std::sync::Arc;

use crate::{
    constants::{
        MADE_BYTES_PER_WEIGHT, NESTING_MAX, PASSED_BYTES_PER_WEIGHT, TEXT_BYTES_PER_WEIGHT, WEIGHT_MAX, WRITING_WEIGHT,
    },
    value::{Error, List, Map, Text, Value},
};

/// What is done with a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Use {
    /// It becomes a part of another value, which shares its texts and the parts of objects.
    Store,
    Compare,
    /// Each item is compared with each item of another list.
    ComparePairs,
    Write,
}

/// What a function does with all that is within its arguments; `None` if it reads no more than its cost says.
pub(super) fn use_of(function: &str) -> Option<Use> {
    Some(match function {
        "_+_" | "cel.@mapInsert" | "optional.of" | "optional.ofNonZeroValue" => Use::Store,
        "_==_" | "_!=_" | "@in" | "includes" | "indexOf" | "lastIndexOf" => Use::Compare,
        "flatten" | "isSorted" | "sum" | "min" | "max" => Use::Compare,
        "distinct" | "sets.contains" | "sets.intersects" | "sets.equivalent" => Use::ComparePairs,
        // The last three show an item in their errors.
        "format" | "join" | "optional.unwrap" | "unwrapOpt" => Use::Write,
        _ => return None,
    })
}

/// The weight of all that an evaluation has stored and read.
#[derive(Default)]
pub(super) struct Weight(u64);

impl Weight {
    fn spend(&mut self, weight: u64) -> Result<(), Error> {
        self.0 = self.0.saturating_add(weight);
        (self.0 <= WEIGHT_MAX).then_some(()).ok_or(Error::Cost)
    }

    /// `size()`, and every operator on values of the type `dyn`, cost 1 however long their texts are.
    pub fn add_texts(&mut self, args: &[Value]) -> Result<(), Error> {
        self.spend((args.iter().map(text_bytes).sum::<usize>() / PASSED_BYTES_PER_WEIGHT) as u64)
    }

    /// Weighs what a function has made. While its arguments live, a result that it only hands on is shared with them.
    pub fn add_result(&mut self, result: &Value) -> Result<(), Error> {
        let weight = match result {
            Value::Text(Text::Own(text)) if Arc::strong_count(text) == 1 => text.len() / MADE_BYTES_PER_WEIGHT,
            Value::Bytes(bytes) if Arc::strong_count(bytes) == 1 => bytes.len() / MADE_BYTES_PER_WEIGHT,
            Value::List(List::Own(list)) if Arc::strong_count(list) == 1 => list.len(),
            _ => 0,
        };
        self.spend(weight as u64)
    }

    pub fn add_arguments(&mut self, args: &[Value], usage: Use) -> Result<(), Error> {
        match (usage, args) {
            // The result of a comprehension grows in its place, and its items were weighed when they came.
            (Use::Store, [_, more @ ..]) if !more.is_empty() => more.iter().try_for_each(|arg| self.add(arg, usage)),
            (Use::ComparePairs, [list, ..]) => self.add_times(list, usage, args[args.len() - 1].size().max(1)),
            _ => args.iter().try_for_each(|arg| self.add(arg, usage)),
        }
    }

    pub fn add(&mut self, value: &Value, usage: Use) -> Result<(), Error> {
        self.add_times(value, usage, if usage == Use::Write { WRITING_WEIGHT } else { 1 })
    }

    /// Only values that the evaluation has made are weighed: an object holds each of its parts once.
    fn add_times(&mut self, value: &Value, usage: Use, times: u64) -> Result<(), Error> {
        match value {
            Value::List(List::Own(_)) | Value::Map(Map::Own(_)) | Value::Made(_) | Value::Optional(_) => {
                self.walk(value, usage, times, NESTING_MAX)
            }
            _ => Ok(()),
        }
    }

    fn walk(&mut self, value: &Value, usage: Use, times: u64, levels: u32) -> Result<(), Error> {
        let is_read = usage != Use::Store;
        let bytes = if is_read { text_bytes(value) } else { 0 };
        self.spend(times.saturating_mul(1 + (bytes / TEXT_BYTES_PER_WEIGHT) as u64))?;
        let mut within = |part: &Value| match levels.checked_sub(1) {
            Some(levels) => self.walk(part, usage, times, levels),
            None => Err(Error::new(format!("the value is nested more than {NESTING_MAX} levels deep"))),
        };
        match value {
            Value::List(List::Own(list)) => list.iter().try_for_each(within),
            Value::List(List::Json(list, _)) if is_read => {
                list.iter().try_for_each(|item| within(&Value::of(item, None)))
            }
            Value::Map(Map::Own(map) | Map::Domains(map)) => {
                map.iter().try_for_each(|(key, value)| within(&key.value()).and_then(|()| within(value)))
            }
            Value::Map(Map::Json(map, _)) if is_read => {
                map.values().try_for_each(|value| within(&Value::of(value, None)))
            }
            Value::Made(made) => made.fields.values().try_for_each(within),
            Value::Optional(Some(value)) => within(value),
            _ => Ok(()),
        }
    }
}

fn text_bytes(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        _ => 0,
    }
}
