//! Removes parts of a program, as long as it shows the same difference.

use std::{future::Future, io};

use crate::level::{Finding, Level, Verdict};

/// The number of runs for one finding; the shortest program so far is then the result.
const TRIALS_MAX: usize = 200;

pub(crate) async fn shrink<L: Level>(
    level: &L,
    found: Finding<L::Program>,
    name: &str,
) -> io::Result<Finding<L::Program>> {
    let signature = &found.signature;
    let trial = |program: L::Program| async move {
        Ok(match level.run(&program, name).await? {
            Verdict::Different(found) if found.signature == *signature => Some((found.program.clone(), found)),
            _ => None,
        })
    };
    let smallest = smallest(found.program.clone(), |program, next| L::smaller(program).nth(next), trial).await?;
    Ok(smallest.unwrap_or(found))
}

/// `trial` gives the program up to the step that fails, and its evidence. Returns the last evidence.
async fn smallest<P, T, F>(
    mut program: P,
    nth_smaller: impl Fn(&P, usize) -> Option<P>,
    trial: impl Fn(P) -> F,
) -> io::Result<Option<T>>
where
    F: Future<Output = io::Result<Option<(P, T)>>>,
{
    let (mut evidence, mut next) = (None, 0);
    for _ in 0..TRIALS_MAX {
        let Some(smaller) = nth_smaller(&program, next) else { break };
        match trial(smaller).await? {
            Some((smaller, found)) => (program, evidence) = (smaller, Some(found)),
            None => next += 1,
        }
    }
    Ok(evidence)
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::ready};

    use serde_json::{Value, json};

    use super::*;
    use crate::{
        compare::Pair,
        program::{Program, Step},
    };

    fn program(bodies: impl IntoIterator<Item = Value>) -> Program {
        let steps = bodies.into_iter().map(|body| Step::new("step", "POST", "/").body("json", body)).collect();
        Program { kind: "Thing".into(), is_topic: false, setup: Vec::new(), steps }
    }

    #[tokio::test]
    async fn only_what_the_failure_needs_is_left() {
        let long = program([json!({"a": 1}), json!({"b": [1, 2], "c": 3}), json!({"a": 2}), json!({"d": 1, "e": 2})]);
        let trial = |program: Program| {
            let text = program.script("n").requests();
            ready(Ok((text.contains("2]") && text.contains("\"e\"")).then(|| (program.clone(), program))))
        };
        assert_eq!(
            smallest(long, |program, next| Pair::smaller(program).nth(next), trial).await.unwrap(),
            Some(program([json!({"b": [2]}), json!({"e": 2})]))
        );
    }

    #[tokio::test]
    async fn the_number_of_trials_is_bounded() {
        let trials = Cell::new(0);
        let trial = |_| {
            trials.set(trials.get() + 1);
            ready(Ok(None::<(usize, ())>))
        };
        assert_eq!(smallest(0, |_, next| Some(next), trial).await.unwrap(), None);
        assert_eq!(trials.get(), TRIALS_MAX);
    }
}
