//! The memory that clients make the server hold: bodies of requests, from their first byte until the request has ended,
//! and large answers until they are read.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use keelstone_machinery::status::{ApiResult, ApiStatus};

use crate::{constants::RETRY_AFTER_S, flow::LevelId};

/// The holder of memory: a priority level and a user of it.
type Who = (LevelId, String);

/// Bytes by level, and by user within it: no level can take the memory of another.
struct Held {
    user_bytes_max: usize,
    level_bytes_max: usize,
    levels: BTreeMap<LevelId, usize>,
    users: BTreeMap<Who, usize>,
}

impl Held {
    /// Takes `bytes` bytes more; false if that is too much. A single answer always fits, or it could never be sent.
    fn take(&mut self, who: &Who, bytes: usize) -> bool {
        let level = self.levels.get(&who.0).copied().unwrap_or(0);
        let user = self.users.get(who).copied().unwrap_or(0);
        let fits = |held: usize, max: usize| held == 0 || held + bytes <= max;
        if !fits(level, self.level_bytes_max) || !fits(user, self.user_bytes_max) {
            return false;
        }
        *self.levels.entry(who.0).or_default() += bytes;
        match self.users.get_mut(who) {
            Some(user) => *user += bytes,
            None => drop(self.users.insert(who.clone(), bytes)),
        }
        true
    }

    fn give_back(&mut self, who: &Who, bytes: usize) {
        if let Some(level) = self.levels.get_mut(&who.0) {
            *level -= bytes;
            if *level == 0 {
                self.levels.remove(&who.0);
            }
        }
        if let Some(user) = self.users.get_mut(who) {
            *user -= bytes;
            if *user == 0 {
                self.users.remove(who);
            }
        }
    }
}

#[derive(Clone)]
pub struct Memory(Arc<Mutex<Held>>);

/// The memory reservation of one request, released when this is dropped.
pub struct Room {
    memory: Memory,
    who: Who,
    bytes: usize,
}

impl Memory {
    /// With the most bytes that one user, and all users of a level together, may make the server hold.
    pub fn new(user_bytes_max: usize, level_bytes_max: usize) -> Self {
        let (levels, users) = (BTreeMap::new(), BTreeMap::new());
        Self(Arc::new(Mutex::new(Held { user_bytes_max, level_bytes_max, levels, users })))
    }

    fn lock(&self) -> MutexGuard<'_, Held> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn room(&self, level: LevelId, user: &str) -> Room {
        Room { memory: self.clone(), who: (level, user.to_owned()), bytes: 0 }
    }
}

impl Room {
    /// # Errors
    /// 429 if this user, or its level, has too much already.
    pub fn grow(&mut self, bytes: usize) -> ApiResult<()> {
        if bytes > 0 && !self.memory.lock().take(&self.who, bytes) {
            let text = "Too many large requests at once, please try again later.";
            return Err(ApiStatus::too_many_requests(text, RETRY_AFTER_S));
        }
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.memory.lock().give_back(&self.who, self.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::constants::{LEVEL_BODY_BYTES_MAX, USER_BODY_BYTES_MAX};

    const LEVEL: LevelId = LevelId(1);
    const OTHER: LevelId = LevelId(2);

    #[test]
    fn a_user_and_a_level_have_their_bytes_and_not_one_more() {
        let memory = Memory::new(USER_BODY_BYTES_MAX, LEVEL_BODY_BYTES_MAX);
        let room = |user: usize| memory.room(LEVEL, &user.to_string());
        let mut held: Vec<Room> = Vec::new();
        for user in 0..LEVEL_BODY_BYTES_MAX / USER_BODY_BYTES_MAX {
            let mut own = room(user);
            own.grow(USER_BODY_BYTES_MAX).unwrap();
            assert_eq!(room(user).grow(1).unwrap_err().code, 429);
            held.push(own);
        }
        let refused = room(1000).grow(1).unwrap_err();
        assert_eq!((refused.code, refused.retry_after_s()), (429, Some(RETRY_AFTER_S)));
        memory.room(OTHER, "0").grow(USER_BODY_BYTES_MAX).unwrap();
        held.pop();
        room(1000).grow(USER_BODY_BYTES_MAX).unwrap();
        drop(held);
        assert!(memory.lock().users.is_empty() && memory.lock().levels.is_empty());
    }

    #[test]
    fn what_is_larger_than_all_bounds_has_to_be_alone() {
        let memory = Memory::new(10, 100);
        let room = |user: &str| memory.room(LEVEL, user);
        let mut large = room("ann");
        large.grow(1000).unwrap();
        assert!(room("ann").grow(1).is_err() && room("bob").grow(1).is_err());
        drop(large);
        let (mut small, mut rest) = (room("bob"), room("ann"));
        small.grow(1).unwrap();
        rest.grow(99).unwrap();
        assert!(room("ann").grow(1).is_err() && room("eve").grow(1).is_err());
    }
}
