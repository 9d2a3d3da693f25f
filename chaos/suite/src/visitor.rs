//! A client of an application: asks it again and again over plain HTTP, and remembers what failed when.

use std::{
    io,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinHandle,
    time::timeout,
};

const VISIT_EVERY: Duration = Duration::from_millis(50);
/// A request without an answer by then has failed.
const VISIT_MAX: Duration = Duration::from_secs(2);
const ANSWER_BYTES_MAX: u64 = 64 << 10;

/// A way to an application.
#[derive(Clone, Debug)]
pub struct Way {
    /// The route that leads there, such as `its load balancer`.
    pub by: &'static str,
    /// `ip:port`
    pub address: String,
    /// The name that it is asked by.
    pub host: String,
}

/// Asks for `/`; the body of an answer with code 200.
///
/// # Errors
/// The answer that came instead, or the reason why none came.
pub async fn get(way: &Way) -> Result<String, String> {
    let ask = async {
        let mut stream = TcpStream::connect(&way.address).await?;
        stream.write_all(format!("GET / HTTP/1.0\r\nHost: {}\r\n\r\n", way.host).as_bytes()).await?;
        let mut answer = String::new();
        stream.take(ANSWER_BYTES_MAX).read_to_string(&mut answer).await?;
        Ok::<_, io::Error>(answer)
    };
    let answer = timeout(VISIT_MAX, ask).await.map_err(|_| format!("no answer within {VISIT_MAX:?}"))?;
    let answer = answer.map_err(|error| error.to_string())?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("the answer is not HTTP")?;
    let code = head.split_whitespace().nth(1).unwrap_or_default();
    if code == "200" {
        return Ok(body.trim().to_owned());
    }
    Err(format!("{code}: {}", body.trim()))
}

/// One request: when it was sent, when it ended, and why it failed.
#[derive(Clone)]
struct Visit {
    sent: Instant,
    ended: Instant,
    failure: Option<String>,
}

/// A running client; it ends when this is dropped.
pub struct Visitor {
    pub way: Way,
    visits: Arc<Mutex<Vec<Visit>>>,
    task: JoinHandle<()>,
}

impl Drop for Visitor {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The counts of a client's requests and failures.
pub struct Met {
    pub requests: usize,
    pub failed: usize,
    /// From the first failed request's start to the last one's end.
    pub span: Duration,
    /// The time of the slowest request that was answered.
    pub longest: Duration,
    /// Why the first one failed.
    pub first: String,
}

impl Visitor {
    pub fn start(way: &Way) -> Self {
        let visits = Arc::new(Mutex::new(Vec::new()));
        let (asked, record) = (way.clone(), visits.clone());
        let task = tokio::spawn(async move {
            loop {
                let sent = Instant::now();
                let failure = get(&asked).await.err();
                let visit = Visit { sent, ended: Instant::now(), failure };
                record.lock().unwrap_or_else(PoisonError::into_inner).push(visit);
                tokio::time::sleep(VISIT_EVERY).await;
            }
        });
        Self { way: way.clone(), visits, task }
    }

    fn visits(&self) -> Vec<Visit> {
        self.visits.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// How long all requests have been answered, up to now.
    pub fn well_for(&self) -> Duration {
        let visits = self.visits();
        let last_failure = visits.iter().rev().find(|v| v.failure.is_some()).map(|v| v.ended);
        let since = last_failure.or(visits.first().map(|v| v.sent));
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub fn met(&self) -> Met {
        let visits = self.visits();
        let answered = visits.iter().filter(|v| v.failure.is_none());
        let failed: Vec<&Visit> = visits.iter().filter(|v| v.failure.is_some()).collect();
        let span = failed.first().zip(failed.last()).map(|(first, last)| last.ended - first.sent);
        Met {
            requests: visits.len(),
            failed: failed.len(),
            span: span.unwrap_or_default(),
            longest: answered.map(|v| v.ended - v.sent).max().unwrap_or_default(),
            first: failed.first().and_then(|v| v.failure.clone()).unwrap_or_default(),
        }
    }
}
