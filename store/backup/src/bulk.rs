//! Large files on a machine whose disk and processors a running store uses too.

use std::{io, time::Duration};

use keelstone_env::DiskFile;
use tokio::time::{Instant, sleep_until};

use crate::constants::{BULK_BYTES_PER_S_MAX, UNSYNCED_BYTES_MAX};

/// Waits until `bytes`, whose transfer began at `begun`, are within [`BULK_BYTES_PER_S_MAX`].
pub async fn throttle(begun: Instant, bytes: u64) {
    sleep_until(begun + Duration::from_millis(bytes.saturating_mul(1000) / BULK_BYTES_PER_S_MAX)).await;
}

/// Writes the next `bytes` of a file, and syncs at every multiple of [`UNSYNCED_BYTES_MAX`]: the syncs of the store's log
/// wait behind all that the disk is given at once. What lies behind the last multiple stays unsynced. Blocks.
///
/// # Errors
/// If the disk fails.
pub fn write_in_steps(file: &mut dyn DiskFile, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        let room = UNSYNCED_BYTES_MAX - offset % UNSYNCED_BYTES_MAX;
        let (step, rest) = bytes.split_at(bytes.len().min(usize::try_from(room).unwrap_or(usize::MAX)));
        file.write_all_at(step, offset)?;
        (bytes, offset) = (rest, offset + step.len() as u64);
        if offset.is_multiple_of(UNSYNCED_BYTES_MAX) {
            file.sync()?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A file in memory, with the length that it had at each sync.
    #[derive(Default)]
    struct Synced {
        content: Vec<u8>,
        lengths: Vec<u64>,
    }

    impl DiskFile for Synced {
        fn len(&self) -> io::Result<u64> {
            Ok(self.content.len() as u64)
        }

        fn read_exact_at(&self, _: &mut [u8], _: u64) -> io::Result<()> {
            unreachable!()
        }

        fn write_all_at(&mut self, data: &[u8], offset: u64) -> io::Result<()> {
            assert_eq!(offset, self.len()?);
            self.content.extend(data);
            Ok(())
        }

        fn set_len(&mut self, _: u64) -> io::Result<()> {
            unreachable!()
        }

        fn sync(&mut self) -> io::Result<()> {
            self.lengths.push(self.len()?);
            Ok(())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_transfer_above_the_limit_waits() {
        let begun = Instant::now();
        throttle(begun, 3 * BULK_BYTES_PER_S_MAX).await;
        assert_eq!(begun.elapsed().as_secs(), 3);
        throttle(begun, 2 * BULK_BYTES_PER_S_MAX).await;
        assert_eq!(begun.elapsed().as_secs(), 3);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn a_file_is_synced_at_the_limit_however_its_bytes_arrive(
            sizes in prop::collection::vec(prop_oneof![Just(UNSYNCED_BYTES_MAX), 0..3 * UNSYNCED_BYTES_MAX], 0..6),
        ) {
            let (mut file, mut all) = (Synced::default(), Vec::new());
            for (fill, size) in (0_u8..).zip(sizes) {
                let bytes = vec![fill; usize::try_from(size).unwrap()];
                write_in_steps(&mut file, &bytes, all.len() as u64).unwrap();
                all.extend(bytes);
            }
            let limits = (1..=all.len() as u64 / UNSYNCED_BYTES_MAX).map(|step| step * UNSYNCED_BYTES_MAX);
            prop_assert_eq!(file.lengths, limits.collect::<Vec<_>>());
            prop_assert!(file.content == all);
        }
    }
}
