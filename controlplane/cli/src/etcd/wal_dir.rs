//! `--wal-dir`: the log on a disk of its own, behind a link in the data folder, where all tools look for it.

use std::{fs, io, os::unix::fs::symlink, path::Path};

use keelstone_env::private;

use crate::failure::Failure;

/// Makes `<data_dir>/wal` a link to `wal_dir`, or sees that it is one.
///
/// # Errors
/// If the log lies elsewhere, or log and data do not belong together: a member that forgot its log must not vote.
pub fn link(data_dir: &Path, wal_dir: &Path, has_data: bool) -> Result<(), Failure> {
    let refuse = |why: &str| {
        let (data_dir, wal_dir) = (data_dir.display(), wal_dir.display());
        Err(Failure::Failed(format!("--wal-dir={wal_dir}: {why} (the data directory is {data_dir})")))
    };
    private::directory(data_dir)?;
    private::directory(wal_dir)?;
    let (place, wal_dir) = (data_dir.join("wal"), wal_dir.canonicalize()?);
    let has_log = holds_log(&wal_dir)?;
    match fs::read_link(&place) {
        Ok(linked) if linked != wal_dir => refuse("the log is in another directory"),
        Ok(_) if has_data && !has_log => refuse("the log is missing; is its disk mounted?"),
        Ok(_) => Ok(()),
        Err(_) if place.exists() => {
            refuse("the log is in the data directory; stop the member, move the log and link to it")
        }
        Err(_) if has_log => refuse("it already contains a log, of another member or of deleted data"),
        Err(_) => {
            symlink(&wal_dir, &place)?;
            Ok(fs::File::open(data_dir)?.sync_all()?)
        }
    }
}

/// Whether there is a segment of a log; a file system may have files of its own there.
fn holds_log(dir: &Path) -> io::Result<bool> {
    let entries = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    Ok(entries.iter().any(|entry| entry.path().extension().is_some_and(|extension| extension == "wal")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(data: &Path, wal: &Path, has_data: bool) -> String {
        match link(data, wal, has_data) {
            Err(Failure::Failed(why)) => why,
            _ => panic!("it is not refused"),
        }
    }

    #[test]
    fn log_and_data_stay_together() {
        let dir = tempfile::tempdir().unwrap();
        let [data, other, wal] = ["data", "other", "wal"].map(|name| dir.path().join(name));
        for _ in 0..2 {
            link(&data, &wal, false).ok().unwrap();
        }
        assert!(refused(&data, &wal, true).contains("is its disk mounted?"));
        fs::write(data.join("wal/1.wal"), "").unwrap();
        link(&data, &wal, true).ok().unwrap();
        assert!(refused(&data, &dir.path().join("elsewhere"), true).contains("another directory"));
        assert!(refused(&other, &wal, false).contains("already contains a log"));
        fs::create_dir(other.join("wal")).unwrap();
        assert!(refused(&other, &dir.path().join("elsewhere"), true).contains("in the data directory"));
    }
}
