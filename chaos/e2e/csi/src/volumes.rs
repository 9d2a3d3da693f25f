//! The driver's volumes, in the folder that all nodes reach.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use tonic::Status;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Volume {
    pub bytes: i64,
    /// The node that it is attached to; empty: none.
    pub node: String,
    /// The size to which nodes have grown the file system.
    pub grown_bytes: i64,
}

pub struct Volumes(PathBuf);

fn failed(error: &io::Error) -> Status {
    Status::internal(error.to_string())
}

impl Volumes {
    pub fn new(folder: &Path) -> Self {
        Self(folder.to_owned())
    }

    fn about(&self, id: &str) -> PathBuf {
        self.0.join(id).join("about.json")
    }

    /// Where its data is.
    pub fn data(&self, id: &str) -> PathBuf {
        self.0.join(id).join("data")
    }

    pub fn get(&self, id: &str) -> Result<Volume, Status> {
        if id.is_empty() || id.contains('/') || id.starts_with('.') {
            return Err(Status::invalid_argument(format!("{id:?} is no name of a volume")));
        }
        let text = fs::read(self.about(id)).map_err(|_| Status::not_found(format!("there is no volume {id}")))?;
        serde_json::from_slice(&text).map_err(|error| Status::internal(error.to_string()))
    }

    pub fn put(&self, id: &str, volume: &Volume) -> Result<(), Status> {
        let write = || {
            fs::create_dir_all(self.data(id))?;
            let part = self.about(id).with_extension("part");
            fs::write(&part, serde_json::to_vec(volume)?)?;
            fs::rename(part, self.about(id))
        };
        write().map_err(|error| failed(&error))
    }

    pub fn remove(&self, id: &str) -> Result<(), Status> {
        match fs::remove_dir_all(self.0.join(id)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(&error)),
            _ => Ok(()),
        }
    }

    pub fn all_bytes(&self) -> i64 {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        entries.filter_map(|entry| self.get(&entry.file_name().to_string_lossy()).ok()).map(|volume| volume.bytes).sum()
    }
}
