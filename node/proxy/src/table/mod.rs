//! A table of the kernel's packet filter: what its owners want in it, and the transactions that bring it there.
//!
//! A table has a frame, which is always the same ([`Frame`]), and items, which come and go ([`Item`]). Nothing here
//! knows what the items mean.

mod changes;
mod desired;
mod frame;
mod item;
mod keeper;
mod listing;

pub use changes::Changes;
pub use desired::DesiredItems;
pub use frame::Frame;
pub use item::{Item, Part, SetName, digest, name_hash, word};
pub use keeper::Keeper;
pub use listing::{ListedItems, read};

#[deprecated(since = "0.2.0", note = "use `ListedItems`")]
pub type Found = ListedItems;
#[deprecated(since = "0.2.0", note = "use `DesiredItems`")]
pub type Wanted = DesiredItems;
