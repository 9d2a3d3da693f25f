//! Reads a log file while it is written, and goes on in the next one when it is rotated.
#![allow(clippy::disallowed_methods)] // log files are read where the runtimes write them

use std::{
    fs::{File, Metadata},
    io::{Read, Result, Seek, SeekFrom},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

const READ_BYTES_MAX: usize = 256 << 10;

pub struct Reader {
    path: PathBuf,
    file: File,
    /// The beginning of a line whose end has not come yet.
    rest: Vec<u8>,
    /// How much more is read; `None` while the log is followed.
    bytes_left: Option<u64>,
}

impl Reader {
    /// Begins with the last so many lines, or with the first. Without `follow` it ends where the file ends now.
    pub fn open(path: &Path, tail_lines: Option<usize>, follow: bool) -> Result<Self> {
        let mut file = File::open(path)?;
        let length = file.seek(SeekFrom::End(0))?;
        let offset = match tail_lines {
            Some(0) => length,
            Some(lines) => tail_offset(&mut file, length, lines)?,
            None => 0,
        };
        file.seek(SeekFrom::Start(offset))?;
        Ok(Self { path: path.to_owned(), file, rest: Vec::new(), bytes_left: (!follow).then_some(length - offset) })
    }

    /// Whole lines that have come since the last call; `None` if there are no more now.
    pub fn more(&mut self) -> Result<Option<Vec<u8>>> {
        loop {
            // Asked before reading: once there is a new file, nothing more comes into the old one.
            let rotated = self.bytes_left.is_none() && self.is_rotated()?;
            let mut piece = vec![0; READ_BYTES_MAX];
            let length = (&self.file).take(self.bytes_left.unwrap_or(u64::MAX)).read(&mut piece)?;
            self.bytes_left = self.bytes_left.map(|left| left - length as u64);
            self.rest.extend_from_slice(&piece[..length]);
            if let Some(end) = self.rest.iter().rposition(|b| *b == b'\n') {
                let mut lines: Vec<u8> = self.rest.drain(..=end).collect();
                lines.pop();
                return Ok(Some(lines));
            }
            if length == 0 {
                if !rotated {
                    return Ok(None);
                }
                self.file = File::open(&self.path)?;
            }
        }
    }

    fn is_rotated(&self) -> Result<bool> {
        let file = |m: &Metadata| (m.dev(), m.ino());
        let now = std::fs::metadata(&self.path);
        Ok(now.is_ok_and(|now| self.file.metadata().is_ok_and(|own| file(&own) != file(&now))))
    }
}

/// Where the last `lines` lines of a file begin, reading it from its end.
fn tail_offset(file: &mut File, length: u64, lines: usize) -> Result<u64> {
    let (mut at, mut found) = (length, 0);
    let mut block = vec![0; READ_BYTES_MAX];
    while at > 0 {
        let size = (READ_BYTES_MAX as u64).min(at);
        at -= size;
        let part = &mut block[..usize::try_from(size).unwrap_or(0)];
        file.seek(SeekFrom::Start(at))?;
        file.read_exact(part)?;
        for (i, byte) in part.iter().enumerate().rev() {
            // The newline that ends the file begins no line.
            if *byte == b'\n' && at + i as u64 + 1 < length {
                found += 1;
                if found == lines {
                    return Ok(at + i as u64 + 1);
                }
            }
        }
    }
    Ok(0)
}
