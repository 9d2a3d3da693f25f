//! The threads on which a command runs.

use std::future::Future;

use crate::failure::Failure;

/// Runs a command that serves for a long time: unused memory goes back to the system.
pub fn serve(command: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    #[cfg(feature = "jemalloc")]
    keelstone_allocator::purge_in_background();
    run(command)
}

pub fn builder() -> tokio::runtime::Builder {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.enable_all().max_blocking_threads(64);
    builder
}

pub fn run<T, E: Into<Failure>>(command: impl Future<Output = Result<T, E>>) -> Result<T, Failure> {
    let runtime = builder().build()?;
    let ended = runtime.block_on(command);
    // The process ends next. A shutdown would wait for threads that wait for containers, or cancel the blocking work of
    // tasks that still run, which then panic.
    std::mem::forget(runtime);
    ended.map_err(Into::into)
}
