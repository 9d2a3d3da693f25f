//! Expressions that are ready to be evaluated.

pub(crate) mod cost;
mod inputs;
mod plan;
mod run;
mod weight;

use std::collections::BTreeSet;

use crate::{
    check::{Checked, Env, check},
    issue::Issues,
    types::Type,
    value::{Error, Value},
};
pub use inputs::Inputs;

/// An expression that is ready to be evaluated.
#[derive(Debug)]
pub struct Program {
    root: plan::Node,
    ty: Type,
    /// The variables that the expression names.
    names: BTreeSet<String>,
}

impl Program {
    /// Reads an expression and checks its types.
    ///
    /// # Errors
    /// All faults of the expression.
    pub fn compile(env: &Env, source: &str) -> Result<Self, Issues> {
        check(env, source).map(|checked| Self::of(&checked))
    }

    pub(crate) fn of(checked: &Checked) -> Self {
        let (root, names) = plan::plan(checked);
        Self { root, ty: checked.ty(&checked.tree.root).clone(), names }
    }

    /// The type of the result.
    pub fn ty(&self) -> &Type {
        &self.ty
    }

    /// True if the expression names this variable.
    pub fn uses(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Evaluates the expression. What it costs is added to `inputs`.
    ///
    /// # Errors
    /// Why there is no value.
    pub fn run<'a>(&self, inputs: &Inputs<'a>) -> Result<Value<'a>, Error> {
        run::run(&self.root, inputs, 0)
    }
}
