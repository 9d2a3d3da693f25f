//! The priority levels: what PriorityLevelConfigurations say of the seats that they share.

use http::HeaderValue;
use keelstone_machinery::meta;
use serde_json::Value;

use super::queues::{HAND_MAX, Queuing};

/// The one level without limits.
pub const EXEMPT: &str = "exempt";

const SHARES_DEFAULT: usize = 30;

/// Names a level for as long as it is configured. None is given twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LevelId(pub u64);

/// The settings that an object gives its priority level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    is_exempt: bool,
    pub shares: usize,
    lends_percent: usize,
    /// `None`: the level borrows as many seats as other levels lend.
    borrows_percent: Option<usize>,
    queuing: Queuing,
}

/// A level of a server with a certain number of seats.
#[derive(Clone, Debug)]
pub struct Level {
    pub id: LevelId,
    pub name: String,
    /// The UID of the level's object; empty while the object does not exist.
    pub uid: HeaderValue,
    /// The level's requests never wait.
    pub is_exempt: bool,
    /// The level's share of the server's seats.
    pub own: usize,
    /// The part of its own seats that it never lends.
    pub kept: usize,
    /// The most seats that it may have, with borrowed ones.
    pub most: usize,
    pub queuing: Queuing,
}

impl Terms {
    /// `None` for an object that cannot be understood.
    pub fn read(name: &str, level: &Value) -> Option<Self> {
        let (spec, is_exempt) = (&level["spec"], name == EXEMPT);
        if (spec["type"] == "Exempt") != is_exempt || (!is_exempt && !spec["limited"].is_object()) {
            return None;
        }
        let limits = &spec[if is_exempt { "exempt" } else { "limited" }];
        let shares = if is_exempt { 0 } else { SHARES_DEFAULT };
        let borrows = &limits["borrowingLimitPercent"];
        Some(Self {
            is_exempt,
            shares: number(&limits["nominalConcurrencyShares"], shares)?,
            lends_percent: number(&limits["lendablePercent"], 0)?.min(100),
            borrows_percent: if borrows.is_null() { None } else { Some(number(borrows, 0)?) },
            queuing: if is_exempt { Queuing::NONE } else { queuing(&limits["limitResponse"])? },
        })
    }

    /// The level on a server that works on `seats` requests at once, where all levels have `shares` shares. A limited
    /// level has at least one seat, or its requests would never end.
    pub fn level(&self, id: LevelId, object: &Value, seats: usize, shares: usize) -> Level {
        let least = usize::from(!self.is_exempt);
        let own = (seats * self.shares).div_ceil(shares.max(1)).max(least);
        let part = |percent: usize| (own * percent + 50) / 100;
        Level {
            id,
            name: meta::name(object).to_owned(),
            uid: uid(object),
            is_exempt: self.is_exempt,
            own,
            kept: (own - part(self.lends_percent)).max(least),
            most: self.borrows_percent.map_or(usize::MAX, |percent| own + part(percent)),
            queuing: self.queuing,
        }
    }
}

impl Level {
    /// The remains of a level that is configured no more: enough seats for its last requests to end.
    pub fn retired(&self) -> Self {
        Self { own: 1, kept: 1, most: usize::MAX, ..self.clone() }
    }
}

/// The uid of an object as answers show it.
pub fn uid(object: &Value) -> HeaderValue {
    HeaderValue::from_str(meta::uid(object)).unwrap_or(HeaderValue::from_static(""))
}

fn number(value: &Value, default: usize) -> Option<usize> {
    match value {
        Value::Null => Some(default),
        // All of them are 32 bits wide in the API, so products of them never overflow here.
        value => u32::try_from(value.as_u64()?).ok().map(|number| number as usize),
    }
}

fn queuing(response: &Value) -> Option<Queuing> {
    if response["type"] == "Reject" {
        return Some(Queuing::NONE);
    }
    let of = |field: &str| number(&response["queuing"][field], 0);
    let (queues, hand, length_max) = (of("queues")?, of("handSize")?, of("queueLengthLimit")?);
    let can_be_dealt = (1..=queues.min(HAND_MAX)).contains(&hand);
    can_be_dealt.then_some(Queuing { queues, hand, length_max })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn limited(limited: &Value) -> Option<Terms> {
        Terms::read("a", &json!({"spec": {"type": "Limited", "limited": limited}}))
    }

    fn seats(terms: &Terms, seats: usize, shares: usize) -> (usize, usize, usize) {
        let level = terms.level(LevelId(1), &Value::Null, seats, shares);
        (level.own, level.kept, level.most)
    }

    #[test]
    fn seats_follow_from_shares_lending_and_borrowing() {
        let reject = json!({"type": "Reject"});
        let terms = limited(&json!({"limitResponse": reject})).unwrap();
        assert_eq!((terms.shares, terms.queuing), (30, Queuing::NONE));
        assert_eq!(seats(&terms, 600, 245), (74, 74, usize::MAX));
        let terms = json!({"limitResponse": reject, "nominalConcurrencyShares": 30, "lendablePercent": 33,
                           "borrowingLimitPercent": 50});
        assert_eq!(seats(&limited(&terms).unwrap(), 600, 245), (74, 50, 111));
        let nothing = json!({"limitResponse": reject, "nominalConcurrencyShares": 0, "borrowingLimitPercent": 0});
        assert_eq!(seats(&limited(&nothing).unwrap(), 600, 245), (1, 1, 1));
        let exempt =
            json!({"spec": {"type": "Exempt", "exempt": {"nominalConcurrencyShares": 5, "lendablePercent": 50}}});
        assert_eq!(seats(&Terms::read(EXEMPT, &exempt).unwrap(), 600, 245), (13, 6, usize::MAX));
    }

    #[test]
    fn what_cannot_be_is_no_level() {
        let queues = |queues: i64, hand: i64| {
            let queuing = json!({"queues": queues, "handSize": hand, "queueLengthLimit": 50});
            limited(&json!({"limitResponse": {"type": "Queue", "queuing": queuing}})).is_some()
        };
        assert!(queues(1, 1) && queues(10_000_000, 2));
        assert!(!queues(0, 0) && !queues(4, 5) && !queues(4, 0) && !queues(-1, 1) && !queues(64, HAND_MAX as i64 + 1));
        assert_eq!(limited(&json!({"nominalConcurrencyShares": "x", "limitResponse": {"type": "Reject"}})), None);
        for odd in [json!(null), json!({"spec": 1}), json!({"spec": {"type": "Exempt"}})] {
            assert_eq!(Terms::read("a", &odd), None, "{odd}");
        }
    }
}
