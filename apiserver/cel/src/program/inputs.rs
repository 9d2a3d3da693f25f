use std::cell::{Cell, OnceCell};

use super::{Program, run};
use crate::{
    constants::VALUE_DEPTH_MAX,
    value::{Error, Outcome, Value},
};

/// The values of an expression's variables.
#[derive(Default)]
pub struct Inputs<'a> {
    values: Vec<(&'a str, Value<'a>)>,
    lazy: Vec<Lazy<'a>>,
    spent: Cell<u64>,
}

/// A variable that is itself an expression, evaluated when it is first needed.
struct Lazy<'a> {
    name: &'a str,
    program: &'a Result<Program, String>,
    value: OnceCell<Outcome<'a>>,
}

impl<'a> Inputs<'a> {
    #[must_use]
    pub fn with(mut self, name: &'a str, value: Value<'a>) -> Self {
        self.values.push((name, value));
        self
    }

    /// Adds `variables.name`. Its expression may use the variables that were added before.
    #[must_use]
    pub fn with_variable(mut self, name: &'a str, program: &'a Result<Program, String>) -> Self {
        self.lazy.push(Lazy { name, program, value: OnceCell::new() });
        self
    }

    /// The cost of all evaluations with these values.
    pub fn spent(&self) -> u64 {
        self.spent.get()
    }

    pub(super) fn spend(&self, cost: u64) {
        self.spent.set(self.spent.get().saturating_add(cost));
    }

    pub(super) fn get(&self, name: &str) -> Outcome<'a> {
        let found = self.values.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| value.clone()).ok_or_else(|| Error::new(format!("no such attribute(s): {name}")))
    }

    pub(super) fn variable(&self, name: &str, depth: u32) -> Outcome<'a> {
        let Some(lazy) = self.lazy.iter().find(|lazy| lazy.name == name) else {
            return Err(Error::new(format!("no such key: {name}")));
        };
        let evaluate = || {
            let fails =
                |how: &str, why: String| Error::new(format!("composited variable {name:?} fails to {how}: {why}"));
            let program = lazy.program.as_ref().map_err(|error| fails("compile", error.clone()))?;
            let value = run::run(&program.root, self, depth).map_err(|error| match error {
                Error::Cost => Error::Cost,
                Error::Evaluation(why) => fails("evaluate", why.into_owned()),
            })?;
            // Each variable may wrap the one before: what works on values goes as deep as they are.
            if value.is_deeper(VALUE_DEPTH_MAX) {
                return Err(fails("evaluate", "the value is nested too deep".into()));
            }
            Ok(value)
        };
        lazy.value.get_or_init(evaluate).clone()
    }
}
