//! Closed loops (a client asks again when it is answered) and open ones (a request is due at its time).

use std::{
    cell::{Cell, RefCell},
    future::Future,
    rc::Rc,
    time::Duration,
};

use tokio::{
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::{Failure, Outcome, histogram::Histogram};

/// A call that takes longer counts as failed.
pub const CALL_TIME_MAX: Duration = Duration::from_secs(20);
/// How long the last events may take to reach all watchers.
const DELIVERY_TIME_MAX: Duration = Duration::from_secs(30);
/// Before a row is measured, so that caches and connections are warm.
const WARM_UP: Duration = Duration::from_millis(300);

/// The processes that are measured.
pub trait Servers {
    /// Processor time of all of them so far.
    fn cpu_time(&self) -> Duration;
    /// The figure that the table shows as their memory.
    fn resident_bytes(&self) -> u64;
}

/// The measurements of one system in one row; rounds are merged.
#[derive(Clone, Default)]
pub struct Sample {
    pub latencies: Histogram,
    /// The count that the throughput is computed from, where it is not the number of latencies.
    pub counted: Option<u64>,
    pub failed: u64,
    pub took: Duration,
    /// Of all servers together.
    pub cpu: Duration,
    pub resident_bytes: u64,
}

impl Sample {
    pub fn merge(&mut self, other: &Self) {
        self.latencies.merge(&other.latencies);
        self.counted = match (self.counted, other.counted) {
            (None, None) => None,
            (mine, theirs) => Some(mine.unwrap_or(0) + theirs.unwrap_or(0)),
        };
        self.failed += other.failed;
        self.took += other.took;
        self.cpu += other.cpu;
        self.resident_bytes = self.resident_bytes.max(other.resident_bytes);
    }

    /// For requests that create what a benchmark needs.
    ///
    /// # Errors
    /// If one of them failed.
    pub fn all_created(&self, what: &str) -> Outcome<()> {
        match self.failed {
            0 => Ok(()),
            failed => Err(Failure::Failed(format!("{failed} {what} could not be created"))),
        }
    }

    pub fn count(&self) -> u64 {
        self.counted.unwrap_or_else(|| self.latencies.total())
    }

    pub fn per_s(&self) -> f64 {
        self.count() as f64 / self.took.as_secs_f64().max(1e-9)
    }

    /// Microseconds of the servers' processors for each request.
    pub fn cpu_us(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e6 / (self.count() as f64).max(1.0)
    }
}

#[derive(Default)]
struct Tally {
    latencies: Histogram,
    failed: u64,
}

impl Tally {
    /// Counts a failure, and tells of the first.
    fn fail(&mut self, why: &str) {
        if self.failed == 0 {
            eprintln!("  a request failed: {why}");
        }
        self.failed += 1;
    }
}

/// Has the clients send `count` requests together, each one after another; a client is told its request's number.
pub async fn counted<C>(servers: &impl Servers, count: u64, clients: Vec<C>) -> Sample
where
    C: AsyncFnMut(u64) -> Outcome<()> + 'static,
{
    let (tally, next) = (Rc::new(RefCell::new(Tally::default())), Rc::new(Cell::new(0)));
    let (start, cpu_before) = (Instant::now(), servers.cpu_time());
    let tasks: Vec<_> = clients
        .into_iter()
        .map(|mut client| {
            let (tally, next) = (Rc::clone(&tally), Rc::clone(&next));
            tokio::task::spawn_local(async move {
                while next.get() < count {
                    let (number, before) = (next.replace(next.get() + 1), Instant::now());
                    match timeout(CALL_TIME_MAX, client(number)).await {
                        Ok(Ok(())) => tally.borrow_mut().latencies.add(before.elapsed()),
                        Ok(Err(failure)) => tally.borrow_mut().fail(&failure.to_string()),
                        Err(_) => tally.borrow_mut().fail("no answer in time"),
                    }
                }
            })
        })
        .collect();
    for task in tasks {
        // A client that panicked has answered nothing.
        let _ = task.await;
    }
    let (took, cpu) = (start.elapsed(), servers.cpu_time().saturating_sub(cpu_before));
    let Tally { latencies, failed } = tally.take();
    Sample { latencies, counted: None, failed, took, cpu, resident_bytes: servers.resident_bytes() }
}

/// Runs each client in a loop for `length`, after a short time that is not counted.
pub async fn closed<C>(servers: &impl Servers, length: Duration, clients: Vec<C>) -> Outcome<Sample>
where
    C: AsyncFnMut() -> Outcome<()> + 'static,
{
    let start = Instant::now() + WARM_UP;
    let end = start + length;
    let tally = Rc::new(RefCell::new(Tally::default()));
    let tasks: Vec<_> = clients
        .into_iter()
        .map(|mut client| {
            let tally = Rc::clone(&tally);
            tokio::task::spawn_local(async move {
                loop {
                    let before = Instant::now();
                    if before >= end {
                        return;
                    }
                    let done = timeout(CALL_TIME_MAX, client()).await;
                    let counts = before >= start;
                    match done {
                        Ok(Ok(())) if counts => tally.borrow_mut().latencies.add(before.elapsed()),
                        Ok(Ok(())) => {}
                        Ok(Err(_)) | Err(_) => {
                            tally.borrow_mut().failed += u64::from(counts);
                            sleep(Duration::from_millis(10)).await;
                        }
                    }
                }
            })
        })
        .collect();
    sleep_until(start).await;
    let cpu_before = servers.cpu_time();
    sleep_until(end).await;
    let cpu = servers.cpu_time().saturating_sub(cpu_before);
    for task in tasks {
        // A client that panicked has answered nothing.
        let _ = task.await;
    }
    let tally = tally.take();
    Ok(Sample {
        latencies: tally.latencies,
        counted: None,
        failed: tally.failed,
        took: length,
        cpu,
        resident_bytes: servers.resident_bytes(),
    })
}

/// Starts `per_s` requests a second until `stop` is over; latency counts from when a request was due.
pub async fn open<R>(per_s: u64, stop: impl Future<Output = ()>, request: impl Fn(u64) -> R) -> (Histogram, u64)
where
    R: Future<Output = Outcome<()>> + 'static,
{
    let tally = Rc::new(RefCell::new(Tally::default()));
    let (start, mut in_flight) = (Instant::now(), JoinSet::new());
    let send = async {
        for n in 0.. {
            let due = start + Duration::from_nanos(1_000_000_000 * n / per_s);
            sleep_until(due).await;
            let (tally, call) = (Rc::clone(&tally), request(n));
            while in_flight.try_join_next().is_some() {}
            in_flight.spawn_local(async move {
                match timeout(CALL_TIME_MAX, call).await {
                    Ok(Ok(())) => tally.borrow_mut().latencies.add(due.elapsed()),
                    Ok(Err(failure)) => tally.borrow_mut().fail(&failure.to_string()),
                    Err(_) => tally.borrow_mut().fail("no answer in time"),
                }
            });
        }
    };
    tokio::select! {
        biased;
        () = stop => {}
        () = send => {}
    }
    // The requests that are still in flight may be the slowest of all.
    in_flight.join_all().await;
    let tally = tally.borrow();
    (tally.latencies.clone(), tally.failed)
}

/// Waits until watchers have received `events` in all. Returns how many are missing at the time-out.
pub async fn await_delivery(delivered: &RefCell<Histogram>, events: u64) -> u64 {
    let deadline = Instant::now() + DELIVERY_TIME_MAX;
    let missing = || events.saturating_sub(delivered.borrow().total());
    while missing() > 0 && Instant::now() < deadline {
        sleep(Duration::from_millis(5)).await;
    }
    missing()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_open_loop_counts_the_requests_that_end_after_its_stop() {
        let (sent, two_sent) = (Cell::new(0), tokio::sync::Notify::new());
        let requests = open(100, two_sent.notified(), |number| {
            if sent.replace(number + 1) == 1 {
                two_sent.notify_one();
            }
            async move {
                sleep(Duration::from_millis(500)).await;
                (number > 0).then_some(()).ok_or_else(|| Failure::Failed("refused".into()))
            }
        });
        let (latencies, failed) = tokio::task::LocalSet::new().run_until(requests).await;
        assert_eq!((latencies.total(), failed), (sent.get() - 1, 1));
    }
}
