//! (27) `keelstone status` never reports a better health than the cluster has.

use std::time::Duration;

use crate::Violation;

pub const INVARIANT: &str = "status tells the truth (27)";
/// The second half of the guarantee, which only an operator can try.
pub const ADVICE: &str = "advice ends the problem (27)";

/// The best first. No answer at all counts as [`Health::Unavailable`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    Healthy,
    Degraded,
    Unavailable,
}

/// Something that was wrong all the time from `from` until `until`.
#[derive(Clone, Debug)]
pub struct Trouble {
    pub what: String,
    pub from: Duration,
    pub until: Duration,
    /// How long the status may take to show it.
    pub lag_max: Duration,
    pub health_at_best: Health,
}

#[derive(Clone, Copy, Debug)]
pub struct Answer {
    pub asked: Duration,
    pub answered: Duration,
    pub health: Health,
}

/// Returns how many answers had to show a trouble.
///
/// # Errors
/// The first answer that is too good.
pub fn check(troubles: &[Trouble], answers: &[Answer]) -> Result<usize, Violation> {
    let mut judged = 0;
    for Trouble { what, from, until, lag_max, health_at_best } in troubles {
        for answer in answers.iter().filter(|answer| *from + *lag_max <= answer.asked && answer.answered <= *until) {
            if answer.health < *health_at_best {
                let story = format!("it says {:?} at {:?}, but since {from:?} {what}", answer.health, answer.asked);
                return Err(Violation::new(INVARIANT, story));
            }
            judged += 1;
        }
    }
    Ok(judged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_judged_from_the_end_of_the_lag_to_the_end_of_the_trouble() {
        let second = Duration::from_secs;
        let (from, until, lag_max) = (second(10), second(30), second(5));
        let troubles =
            [Trouble { what: "writes fail".into(), from, until, lag_max, health_at_best: Health::Unavailable }];
        let judge =
            |at, health| check(&troubles, &[Answer { asked: second(at), answered: second(at + 1), health }]).ok();
        assert_eq!([14, 15, 29, 30].map(|at| judge(at, Health::Healthy)), [Some(0), None, None, Some(0)]);
        assert_eq!([Health::Degraded, Health::Unavailable].map(|health| judge(20, health)), [None, Some(1)]);
    }
}
