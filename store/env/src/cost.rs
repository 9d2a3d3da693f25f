//! Counts of costly work, which the simulation holds against a budget. An optimised build counts nothing.

use std::cell::Cell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// Requests that an API server has served.
    Requests,
    /// Transactions of API servers.
    StoreWrites,
    StoreWriteBytes,
    StoreReads,
    /// Stored objects that an API server has parsed.
    ServerDecodes,
    /// Objects that a client has decoded.
    ClientDecodes,
    /// The JSON of both kinds of decodes.
    DecodedBytes,
}

thread_local! {
    static TOTALS: [Cell<usize>; Cost::DecodedBytes as usize + 1] = Default::default();
}

impl Cost {
    #[inline]
    pub fn add(self, amount: usize) {
        if cfg!(debug_assertions) {
            TOTALS.with(|totals| totals[self as usize].update(|total| total.wrapping_add(amount)));
        }
    }

    /// The sum on this thread, on which a simulation runs all its hosts.
    pub fn total(self) -> usize {
        TOTALS.with(|totals| totals[self as usize].get())
    }
}
