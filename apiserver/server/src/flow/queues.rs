//! The queues of one level: many flows share them, and none can fill them all.
//!
//! Each flow may stand in a few queues, its hand, which it shares with others only in part (shuffle sharding): a flow
//! that floods its hand leaves others a queue that it is not in. The queue whose requests have the fewest seats goes
//! first, so that all waiting flows get equal numbers of seats, however long their requests take.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::seats::Ticket;

/// The most queues of a hand. A flow's number has 60 bits to choose them, which is enough for 15.
pub const HAND_MAX: usize = 15;

/// How the requests of a level wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queuing {
    pub queues: usize,
    /// How many of the queues one flow may stand in.
    pub hand: usize,
    /// Requests that wait in one queue; more are refused.
    pub length_max: usize,
}

impl Queuing {
    /// A queue without places: a request that finds no seat is refused.
    pub const NONE: Self = Self { queues: 1, hand: 1, length_max: 0 };
}

#[derive(Default)]
struct Queue {
    /// In the order of their tickets, with the seats that they need.
    waiting: VecDeque<(Ticket, usize)>,
    seats_taken: usize,
    /// When it was last its turn, or when the first came to it.
    turn: u64,
}

/// By what a queue comes before another: the seats of its requests, and its last turn.
type Order = (usize, u64, usize);

impl Queue {
    /// `None` if nobody waits in it.
    fn order(&self, number: usize) -> Option<Order> {
        (!self.waiting.is_empty()).then_some((self.seats_taken, self.turn, number))
    }
}

pub struct Queues {
    queuing: Queuing,
    /// Only the queues in which requests wait, or whose requests have seats. So a level may have millions of queues.
    busy: BTreeMap<usize, Queue>,
    /// The queues in which requests wait.
    order: BTreeSet<Order>,
    turns: u64,
}

impl Queues {
    pub fn new(queuing: Queuing) -> Self {
        Self { queuing, busy: BTreeMap::new(), order: BTreeSet::new(), turns: 0 }
    }

    /// From now on there are other queues. A waiting request stays in its queue.
    pub fn configure(&mut self, queuing: Queuing) {
        self.queuing = queuing;
    }

    /// The queue for a request of `flow`: the emptiest of its hand, and of equals the one that was idle longest.
    pub fn choose(&self, flow: u64) -> usize {
        let load = |queue: &usize| {
            self.busy.get(queue).map_or((0, 0, 0), |queue| (queue.waiting.len(), queue.seats_taken, queue.turn))
        };
        let mut hand = [0; HAND_MAX];
        let hand = &mut hand[..self.queuing.hand];
        deal(flow, self.queuing.queues, hand);
        hand.iter().copied().min_by_key(load).unwrap_or(0)
    }

    /// Puts a request at the end of a queue; false if that is full.
    pub fn push(&mut self, queue: usize, ticket: Ticket, width: usize) -> bool {
        let length = self.busy.get(&queue).map_or(0, |queue| queue.waiting.len());
        let has_room = length < self.queuing.length_max;
        if has_room {
            self.change(queue, |queue| {
                debug_assert!(
                    queue.waiting.back().is_none_or(|(last, _)| *last < ticket),
                    "tickets in a queue only grow"
                );
                queue.waiting.push_back((ticket, width));
            });
        }
        has_room
    }

    /// The queue whose turn it is, and the seats that its first request needs.
    pub fn next(&self) -> Option<(usize, usize)> {
        let (_, _, queue) = self.order.first()?;
        let (_, width) = self.busy.get(queue)?.waiting.front()?;
        Some((*queue, *width))
    }

    /// Takes the first request out of a queue.
    pub fn pop(&mut self, queue: usize) -> Option<Ticket> {
        Some(self.change(queue, |queue| queue.waiting.pop_front())?.0)
    }

    /// Takes a request out of its queue before its turn; false if it does not wait there.
    pub fn remove(&mut self, queue: usize, ticket: Ticket) -> bool {
        self.change(queue, |queue| {
            let found = queue.waiting.binary_search_by_key(&ticket, |(ticket, _)| *ticket);
            found.is_ok_and(|at| queue.waiting.remove(at).is_some())
        })
    }

    /// A request of this queue has got its seats.
    pub fn seat(&mut self, queue: usize, width: usize) {
        self.turns += 1;
        let turn = self.turns;
        self.change(queue, |queue| {
            queue.turn = turn;
            queue.seats_taken += width;
        });
    }

    pub fn unseat(&mut self, queue: usize, width: usize) {
        self.change(queue, |queue| queue.seats_taken -= width);
    }

    /// Changes a queue, and keeps its place among the others.
    fn change<T>(&mut self, number: usize, change: impl FnOnce(&mut Queue) -> T) -> T {
        let turn = self.turns;
        let queue = self.busy.entry(number).or_insert_with(|| Queue { turn, ..Queue::default() });
        if let Some(order) = queue.order(number) {
            self.order.remove(&order);
        }
        let done = change(queue);
        if let Some(order) = queue.order(number) {
            self.order.insert(order);
        } else if queue.seats_taken == 0 {
            self.busy.remove(&number);
        }
        done
    }
}

/// Deals a hand of different queues in their order, the same for the same flow.
pub(super) fn deal(flow: u64, queues: usize, hand: &mut [usize]) {
    debug_assert!(hand.len() <= queues, "a hand has more queues than there are");
    let mut rest = flow;
    for dealt in 0..hand.len() {
        let left = (queues - dealt) as u64;
        let mut card = usize::try_from(rest % left).unwrap_or(0);
        rest /= left;
        // Cards that are dealt already are not counted: the card is that many places further on.
        let mut at = 0;
        while at < dealt && hand[at] <= card {
            card += 1;
            at += 1;
        }
        hand.copy_within(at..dealt, at + 1);
        hand[at] = card;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUEUING: Queuing = Queuing { queues: 64, hand: 6, length_max: 50 };

    fn dealt<const HAND: usize>(flow: u64, queues: usize) -> [usize; HAND] {
        let mut hand = [0; HAND];
        deal(flow, queues, &mut hand);
        hand
    }

    #[test]
    fn a_hand_is_made_of_different_queues_and_differs_from_others() {
        let flow = |i: u64| i.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let hands: Vec<[usize; 6]> = (0..1000).map(|i| dealt(flow(i), 64)).collect();
        for hand in &hands {
            assert!(hand.windows(2).all(|pair| pair[0] < pair[1]) && hand[5] < 64, "{hand:?}");
        }
        assert_eq!(hands.iter().filter(|hand| **hand == hands[1]).count(), 1);
        assert_eq!(dealt(7, 1), [0]);
        assert_eq!(dealt(u64::MAX, 4), [0, 1, 2, 3]);
    }

    #[test]
    fn a_queue_takes_its_length_and_not_one_more() {
        let mut queues = Queues::new(QUEUING);
        let length = QUEUING.length_max as u64;
        assert!((0..length).all(|ticket| queues.push(3, ticket, 1)));
        assert!(!queues.push(3, length, 1));
        assert!(queues.remove(3, 5) && !queues.remove(3, 5));
        assert!(queues.push(3, length, 1));
    }

    #[test]
    fn who_has_fewer_seats_goes_first_and_equals_take_turns() {
        let mut queues = Queues::new(QUEUING);
        for ticket in 0..6 {
            queues.push(usize::from(ticket >= 3), ticket, 1);
        }
        let mut order = Vec::new();
        while let Some((queue, width)) = queues.next() {
            order.push(queues.pop(queue).unwrap());
            queues.seat(queue, width);
        }
        assert_eq!(order, [0, 3, 1, 4, 2, 5]);
        // The first queue's requests end, those of the second stay.
        (0..3).for_each(|_| queues.unseat(0, 1));
        queues.push(1, 10, 1);
        queues.push(0, 11, 1);
        assert_eq!(queues.next(), Some((0, 1)));
    }

    #[test]
    fn a_queue_that_was_idle_does_not_pass_one_that_waits() {
        let mut queues = Queues::new(QUEUING);
        queues.seat(0, 1);
        queues.push(1, 1, 9);
        queues.unseat(0, 1);
        queues.push(0, 2, 1);
        assert_eq!(queues.next(), Some((0, 1)), "equals go by their numbers");
        queues.pop(0);
        queues.seat(0, 1);
        queues.unseat(0, 1);
        queues.push(0, 3, 1);
        assert_eq!(queues.next(), Some((1, 9)));
    }

    #[test]
    fn who_waits_stays_when_its_queue_goes() {
        let mut queues = Queues::new(QUEUING);
        assert!(queues.push(63, 1, 1));
        queues.configure(Queuing::NONE);
        assert!(!queues.push(0, 2, 1));
        assert_eq!(queues.next(), Some((63, 1)));
        assert_eq!((queues.pop(63), queues.next()), (Some(1), None));
        assert!(queues.busy.is_empty() && queues.order.is_empty());
    }
}
