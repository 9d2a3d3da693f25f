//! Removes steps and parts of bodies from a program, as long as it shows the same difference.

use std::{future::Future, io};

use serde_json::Value;

use crate::{
    compare::{Finding, Pair, Verdict},
    generate::{pointers, remove},
    program::Program,
};

/// The number of runs for one finding; the shortest program so far is then the result.
const TRIALS_MAX: usize = 200;

/// # Errors
/// As [`Pair::check`].
pub async fn shrink(pair: &Pair<'_>, found: Finding, name: &str) -> io::Result<Finding> {
    let (signature, program) = (&found.signature(), found.program.clone());
    let trial = |program: Program| async move {
        Ok(match pair.run(&program, name).await? {
            Verdict::Different(found) if found.signature() == *signature => Some((found.program.clone(), found)),
            _ => None,
        })
    };
    Ok(smallest(program, trial).await?.unwrap_or(found))
}

/// `trial` gives the program up to the step that fails, and its evidence. Returns the last evidence.
async fn smallest<T, F>(mut program: Program, trial: impl Fn(Program) -> F) -> io::Result<Option<T>>
where
    F: Future<Output = io::Result<Option<(Program, T)>>>,
{
    let (mut evidence, mut next) = (None, 0);
    for _ in 0..TRIALS_MAX {
        let Some(smaller) = smaller(&program).nth(next) else { break };
        match trial(smaller).await? {
            Some((smaller, found)) => (program, evidence) = (smaller, Some(found)),
            None => next += 1,
        }
    }
    Ok(evidence)
}

/// The programs with one part less: first whole steps, then the parts of each body, each before those within it.
fn smaller(program: &Program) -> impl Iterator<Item = Program> + '_ {
    let changed = |change: &dyn Fn(&mut Program)| {
        let mut program = program.clone();
        change(&mut program);
        program
    };
    let steps = (1..program.steps.len()).map(move |after| changed(&|program| drop(program.steps.remove(after - 1))));
    let parts = program.steps.iter().enumerate().flat_map(move |(index, step)| {
        let without = move |pointer: String| changed(&|program| remove(&mut program.steps[index].body, &pointer));
        removable(&step.body).into_iter().map(without)
    });
    steps.chain(parts)
}

/// The operations of a JSON patch stay whole.
fn removable(body: &Value) -> Vec<String> {
    pointers(body).into_iter().filter(|pointer| !body.is_array() || pointer.rfind('/') == Some(0)).collect()
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::ready};

    use serde_json::json;

    use super::*;
    use crate::program::Step;

    fn program(bodies: impl IntoIterator<Item = Value>) -> Program {
        let steps = bodies.into_iter().map(|body| Step::new("step", "POST", "/").body("json", body)).collect();
        Program { kind: "Thing".into(), setup: Vec::new(), steps }
    }

    #[tokio::test]
    async fn only_what_the_failure_needs_is_left() {
        let long = program([json!({"a": 1}), json!({"b": [1, 2], "c": 3}), json!({"a": 2}), json!({"d": 1, "e": 2})]);
        let trial = |program: Program| {
            let text = program.script("n").requests();
            ready(Ok((text.contains("2]") && text.contains("\"e\"")).then(|| (program.clone(), program))))
        };
        assert_eq!(smallest(long, trial).await.unwrap(), Some(program([json!({"b": [2]}), json!({"e": 2})])));
    }

    #[tokio::test]
    async fn the_number_of_trials_is_bounded() {
        let trials = Cell::new(0);
        let trial = |_| {
            trials.set(trials.get() + 1);
            ready(Ok(None::<(Program, ())>))
        };
        assert_eq!(smallest(program(vec![json!({}); TRIALS_MAX + 2]), trial).await.unwrap(), None);
        assert_eq!(trials.get(), TRIALS_MAX);
    }
}
