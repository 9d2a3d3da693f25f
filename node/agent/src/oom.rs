//! The event `SystemOOM`: the kernel has killed a process because the whole machine, not a cgroup, ran out of memory.
#![allow(clippy::disallowed_methods)] // the kernel's log

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    os::unix::fs::OpenOptionsExt,
    sync::Arc,
    time::Duration,
};

use keelstone_client::EventType;

use crate::{
    agent::Shared,
    constants::{KERNEL_RECORD_BYTES_MAX, KERNEL_RECORDS_MAX, PRESSURE_POLL_S},
    node_events::note_incident,
};

pub async fn watch_forever(shared: Arc<Shared>) {
    let opened = File::options().read(true).custom_flags(libc::O_NONBLOCK).open("/dev/kmsg");
    let mut log = match opened.and_then(|mut log| log.seek(SeekFrom::End(0)).map(|_| log)) {
        Ok(log) => log,
        Err(error) => return tracing::info!(%error, "/dev/kmsg cannot be read: SystemOOM events will not be reported"),
    };
    loop {
        tokio::time::sleep(Duration::from_secs(PRESSURE_POLL_S)).await;
        for message in kills(&mut log) {
            note_incident(&shared, EventType::Warning, "SystemOOM", message);
        }
    }
}

/// The messages for the new records of the log, which gives one with each read.
fn kills(log: &mut impl Read) -> Vec<String> {
    let (mut record, mut found) = (vec![0; KERNEL_RECORD_BYTES_MAX], Vec::new());
    for _ in 0..KERNEL_RECORDS_MAX {
        match log.read(&mut record) {
            Ok(length @ 1..) => found.extend(kill(&String::from_utf8_lossy(&record[..length]))),
            // The kernel has overwritten records; the next read has the oldest that is left.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            _ => break,
        }
    }
    found
}

fn kill(record: &str) -> Option<String> {
    let fields = record.split_once(';')?.1.strip_prefix("oom-kill:")?.split_once(",global_oom,")?.1;
    let (name, rest) = fields.split_once(",task=")?.1.rsplit_once(",pid=")?;
    Some(format!("System OOM encountered, victim process: {name}, pid: {}", rest.split(',').next()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MACHINE: &[u8] = b"6,9,1,-;oom-kill:constraint=CONSTRAINT_NONE,nodemask=(null),cpuset=/,mems_allowed=0,\
                             global_oom,task_memcg=/kubepods/x,task=java,pid=42,uid=0\n";
    const CGROUP: &[u8] = b"6,8,1,-;oom-kill:constraint=CONSTRAINT_MEMCG,nodemask=(null),cpuset=/,mems_allowed=0,\
                            oom_memcg=/kubepods/x,task_memcg=/kubepods/x,task=sh,pid=7,uid=0\n";

    #[test]
    fn only_a_machine_without_memory_counts_and_a_poll_ends() {
        assert_eq!(kills(&mut CGROUP.chain(MACHINE)), ["System OOM encountered, victim process: java, pid: 42"]);
        let full = (KERNEL_RECORDS_MAX * KERNEL_RECORD_BYTES_MAX) as u64;
        let mut flooded = io::repeat(0).take(full).chain(MACHINE);
        assert_eq!([kills(&mut flooded).len(), kills(&mut flooded).len()], [0, 1]);
    }
}
