use serde_json::Value as Json;

use super::{
    Expression, Subject,
    env::{Scope, compile},
    evaluate::{aggregate, evaluate},
    text,
};
use crate::{constants::CONDITIONS_COST_MAX, library::authorizer::Authorizer, types::Type, value::Value};
use keelstone_machinery::field::{Causes, Path};

/// The `matchConditions` of a webhook or a policy: all of them have to hold for a request.
#[derive(Debug)]
pub struct Conditions(Vec<Expression>);

impl Conditions {
    /// Checks the expression of one condition that is being written. Only policies with a parameter kind may name `params`.
    pub fn validate(expression: &str, has_params: bool, at: &Path, causes: &mut Causes) {
        let scope = Scope { object: Type::Dyn, params: has_params.then_some(Type::Dyn) };
        if let Err(error) = compile(&scope.env(&Default::default()), expression.trim(), &[Type::Bool]) {
            causes.invalid(at, expression.trim(), &error);
        }
    }

    /// Compiles the conditions of a webhook. One with an error gives that error whenever it is evaluated.
    pub fn compile(conditions: &[Json]) -> Self {
        Self::of(conditions, &Scope { object: Type::Dyn, params: None })
    }

    pub(super) fn of(conditions: &[Json], scope: &Scope) -> Self {
        let env = scope.env(&Default::default());
        let condition = |condition: &Json| {
            let text = text(condition, "expression").trim().to_owned();
            Expression { program: compile(&env, &text, &[Type::Bool]), text }
        };
        Self(conditions.iter().map(condition).collect())
    }

    /// True if all conditions hold for a request. `request` is an AdmissionRequest without objects; absent objects are
    /// null.
    ///
    /// # Errors
    /// The errors of the evaluation, unless another condition does not hold.
    pub fn matches(
        &self,
        object: &Json,
        old_object: &Json,
        request: &Json,
        authorizer: &dyn Authorizer,
    ) -> Result<bool, String> {
        let (params, namespace) = (&Json::Null, &Json::Null);
        self.hold(&Subject { object, old_object, request, params, namespace, authorizer })
    }

    pub(super) fn hold(&self, subject: &Subject) -> Result<bool, String> {
        if self.0.is_empty() {
            return Ok(true);
        }
        let inputs = subject.inputs();
        let mut errors = Vec::new();
        for condition in &self.0 {
            match evaluate(condition, &inputs, CONDITIONS_COST_MAX)? {
                Ok(Value::Bool(false)) => return Ok(false),
                Ok(_) => {}
                Err(error) => errors.push(error),
            }
        }
        if errors.is_empty() { Ok(true) } else { Err(aggregate(errors)) }
    }
}
