use std::{collections::BTreeMap, fmt::Write, io, time::Duration};

use tokio::time::Instant;

use super::{DesiredItems, Frame, Part, listing};
use crate::{constants::EMPTIED_MS_MIN, nft::PacketFilter};

/// Keeps a table of the kernel as its owners want it.
pub struct Keeper {
    frame: Frame,
    desired: DesiredItems,
    state: State,
    /// The last write failed: somebody may have changed the table so that no difference fits.
    has_failed: bool,
    /// Chains that are in the table but no longer used, and since when.
    emptied: BTreeMap<Box<str>, Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The kernel's table is to be read first.
    Unknown,
    /// The table is to be made anew, in one transaction with all that is wanted.
    Missing,
    Known,
}

impl Keeper {
    pub fn new(frame: Frame) -> Self {
        let (desired, emptied) = (DesiredItems::default(), BTreeMap::new());
        Self { frame, desired, state: State::Unknown, has_failed: false, emptied }
    }

    /// Family and name.
    pub fn name(&self) -> &str {
        &self.frame.table
    }

    /// Nothing is known of the table (any more): call [`Keeper::read`], and then put all parts again.
    pub fn is_unknown(&self) -> bool {
        self.state == State::Unknown
    }

    /// Reads the kernel's table and forgets what was wanted. After a write that failed the table is not read, but made anew.
    ///
    /// # Errors
    /// If `nft` cannot be run.
    pub async fn read(&mut self, filter: &dyn PacketFilter) -> io::Result<()> {
        let listing = match self.has_failed {
            true => None,
            false => filter.list(&format!("table {}", self.frame.table)).await?,
        };
        let found = listing.map(|text| listing::read(&self.frame, &text)).transpose();
        let found = found.unwrap_or_else(|error| {
            tracing::warn!(table = self.frame.table, %error, "an nftables table cannot be read: recreating it");
            None
        });
        self.emptied.clear();
        (self.state, self.desired) = match found.flatten() {
            Some(found) => (State::Known, DesiredItems::beside(found)),
            None => (State::Missing, DesiredItems::default()),
        };
        Ok(())
    }

    /// Replaces what an owner wants.
    pub fn put(&mut self, owner: &str, part: Part) {
        self.desired.put(owner, part);
    }

    pub fn owners(&self) -> Vec<String> {
        self.desired.owners().map(|owner| owner.to_string()).collect()
    }

    /// Writes what has changed, if anything has, in one transaction.
    ///
    /// # Errors
    /// If that fails. The table is then as it was, and unknown.
    pub async fn write(&mut self, filter: &dyn PacketFilter, now: Instant) -> io::Result<()> {
        let changes = self.desired.take_changes();
        let mut transaction = if self.state == State::Missing { self.frame.fresh() } else { String::new() };
        transaction += &changes.transaction(&self.frame.table);
        if !transaction.is_empty() {
            let written = filter.run(transaction).await;
            self.has_failed = written.is_err();
            if let Err(error) = written {
                self.state = State::Unknown;
                return Err(error);
            }
        }
        self.state = State::Known;
        for chain in changes.filled() {
            self.emptied.remove(chain);
        }
        self.emptied.extend(changes.emptied().map(|chain| (chain.into(), now)));
        Ok(())
    }

    /// When [`Keeper::tidy`] has something to do.
    pub fn tidy_at(&self) -> Option<Instant> {
        if self.state != State::Known {
            return None;
        }
        self.emptied.values().min().map(|since| *since + Duration::from_millis(EMPTIED_MS_MIN))
    }

    /// Deletes chains that have been out of use for long enough.
    ///
    /// # Errors
    /// If that fails; they can be deleted later.
    pub async fn tidy(&mut self, filter: &dyn PacketFilter, now: Instant) -> io::Result<()> {
        let age_min = Duration::from_millis(EMPTIED_MS_MIN);
        let old = self.emptied.iter().filter(|(_, since)| now >= **since + age_min);
        let old: Vec<Box<str>> = old.map(|(chain, _)| chain.clone()).collect();
        if old.is_empty() || self.state != State::Known {
            return Ok(());
        }
        let mut transaction = String::new();
        for chain in &old {
            let _ = writeln!(transaction, "delete chain {} {chain}", self.frame.table);
        }
        let deleted = filter.run(transaction).await;
        for chain in old {
            match deleted {
                Ok(()) => drop(self.emptied.remove(&chain)),
                Err(_) => drop(self.emptied.insert(chain, now)),
            }
        }
        deleted
    }

    /// Checks that the table is still there; if not, it is unknown from here on.
    ///
    /// # Errors
    /// If the kernel cannot be asked.
    pub async fn check_presence(&mut self, filter: &dyn PacketFilter) -> io::Result<()> {
        if self.state == State::Known && !filter.has_chain(&self.frame.table, &self.frame.mark()).await? {
            tracing::warn!(table = self.frame.table, "an nftables table was deleted by another program: recreating it");
            self.state = State::Unknown;
        }
        Ok(())
    }

    #[deprecated(since = "0.2.0", note = "use `check_presence`")]
    pub async fn look(&mut self, filter: &dyn PacketFilter) -> io::Result<()> {
        self.check_presence(filter).await
    }
}
