//! Identity and membership: which member this is, which cluster it belongs to, and how members are added, removed and
//! restored.

pub(crate) mod identity;
pub(crate) mod member_admin;
pub(crate) mod peer_probe;
pub(crate) mod quorum;
pub(crate) mod reconfig_check;
pub(crate) mod recovery;
pub(crate) mod replaced_state;
pub(crate) mod restore;
pub(crate) mod slowness;
pub(crate) mod state_folder;
pub(crate) mod unverified;
