//! The watch cache: ONE watch over the whole store feeds the caches of all resources.
//!
//! Because the feed sees every key, its revision reaches the store's after every write, whatever was written:
//! a consistent read is one cheap quorum read of the revision and a wait until the feed has got there.
//!
//! Beside the newest objects, a cache keeps the newest changes, and nothing else. Watchers read them at their own
//! pace, so no watcher delays another. A state that a reader has begun to read, as the pages of a list or as the
//! beginning of a watch, is the newest one with the changes since taken back. So one bound on the changes of all
//! resources (`trim`) is the bound of everything that is kept for readers, however many there are and however slow.

mod changes;
mod feed;
mod fill;
#[cfg(test)]
mod fixtures;
mod objects;
mod resource;
mod storage;
mod trim;
mod watch;
mod watchers;

pub use feed::{CacheHealth, Cacher};
pub use resource::Observe;
pub use storage::CachedStorage;
