//! The real world. The one place that may call what `clippy.toml` bans elsewhere.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod disk;
mod eventually;
mod net;
pub mod private;
mod process;
mod tls;

use std::{
    fs::File,
    io::Read,
    sync::OnceLock,
    time::{Duration, SystemTime},
};

pub use disk::OsDisk;
pub use eventually::{eventually, eventually_blocking};
use futures::future::BoxFuture;
pub use net::OsNet;
pub use process::{ProcessStats, process_stats};
pub use tls::RustlsTls;

use crate::{Offload, Random, env::WallClock};

pub struct OsWallClock;

impl WallClock for OsWallClock {
    fn since_unix_epoch(&self) -> Duration {
        // A clock before 1970 is read as 1970.
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
    }
}

/// The kernel's random bytes.
pub struct OsRandom;

impl Random for OsRandom {
    fn fill(&self, bytes: &mut [u8]) {
        // Opening it costs more than reading.
        static SOURCE: OnceLock<File> = OnceLock::new();
        let mut source = SOURCE.get_or_init(|| File::open("/dev/urandom").expect("the kernel gives random bytes"));
        source.read_exact(bytes).expect("the kernel gives random bytes");
    }
}

/// Tokio's blocking threads; the runtime's builder bounds them.
pub struct BlockingPool;

impl Offload for BlockingPool {
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let task = tokio::task::spawn_blocking(work);
        Box::pin(async move {
            if let Err(error) = task.await
                && let Ok(panic) = error.try_into_panic()
            {
                std::panic::resume_unwind(panic);
            }
        })
    }

    fn run_in_background(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        // A thread of its own: only root could raise the priority of the pool's thread again.
        let on_own_thread = move || {
            let thread = std::thread::spawn(move || {
                lower_thread_priority();
                work();
            });
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        };
        self.run(Box::new(on_own_thread))
    }

    fn has_threads(&self) -> bool {
        true
    }
}

/// From now on the calling thread gets a tenth of a processor when all are busy.
pub fn lower_thread_priority() {
    const NICENESS: nix::libc::c_int = 10;
    // SAFETY: the call takes only numbers. On Linux it changes the calling thread alone.
    #[allow(unsafe_code)]
    unsafe {
        nix::libc::setpriority(nix::libc::PRIO_PROCESS, 0, NICENESS);
    }
}
