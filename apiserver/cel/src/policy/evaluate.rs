//! Validations and annotations of a request.

use super::{Expression, Policy, Subject, Validation};
use crate::{
    constants::{MESSAGE_BYTES_MAX, OBJECT_COST_MAX},
    program::Inputs,
    value::Value,
};

/// The result of one validation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValidationResult {
    Fine,
    Refused {
        message: String,
        reason: Option<String>,
    },
    /// The expression could not be evaluated: the policy's `failurePolicy` decides.
    Failed(String),
}

/// An annotation for the audit event: its key, and its value if it has one.
pub type Annotation = (String, Result<Option<String>, String>);

/// Evaluates an expression.
///
/// # Errors
/// The outer one if all that was evaluated by now costs too much; the inner one is that of this expression.
pub(super) fn evaluate<'a>(
    expression: &Expression,
    inputs: &Inputs<'a>,
    budget: u64,
) -> Result<Result<Value<'a>, String>, String> {
    let program = match &expression.program {
        Ok(program) => program,
        Err(error) => return Ok(Err(format!("compilation error: {error}"))),
    };
    let result = program.run(inputs);
    if inputs.spent() > budget {
        return Err(
            "validation failed due to running out of cost budget, no further validation rules will be run".into()
        );
    }
    Ok(result.map_err(|error| format!("expression '{}' resulted in error: {error}", expression.text)))
}

/// Several errors as one.
pub(super) fn aggregate(mut errors: Vec<String>) -> String {
    errors.dedup();
    match errors.as_slice() {
        [one] => one.clone(),
        all => format!("[{}]", all.join(", ")),
    }
}

impl Policy {
    /// True if the policy's conditions hold.
    ///
    /// # Errors
    /// The errors of the evaluation.
    pub fn applies(&self, subject: &Subject) -> Result<bool, String> {
        self.conditions.hold(subject)
    }

    /// The result of each validation for the request.
    ///
    /// # Errors
    /// If all of them cost too much.
    pub fn judge(&self, subject: &Subject) -> Result<Vec<ValidationResult>, String> {
        let inputs = self.inputs(subject);
        self.validations.iter().map(|validation| validation.judge(&inputs)).collect()
    }

    /// The audit annotations that the policy makes for the request.
    ///
    /// # Errors
    /// If the annotations together cost too much.
    pub fn annotate(&self, subject: &Subject) -> Result<Vec<Annotation>, String> {
        let inputs = self.inputs(subject);
        let value = |(key, expression): &(String, Expression)| {
            let value = evaluate(expression, &inputs, OBJECT_COST_MAX)?.and_then(|value| match value {
                Value::Text(text) => Ok(Some(text.trim().to_owned()).filter(|text| !text.is_empty())),
                Value::Null => Ok(None),
                other => Err(format!(
                    "valueExpression '{}' resulted in unsupported return type: {}. Return type must be either string or null.",
                    expression.text,
                    other.type_name()
                )),
            });
            Ok((key.clone(), value))
        };
        self.annotations.iter().map(value).collect()
    }
}

impl Validation {
    fn judge(&self, inputs: &Inputs) -> Result<ValidationResult, String> {
        Ok(match evaluate(&self.expression, inputs, OBJECT_COST_MAX)? {
            Ok(Value::Bool(true)) => ValidationResult::Fine,
            Ok(_) => ValidationResult::Refused { message: self.message(inputs), reason: self.reason.clone() },
            Err(error) => ValidationResult::Failed(error),
        })
    }

    fn message(&self, inputs: &Inputs) -> String {
        let made = self.message_program.as_ref().and_then(|program| {
            let value = program.run(inputs).ok()?;
            let text = value.as_text()?.trim();
            (!text.is_empty() && text.len() <= MESSAGE_BYTES_MAX && !text.contains('\n')).then(|| text.to_owned())
        });
        let message = made.or_else(|| self.message.clone());
        message.unwrap_or_else(|| format!("failed expression: {}", self.expression.text))
    }
}
