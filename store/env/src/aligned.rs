//! Timer coalescing. At rest a wake-up costs more than the work that it does, so periodic tasks wake together.

use std::time::Duration;

use crate::Env;

impl Env {
    /// Shortens `pause`, by half at most, so that it ends at a multiple of `grid` on the wall clock. A wall clock that
    /// jumps or stands still only costs the alignment.
    pub fn aligned(&self, pause: Duration, grid: Duration) -> Duration {
        align(self.wall_now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default(), pause, grid)
    }

    /// Sleeps until the next round of a task that runs once in each `period`.
    pub async fn next_tick(&self, period: Duration) {
        tokio::time::sleep(self.aligned(period, period)).await;
    }
}

fn align(now: Duration, pause: Duration, grid: Duration) -> Duration {
    let surplus_ns = (now.as_nanos() + pause.as_nanos()).checked_rem(grid.as_nanos()).unwrap_or(0);
    pause.saturating_sub(Duration::from_nanos(surplus_ns.try_into().unwrap_or(u64::MAX))).max(pause / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_never_grows_and_is_on_the_grid_from_the_second_round() {
        let ms = Duration::from_millis;
        for (pause, grid) in [(100, 100), (10_000, 500)] {
            for begin in (0..1_000).map(ms) {
                let next = |now| now + align(now, ms(pause), ms(grid));
                assert!((ms(pause / 2)..=ms(pause)).contains(&(next(begin) - begin)));
                assert_eq!(next(next(begin)).as_millis() % u128::from(grid), 0);
            }
        }
        assert_eq!(align(ms(7), ms(100), Duration::ZERO), ms(100));
    }
}
