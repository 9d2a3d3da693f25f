//! The expressions that say which requests a webhook is asked about.

use std::collections::BTreeMap;

use keelstone_cel::{Env, Inputs, Program, Struct, Type, Value as CelValue};
use keelstone_machinery::field::{Causes, Path};
use serde_json::Value;

use crate::constants::MATCH_CONDITIONS_MAX;

/// Conditions on a request, all of which have to hold.
#[derive(Debug, Default)]
pub struct MatchConditions(Vec<(String, Program)>);

impl MatchConditions {
    /// Reads the conditions; what is wrong with them is added to `causes`.
    pub(crate) fn compile(expressions: &[&str], at: &Path, causes: &mut Causes) -> Self {
        if expressions.len() > MATCH_CONDITIONS_MAX {
            causes.too_many(at, expressions.len(), MATCH_CONDITIONS_MAX);
            return Self::default();
        }
        let env = Env::default().with("request", request_type());
        let mut compiled = Vec::new();
        for (index, text) in expressions.iter().enumerate() {
            let at = at.index(index).child("expression");
            if text.is_empty() {
                causes.required(&at, "");
            } else if expressions[..index].contains(text) {
                causes.duplicate(&at, *text);
            } else {
                match Program::compile(&env, text) {
                    Ok(program) if *program.ty() == Type::Bool => compiled.push(((*text).to_owned(), program)),
                    Ok(_) => causes.invalid(&at, *text, "must evaluate to bool"),
                    Err(issues) => causes.invalid(&at, *text, &format!("compilation failed: {issues}")),
                }
            }
        }
        Self(compiled)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// # Errors
    /// The errors of the expressions that fail, unless another expression is false.
    pub(super) fn hold(&self, request: &Value) -> Result<bool, String> {
        let mut errors = Vec::new();
        for (text, program) in &self.0 {
            let inputs = Inputs::default().with("request", CelValue::of(request, None));
            match program.run(&inputs) {
                Ok(CelValue::Bool(true)) => {}
                Ok(_) => return Ok(false),
                Err(error) => {
                    errors.push(format!("cel evaluation error: expression '{text}' resulted in error: {error}"))
                }
            }
        }
        if errors.is_empty() { Ok(true) } else { Err(errors.join(", ")) }
    }
}

/// The `spec` of a SubjectAccessReview.
fn request_type() -> Type {
    let texts = || Type::list(Type::Text);
    let text = |names: &[&'static str]| names.iter().map(|name| (*name, Type::Text)).collect::<Vec<_>>();
    let made = |name: &str, fields: Vec<(&str, Type)>| {
        let fields: BTreeMap<String, Type> = fields.into_iter().map(|(name, ty)| (name.to_owned(), ty)).collect();
        Type::Struct(Struct::new(format!("kubernetes.{name}"), fields))
    };
    let requirement = |name: &str| {
        let mut fields = text(&["key", "operator"]);
        fields.push(("values", texts()));
        made(name, fields)
    };
    let selector = |name: &str, requirement: Type| {
        made(name, vec![("rawSelector", Type::Text), ("requirements", Type::list(requirement))])
    };
    let mut resource = text(&["namespace", "verb", "group", "version", "resource", "subresource", "name"]);
    resource.push(("fieldSelector", selector("FieldSelectorAttributes", requirement("FieldSelectorRequirement"))));
    resource.push(("labelSelector", selector("LabelSelectorAttributes", requirement("LabelSelectorRequirement"))));
    let mut request = text(&["user", "uid"]);
    request.extend([
        ("groups", texts()),
        ("extra", Type::map(Type::Text, texts())),
        ("resourceAttributes", made("ResourceAttributes", resource)),
        ("nonResourceAttributes", made("NonResourceAttributes", text(&["path", "verb"]))),
    ]);
    made("SubjectAccessReviewSpec", request)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Attributes, User, authz::webhook::question::seen};

    fn holds(expressions: &[&str], asked: &Attributes) -> Result<bool, String> {
        let mut causes = Causes::new();
        let conditions = MatchConditions::compile(expressions, &Path::new("c"), &mut causes);
        assert!(causes.is_empty(), "{:?}", causes.list());
        conditions.hold(&seen(asked))
    }

    #[test]
    fn all_conditions_have_to_hold() {
        let pods = Attributes::resource(&User::new("ann", &["dev"]), "get", "", "pods", "x", "p");
        let path = Attributes { is_resource: false, path: "/metrics".into(), ..pods.clone() };
        let of_resources = "has(request.resourceAttributes)";
        let group = "'dev' in request.groups";
        assert_eq!((holds(&[of_resources, group], &pods), holds(&[of_resources], &path)), (Ok(true), Ok(false)));
        assert_eq!(holds(&["request.resourceAttributes.subresource == ''"], &pods), Ok(true));
        // An error counts only if all others hold.
        let of_namespace = "request.resourceAttributes.namespace == 'x'";
        assert!(holds(&[of_namespace, group], &path).unwrap_err().contains(of_namespace));
        assert_eq!(holds(&[of_namespace, "request.user == 'bob'"], &path), Ok(false));
    }
}
