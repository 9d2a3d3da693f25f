//! A table of the kernel's packet filter: what its owners want in it, and the transactions that bring it there.
//!
//! A table has a frame, which is always the same ([`Frame`]), and items, which come and go ([`Item`]). Nothing here
//! knows what the items mean.

mod changes;
mod frame;
mod item;
mod keeper;
mod listing;
mod wanted;

pub use changes::Changes;
pub use frame::Frame;
pub use item::{digest, name_hash, word, Item, Part, SetName};
pub use keeper::Keeper;
pub use listing::{read, Found};
pub use wanted::Wanted;
