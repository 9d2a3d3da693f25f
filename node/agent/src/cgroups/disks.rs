//! What a cgroup has read from and written to each block device.
#![allow(clippy::disallowed_methods)] // the kernel's interface

use std::{collections::BTreeMap, fs};

use super::{files::is_unified, usage::folder};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskIo {
    pub reads: u64,
    pub read_bytes: u64,
    pub writes: u64,
    pub written_bytes: u64,
}

/// By the device's path, such as `/dev/sda`. Empty if the cgroup has no controller for I/O.
pub fn of(path: &str) -> BTreeMap<String, DiskIo> {
    let read = |file: &str| fs::read_to_string(folder("blkio", path).join(file)).unwrap_or_default();
    let by_number = match is_unified() {
        true => unified(&read("io.stat")),
        false => split(&read("blkio.throttle.io_serviced"), &read("blkio.throttle.io_service_bytes")),
    };
    let named = |(number, io): (String, DiskIo)| {
        let device = fs::read_link(format!("/sys/dev/block/{number}")).ok()?;
        Some((format!("/dev/{}", device.file_name()?.to_str()?), io))
    };
    by_number.into_iter().filter_map(named).collect()
}

/// Lines such as `8:0 rbytes=1 wbytes=2 rios=3 wios=4`.
fn unified(stat: &str) -> BTreeMap<String, DiskIo> {
    let device = |line: &str| {
        let count = |name| line.split(' ').find_map(|pair| pair.strip_prefix(name)?.parse().ok()).unwrap_or(0);
        let [reads, read_bytes, writes, written_bytes] = ["rios=", "rbytes=", "wios=", "wbytes="].map(count);
        Some((line.split_once(' ')?.0.to_owned(), DiskIo { reads, read_bytes, writes, written_bytes }))
    };
    stat.lines().filter_map(device).collect()
}

/// Lines such as `8:0 Read 3`, in both files.
fn split(calls: &str, bytes: &str) -> BTreeMap<String, DiskIo> {
    let device = |line: &str| {
        let (number, _) = line.split_once(" Read ")?;
        let count = |(text, what): (&str, &str)| {
            let start = format!("{number} {what} ");
            text.lines().find_map(|line| line.strip_prefix(&start)?.parse().ok()).unwrap_or(0)
        };
        let [reads, read_bytes, writes, written_bytes] =
            [(calls, "Read"), (bytes, "Read"), (calls, "Write"), (bytes, "Write")].map(count);
        Some((number.to_owned(), DiskIo { reads, read_bytes, writes, written_bytes }))
    };
    calls.lines().filter_map(device).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_count_the_same() {
        let expected =
            BTreeMap::from([("8:0".into(), DiskIo { reads: 3, read_bytes: 1, writes: 4, written_bytes: 2 })]);
        assert_eq!(unified("8:0 rbytes=1 wbytes=2 rios=3 wios=4 dbytes=0 dios=0\n"), expected);
        assert_eq!(split("8:0 Read 3\n8:0 Write 4\n8:0 Total 7\nTotal 7\n", "8:0 Read 1\n8:0 Write 2\n"), expected);
    }
}
