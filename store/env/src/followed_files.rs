//! Files that are read again while a program runs, and what is made of them.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use tokio::sync::watch;

use crate::{Disk, Env, TLS_FILES_INTERVAL};

/// The contents of the files of [`follow_files`], or why they could not be read.
#[derive(PartialEq, Eq)]
pub struct FileContents(Vec<(PathBuf, Content)>);

type Content = Result<Vec<u8>, (io::ErrorKind, String)>;

impl FileContents {
    fn read(disk: &dyn Disk, paths: &[PathBuf]) -> Self {
        let read = |path: &PathBuf| disk.read(path).map_err(|error| (error.kind(), error.to_string()));
        Self(paths.iter().map(|path| (path.clone(), read(path))).collect())
    }

    /// The content of a file.
    ///
    /// # Errors
    /// Why it could not be read, with its name.
    pub fn bytes(&self, path: &Path) -> io::Result<&[u8]> {
        match self.0.iter().find(|(of, _)| of == path).map(|(_, content)| content) {
            Some(Ok(content)) => Ok(content),
            Some(Err((kind, why))) => Err(io::Error::new(*kind, format!("{}: {why}", path.display()))),
            None => Err(unusable_file(path, "it is not among the followed files")),
        }
    }

    /// The content of a file as text.
    ///
    /// # Errors
    /// As [`FileContents::bytes`], and if it is not UTF-8.
    pub fn text(&self, path: &Path) -> io::Result<&str> {
        std::str::from_utf8(self.bytes(path)?).map_err(|error| unusable_file(path, error))
    }

    /// Whether there is no such file.
    pub fn lacks(&self, path: &Path) -> bool {
        self.bytes(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }
}

/// The error for a file whose content is wrong.
pub fn unusable_file(path: &Path, why: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{}: {why}", path.display()))
}

/// What `parse` makes of the files: now, and within [`TLS_FILES_INTERVAL`] of each change for as long as there is a
/// receiver. While it fails, the last value stays and the log says so. Blocks for the first reading.
///
/// # Errors
/// If `parse` fails now.
pub fn follow_files<T: Send + Sync + 'static>(
    env: &Env,
    paths: Vec<PathBuf>,
    mut parse: impl FnMut(&FileContents) -> io::Result<T> + Send + 'static,
) -> io::Result<watch::Receiver<T>> {
    let mut seen = FileContents::read(&**env.disk(), &paths);
    let (sender, receiver) = watch::channel(parse(&seen)?);
    if paths.is_empty() {
        return Ok(receiver);
    }
    let (own, paths) = (env.clone(), Arc::new(paths));
    env.spawn(async move {
        while tokio::time::timeout(TLS_FILES_INTERVAL, sender.closed()).await.is_err() {
            let (disk, files) = (Arc::clone(own.disk()), Arc::clone(&paths));
            let found = own.offload(move || FileContents::read(&*disk, &files)).await;
            if found == seen {
                continue;
            }
            match parse(&found) {
                Ok(value) => {
                    tracing::info!(files = ?paths, "reloaded changed files");
                    sender.send_replace(value);
                }
                Err(error) => tracing::warn!(%error, "changed files cannot be used: their last content stays in use"),
            }
            seen = found;
        }
    });
    Ok(receiver)
}
