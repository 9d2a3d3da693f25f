//! The user's conditions in CEL. Each resource is a variable with the list of its objects.

use keelstone_cel::{Env, Inputs, Program, Type, Value};

use crate::recording::{Change, objects, plural};

pub struct Expression {
    pub text: String,
    program: Program,
    variables: Vec<String>,
}

impl Expression {
    pub fn compile(text: &str, plurals: &[String]) -> Result<Self, String> {
        let env = plurals.iter().fold(Env::default(), |env, plural| env.with(plural, Type::Dyn));
        let one_line = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        let program = Program::compile(&env, text)
            .map_err(|issues| issues.to_string().lines().next().map(one_line).unwrap_or_default())?;
        let variables = plurals.iter().filter(|plural| program.uses(plural)).cloned().collect();
        Ok(Self { text: one_line(text), program, variables })
    }

    /// # Errors
    /// Why the condition does not hold after these changes.
    pub fn check(&self, changes: &[Change]) -> Result<(), String> {
        let (objects, mut inputs) = (objects(changes), Inputs::default());
        for variable in &self.variables {
            let members = objects.iter().filter(|(key, _)| plural(key) == variable);
            inputs =
                inputs.with(variable, members.map(|(_, object)| Value::of(object, None)).collect::<Vec<_>>().into());
        }
        match self.program.run(&inputs) {
            Ok(Value::Bool(true)) => Ok(()),
            Ok(Value::Bool(false)) => Err("it is false".into()),
            Ok(other) => Err(format!("it evaluates to a {}, not to true or false", other.type_name())),
            Err(error) => Err(error.to_string()),
        }
    }

    /// The first change after which the condition does not hold, and why.
    pub fn first_breach<'a>(&self, changes: &'a [Change]) -> Option<(&'a Change, String)> {
        let mut relevant = changes
            .iter()
            .enumerate()
            .filter(|(_, change)| self.variables.iter().any(|used| used == plural(&change.key)));
        relevant.find_map(|(place, change)| Some((change, self.check(&changes[..=place]).err()?)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_invariant_is_checked_after_every_change() {
        let pod = |revision, name: &str, is_there: bool| Change {
            revision,
            key: format!("pods d/{name}"),
            object: is_there.then(|| json!({})),
        };
        let changes = [pod(1, "a", true), pod(2, "b", true), pod(3, "a", false)];
        let compile = |text| Expression::compile(text, &["pods".into(), "secrets".into()]);
        let single = compile("size(pods) + size(secrets) <= 1").unwrap();
        assert_eq!((single.check(&changes), single.first_breach(&changes).unwrap().0.revision), (Ok(()), 2));
        assert_eq!(compile("pods.all(p, p.status.ready)").unwrap().check(&changes), Err("no such key: status".into()));
        assert!(compile("size(pod) == 1").err().unwrap().contains("undeclared reference to 'pod'"));
    }
}
