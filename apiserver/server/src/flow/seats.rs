//! The seats of a server: which requests have them, which wait for them, and which is next. Pure: requests arrive and
//! leave, levels change, and the output is the requests that got seats.
//!
//! A level lends the seats that it does not need, moment by moment, but never the part that it keeps; a lent seat goes
//! back when the request on it ends. (Kubernetes' API server sets the borders between the levels anew every 10
//! seconds.) Waiting levels are served in the order of the share of their own seats that they would have: so levels
//! that want their own seats back come before all levels that borrow.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    levels::{Level, LevelId},
    queues::Queues,
};

/// Names a request; later ones are greater.
pub type Ticket = u64;

/// A request that has arrived: it is on seats or in a queue until it leaves.
#[derive(Debug)]
pub struct Arrival {
    pub ticket: Ticket,
    level: LevelId,
    queue: usize,
    width: usize,
}

struct Share {
    level: Arc<Level>,
    taken: usize,
    waiting: usize,
    queues: Queues,
    /// False for a level that is there for its last requests only.
    is_configured: bool,
}

impl Share {
    fn new(level: Arc<Level>, is_configured: bool) -> Self {
        let queues = Queues::new(level.queuing);
        Self { level, taken: 0, waiting: 0, queues, is_configured }
    }

    /// The seats that are not there for others.
    fn held(&self) -> usize {
        if self.level.is_exempt {
            // The seats that an exempt level takes beyond its own are taken from no other level.
            self.taken.clamp(self.level.kept, self.level.own)
        } else {
            self.taken.max(self.level.kept)
        }
    }

    /// True for a request that is wider than its level, which may have become smaller: it has to be alone there.
    fn is_alone(&self, width: usize) -> bool {
        self.taken == 0 && width > self.level.own
    }

    /// Whether its next request waits for seats that others have, and not for its own level's.
    fn is_hungry(&self) -> bool {
        let next = self.queues.next();
        next.is_some_and(|(_, width)| self.taken + width <= self.level.most || self.is_alone(width))
    }
}

pub struct Seats {
    /// How many requests the server works on at once.
    seats: usize,
    /// The same with the rounding of the levels' parts.
    total: usize,
    /// The sum of what all levels hold.
    held: usize,
    waiting: usize,
    shares: BTreeMap<LevelId, Share>,
    tickets: Ticket,
}

impl Seats {
    /// The seats of a server that works on `seats` requests at once, with the rounding a few more.
    pub fn new(seats: usize, levels: &[Arc<Level>]) -> Self {
        let mut new = Self { seats, total: 0, held: 0, waiting: 0, shares: BTreeMap::new(), tickets: 0 };
        new.configure(levels);
        new
    }

    /// From now on there are these levels. Requests of a level that is not among them end with the few seats that it has
    /// left. Returns the requests that got seats by the change.
    pub fn configure(&mut self, levels: &[Arc<Level>]) -> Vec<Ticket> {
        self.total = levels.iter().map(|level| level.own).sum::<usize>().max(self.seats);
        for (id, share) in &mut self.shares {
            if share.is_configured && levels.iter().all(|level| level.id != *id) {
                (share.level, share.is_configured) = (Arc::new(share.level.retired()), false);
            }
        }
        self.shares.retain(|_, share| share.is_configured || share.taken + share.waiting > 0);
        for level in levels {
            let share = self.shares.entry(level.id).or_insert_with(|| Share::new(level.clone(), true));
            (share.level, share.is_configured) = (level.clone(), true);
            share.queues.configure(level.queuing);
        }
        self.held = self.shares.values().map(Share::held).sum();
        self.seat_waiting()
    }

    /// Receives a request that needs `width` seats, no more than its level's own. Returns it, and the requests that
    /// got seats by its arrival, itself or others; `None` if its queue is full.
    pub fn arrive(&mut self, level: &Arc<Level>, flow: u64, width: usize) -> Option<(Arrival, Vec<Ticket>)> {
        self.tickets += 1;
        let id = level.id;
        if !self.shares.contains_key(&id) {
            // The level was taken away after the request was found to belong to it.
            let share = Share::new(Arc::new(level.retired()), false);
            self.held += share.held();
            self.shares.insert(id, share);
        }
        let queue = self.shares[&id].queues.choose(flow);
        let arrival = Arrival { ticket: self.tickets, level: id, queue, width };
        if self.is_free(&self.shares[&id], width) {
            self.seat(id, queue, width);
            let seated = vec![arrival.ticket];
            return Some((arrival, seated));
        }
        let share = self.shares.get_mut(&id)?;
        if !share.queues.push(queue, arrival.ticket, width) {
            return None;
        }
        share.waiting += 1;
        self.waiting += 1;
        // It may fit where a wider one before it does not.
        Some((arrival, self.seat_waiting()))
    }

    /// A request has ended, or waits no longer. Returns the requests that got seats by that.
    pub fn leave(&mut self, arrival: Arrival) -> Vec<Ticket> {
        // A level is there for as long as it has requests.
        let Some(share) = self.shares.get_mut(&arrival.level) else { return Vec::new() };
        let held = share.held();
        if share.queues.remove(arrival.queue, arrival.ticket) {
            share.waiting -= 1;
            self.waiting -= 1;
        } else {
            share.queues.unseat(arrival.queue, arrival.width);
            share.taken -= arrival.width;
        }
        let is_over = !share.is_configured && share.taken + share.waiting == 0;
        self.held = self.held - held + if is_over { 0 } else { share.held() };
        if is_over {
            self.shares.remove(&arrival.level);
        }
        self.seat_waiting()
    }

    /// Whether a request may sit down at once: no request of its level waits, and if it would borrow, nobody waits for
    /// seats that others have.
    fn is_free(&self, share: &Share, width: usize) -> bool {
        let borrows = !share.level.is_exempt && share.taken + width > share.level.own;
        let passes_over =
            share.waiting > 0 || (borrows && self.waiting > 0 && self.shares.values().any(Share::is_hungry));
        !passes_over && self.fits(share, width)
    }

    /// Whether there are seats, apart from the seats that other levels have or keep.
    fn fits(&self, share: &Share, width: usize) -> bool {
        let (level, taken) = (&share.level, share.taken + width);
        let has_room = taken <= level.most && self.held - share.held() + taken <= self.total;
        level.is_exempt || taken <= level.kept || has_room || share.is_alone(width)
    }

    fn seat(&mut self, level: LevelId, queue: usize, width: usize) {
        let Some(share) = self.shares.get_mut(&level) else { return };
        let held = share.held();
        share.taken += width;
        share.queues.seat(queue, width);
        self.held = self.held - held + share.held();
    }

    fn seat_waiting(&mut self) -> Vec<Ticket> {
        let mut seated = Vec::new();
        while let Some((level, queue, width)) = self.next() {
            if let Some(share) = self.shares.get_mut(&level) {
                share.waiting -= 1;
                self.waiting -= 1;
                seated.extend(share.queues.pop(queue));
            }
            self.seat(level, queue, width);
        }
        seated
    }

    /// The next request that gets seats: its level, queue and width.
    fn next(&self) -> Option<(LevelId, usize, usize)> {
        if self.waiting == 0 {
            return None;
        }
        let hungry = self.shares.values().filter(|share| share.is_hungry());
        let mut hungry: Vec<_> =
            hungry.filter_map(|share| share.queues.next().map(|(queue, width)| (share, queue, width))).collect();
        // By what part of its own seats a level would have; the fractions are compared without a division.
        hungry.sort_by(|(a, _, a_width), (b, _, b_width)| {
            ((a.taken + a_width) * b.level.own).cmp(&((b.taken + b_width) * a.level.own))
        });
        let mut somebody_waits = false;
        for (share, queue, width) in hungry {
            // Seats that become free are saved up for the levels that wait ahead of this one.
            if somebody_waits && share.taken + width > share.level.own && !share.is_alone(width) {
                return None;
            }
            if self.fits(share, width) {
                return Some((share.level.id, queue, width));
            }
            somebody_waits = true;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{DefaultHasher, Hash, Hasher};

    use proptest::prelude::*;

    use super::*;
    use crate::flow::{
        queues::{Queuing, deal},
        table::Table,
    };

    const SEATS: usize = 600;
    /// All but the exempt one.
    const LIMITED: [&str; 7] =
        ["system", "node-high", "leader-election", "workload-high", "workload-low", "global-default", "catch-all"];

    fn hash(flow: u64) -> u64 {
        let mut hasher = DefaultHasher::new();
        flow.hash(&mut hasher);
        hasher.finish()
    }

    /// A server with a record of which requests wait and which have seats, to be compared with its own counts.
    struct Model {
        levels: Vec<Arc<Level>>,
        seats: Seats,
        arrivals: Vec<(Arrival, bool)>,
    }

    impl Model {
        fn new(seats: usize) -> Self {
            let levels = Table::of_defaults(seats).levels;
            Self { seats: Seats::new(seats, &levels), levels, arrivals: Vec::new() }
        }

        fn level(&self, name: &str) -> Arc<Level> {
            self.levels.iter().find(|level| level.name == name).unwrap().clone()
        }

        /// True if it was not refused.
        fn arrive(&mut self, level: &str, flow: u64, width: usize) -> bool {
            let level = self.level(level);
            let Some((arrival, seated)) = self.seats.arrive(&level, hash(flow), width) else { return false };
            self.arrivals.push((arrival, false));
            self.note(&seated);
            true
        }

        fn leave(&mut self, index: usize) {
            let (arrival, _) = self.arrivals.remove(index);
            let seated = self.seats.leave(arrival);
            self.note(&seated);
        }

        /// Changes one level, or takes it away.
        fn change(&mut self, name: &str, change: impl FnOnce(Level) -> Option<Level>) {
            let index = self.levels.iter().position(|level| level.name == name).unwrap();
            let mut levels = self.levels.clone();
            match change(Level::clone(&levels[index])) {
                Some(level) => {
                    levels[index] = Arc::new(level);
                    self.levels.clone_from(&levels);
                }
                // Requests that were found to belong to it before may still arrive.
                None => drop(levels.remove(index)),
            }
            let seated = self.seats.configure(&levels);
            self.note(&seated);
        }

        fn note(&mut self, seated: &[Ticket]) {
            for ticket in seated {
                let (_, is_seated) = self.arrivals.iter_mut().find(|(arrival, _)| arrival.ticket == *ticket).unwrap();
                assert!(!std::mem::replace(is_seated, true), "seated twice");
            }
            self.check();
        }

        fn of(&self, level: LevelId, is_seated: bool) -> impl Iterator<Item = &Arrival> {
            let of =
                self.arrivals.iter().filter(move |(arrival, seated)| arrival.level == level && *seated == is_seated);
            of.map(|(arrival, _)| arrival)
        }

        fn taken(&self, level: &str) -> usize {
            self.of(self.level(level).id, true).map(|arrival| arrival.width).sum()
        }

        fn waiting(&self, level: &str) -> usize {
            self.of(self.level(level).id, false).count()
        }

        fn check(&self) {
            let mut counts: BTreeMap<LevelId, (usize, usize)> = BTreeMap::new();
            for (arrival, is_seated) in &self.arrivals {
                let (taken, waiting) = counts.entry(arrival.level).or_default();
                *(if *is_seated { taken } else { waiting }) += if *is_seated { arrival.width } else { 1 };
            }
            for (id, share) in &self.seats.shares {
                let (taken, waiting) = counts.get(id).copied().unwrap_or_default();
                assert_eq!((share.taken, share.waiting), (taken, waiting), "{}", share.level.name);
                if let Some((_, width)) = share.queues.next() {
                    assert!(taken + width > share.level.kept, "{} waits for seats that it keeps", share.level.name);
                }
            }
            assert_eq!(self.seats.held, self.seats.shares.values().map(Share::held).sum::<usize>());
            assert!(self.seats.next().is_none(), "somebody waits beside free seats");
        }

        /// Ends one request that is worked on; false if there is none.
        fn finish(&mut self, which: impl Fn(&Arrival) -> bool) -> bool {
            let found = self.arrivals.iter().position(|(arrival, seated)| *seated && which(arrival));
            found.map(|index| self.leave(index)).is_some()
        }

        fn finish_all(&mut self) {
            while self.finish(|_| true) {}
            assert!(self.arrivals.is_empty(), "somebody waits for ever");
            assert!(self.seats.shares.values().all(|share| share.taken == 0 && share.waiting == 0));
        }
    }

    fn level() -> impl Strategy<Value = &'static str> {
        prop::sample::select(&LIMITED[..])
    }

    proptest! {
        #[test]
        fn no_seat_is_lost_or_given_twice(
            seats in 1_usize..60,
            steps in prop::collection::vec((level(), 0_u64..8, 1_usize..4, any::<prop::sample::Index>(), 0..5), 1..300),
        ) {
            let mut model = Model::new(seats);
            for (level, flow, width, index, action) in steps {
                if action < 3 {
                    model.arrive(level, flow, width.min(model.level(level).own));
                } else if !model.arrivals.is_empty() {
                    model.leave(index.index(model.arrivals.len()));
                }
                prop_assert!(model.seats.held <= model.seats.total, "a seat is given twice");
            }
            model.finish_all();
        }

        #[test]
        fn whoever_waits_while_levels_change_is_served(
            seats in 1_usize..60,
            steps in prop::collection::vec((level(), 0_u64..8, 1_usize..9, any::<prop::sample::Index>(), 0..8), 1..300),
        ) {
            let mut model = Model::new(seats);
            for (level, flow, width, index, action) in steps {
                match action {
                    0..=3 => {
                        model.arrive(level, flow, width.min(model.level(level).own));
                    }
                    4 => model.change(level, |_| None),
                    5 => model.change(level, |old| {
                        let queuing = Queuing { queues: width, hand: 1, length_max: 5 };
                        Some(Level { own: width, kept: 1, most: width + 1, queuing, ..old })
                    }),
                    _ if model.arrivals.is_empty() => {}
                    _ => model.leave(index.index(model.arrivals.len())),
                }
            }
            model.finish_all();
        }

        #[test]
        fn a_level_gets_its_own_seats_back(owner in level(), borrower in level()) {
            prop_assume!(owner != borrower);
            let mut model = Model::new(SEATS);
            let mut flow = 0;
            while model.waiting(borrower) == 0 && model.arrive(borrower, flow, 1) {
                flow += 1;
            }
            let own = model.level(owner).own;
            for flow in 0..own as u64 {
                // A level without queues lends nothing, so its requests are not refused either.
                prop_assert!(model.arrive(owner, flow, 1));
            }
            let borrower = model.level(borrower);
            while model.taken(owner) < own {
                let before = model.taken(&borrower.name);
                prop_assert!(model.finish(|arrival| arrival.level == borrower.id));
                prop_assert!(model.taken(&borrower.name) < before, "a borrower sat down before the owner");
            }
        }

        #[test]
        fn a_flow_that_sends_much_does_not_starve_another(
            level in prop::sample::select(&LIMITED[..6]),
            quiet in 1_u64..1000,
        ) {
            let mut model = Model::new(SEATS);
            let queuing = model.level(level).queuing;
            let hand = |flow: u64| {
                let mut hand = vec![0; queuing.hand];
                deal(hash(flow), queuing.queues, &mut hand);
                hand
            };
            prop_assume!(hand(quiet).iter().any(|queue| !hand(0).contains(queue)));
            while model.arrive(level, 0, 1) {}
            prop_assert!(model.arrive(level, quiet, 1), "the flood fills all queues");
            let quiet = model.seats.tickets;
            prop_assert!(model.finish(|_| true));
            prop_assert!(model.arrivals.iter().any(|(arrival, seated)| arrival.ticket == quiet && *seated));
        }
    }

    #[test]
    fn lent_seats_are_all_but_what_the_others_keep() {
        let mut model = Model::new(SEATS);
        let mut flow = 0;
        while model.waiting("global-default") == 0 {
            model.arrive("global-default", flow, 1);
            flow += 1;
        }
        // 602 seats less the seats that the others keep: 50, 73, 25, 49, 24 and 13.
        assert_eq!(model.taken("global-default"), 368);
        // No request waits for seats that are kept.
        assert!((0..73).all(|flow| model.arrive("node-high", flow, 1)));
        assert_eq!((model.taken("node-high"), model.waiting("node-high")), (73, 0));
    }

    #[test]
    fn who_may_borrow_no_more_keeps_nobody_else_from_it() {
        let mut model = Model::new(SEATS);
        model.change("system", |level| Some(Level { most: 80, ..level }));
        while model.waiting("system") == 0 {
            model.arrive("system", 0, 1);
        }
        assert_eq!(model.taken("system"), 80);
        assert!((0..200).all(|flow| model.arrive("global-default", flow, 1)));
        assert_eq!((model.taken("global-default"), model.waiting("global-default")), (200, 0));
        // A higher limit counts at once.
        model.change("system", |level| Some(Level { most: 81, ..level }));
        assert_eq!(model.taken("system"), 81);
    }

    #[test]
    fn the_exempt_level_never_waits_and_takes_back_its_own_seats() {
        let mut model = Model::new(SEATS);
        while model.waiting("workload-low") == 0 {
            model.arrive("workload-low", 0, 1);
        }
        assert!((0..1000).all(|_| model.arrive("exempt", 0, 1)));
        assert_eq!((model.taken("exempt"), model.waiting("exempt")), (1000, 0));
        let held = model.seats.held;
        model.change("exempt", |level| Some(Level { own: 100, kept: 50, ..level }));
        assert_eq!(model.seats.held, held + 100);
    }
}
