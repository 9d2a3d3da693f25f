//! How many seats a request takes, and for how long after its answer.
//!
//! - A list takes one for each 100 kB of its answer. Kubernetes' API server streams what its cache holds and so counts 1
//!   MB at most; here the answer is put together in memory, and all of it counts.
//! - A watch takes one until it is open. The objects that it begins with are shared with the cache and encoded one by
//!   one as the client reads them.
//! - A write takes one, and more of them for a moment longer, if many watches have to be told.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use keelstone_machinery::ResourceInfo;

use super::levels::Level;
use crate::{
    constants::{
        EVENT_TIME, LIST_BYTES_PER_SEAT, LIST_SEATS_MAX, REQUEST_SEATS_PERCENT_MAX, WATCHES_PER_SEAT, WRITE_SEATS_MAX,
    },
    context::Context,
    query::Query,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cost {
    pub seats: usize,
    /// How long the seats stay taken after the answer.
    pub after: Duration,
}

impl Cost {
    const ONE: Self = Self { seats: 1, after: Duration::ZERO };

    /// The cost of a request in its level.
    pub fn of(request: &Context, watches: &Watches, level: &Level) -> Self {
        let (info, own) = (&request.info, level.own);
        let Some(store) = request.store.as_ref().filter(|_| !level.is_exempt) else { return Self::ONE };
        match info.verb.as_str() {
            "list" if info.name.is_empty() => {
                let limit = request.query.number("limit").ok().flatten().and_then(|limit| usize::try_from(limit).ok());
                let namespace = if store.info().namespaced { info.namespace.as_str() } else { "" };
                Self::of_list(store.list_bytes(namespace, limit.filter(|limit| *limit > 0)), own)
            }
            "create" | "update" | "patch" | "delete" if info.subresource != "token" => {
                Self::of_write(watches.count(store.info()), own)
            }
            _ => Self::ONE,
        }
    }

    fn of_list(bytes: usize, own: usize) -> Self {
        let seats = bytes.div_ceil(LIST_BYTES_PER_SEAT).min(LIST_SEATS_MAX);
        Self { seats: seats.clamp(1, seats_max(own)), after: Duration::ZERO }
    }

    fn of_write(watches: usize, own: usize) -> Self {
        if watches < WATCHES_PER_SEAT {
            return Self::ONE;
        }
        // The same work on fewer seats takes longer.
        let wanted = watches.div_ceil(WATCHES_PER_SEAT);
        let seats = wanted.min(WRITE_SEATS_MAX).min(seats_max(own));
        Self { seats, after: EVENT_TIME.mul_f64(wanted as f64 / seats as f64) }
    }
}

/// The most seats that one request takes.
fn seats_max(own: usize) -> usize {
    (own * REQUEST_SEATS_PERCENT_MAX).div_ceil(100).max(1)
}

type Counts = BTreeMap<(&'static str, &'static str), usize>;

/// The number of watches on each resource. Watches of one object or one node are not counted: few changes concern them.
#[derive(Clone, Default)]
pub struct Watches(Arc<Mutex<Counts>>);

/// An open watch.
pub struct Watching(Watches, &'static ResourceInfo);

impl Watches {
    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn count(&self, resource: &ResourceInfo) -> usize {
        self.lock().get(&(resource.group, resource.plural)).copied().unwrap_or(0)
    }

    /// Counts a watch until what is returned is dropped; `None` if it does not count.
    pub fn open(&self, query: &Query, resource: &'static ResourceInfo) -> Option<Watching> {
        query.get("fieldSelector").is_empty().then(|| {
            *self.lock().entry((resource.group, resource.plural)).or_default() += 1;
            Watching(self.clone(), resource)
        })
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        if let Some(count) = self.0.lock().get_mut(&(self.1.group, self.1.plural)) {
            *count -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_takes_seats_by_its_size_up_to_its_part_of_the_level() {
        let seats = |bytes: usize, own: usize| Cost::of_list(bytes, own).seats;
        assert_eq!([seats(0, 245), seats(100_000, 245), seats(100_001, 245)], [1, 1, 2]);
        assert_eq!([seats(usize::MAX, 245), seats(usize::MAX, 49), seats(usize::MAX, 1)], [37, 8, 1]);
        assert_eq!(seats(usize::MAX, 10_000), LIST_SEATS_MAX);
    }

    #[test]
    fn a_write_takes_longer_where_many_watch() {
        assert_eq!(Cost::of_write(9, 245), Cost::ONE);
        assert_eq!(Cost::of_write(10, 245), Cost { seats: 1, after: EVENT_TIME });
        assert_eq!(Cost::of_write(11, 245), Cost { seats: 2, after: EVENT_TIME });
        assert_eq!(Cost::of_write(200, 245), Cost { seats: 10, after: EVENT_TIME * 2 });
        assert_eq!(Cost::of_write(20, 1), Cost { seats: 1, after: EVENT_TIME * 2 });
    }
}
