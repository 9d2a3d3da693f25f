use std::{io, path::Path, path::PathBuf};

use keelstone_env::Env;

const FILE: &str = "state-damaged";

/// The note that a member's database is damaged and takes no other state either, by which the next start knows that it
/// must begin a new one: the file `state-damaged` beside the log. It says what was found.
pub struct DamageNote<'a> {
    env: &'a Env,
    path: PathBuf,
}

impl<'a> DamageNote<'a> {
    /// The note of the member whose log lies in `data_dir`. Its methods block.
    pub fn new(env: &'a Env, data_dir: &Path) -> Self {
        Self { env, path: data_dir.join(FILE) }
    }

    /// Writes it, durably.
    pub fn write(&self, why: &str) -> io::Result<()> {
        self.env.disk().write_atomically(&self.path, why.as_bytes())
    }

    /// The noted damage, if there is any.
    pub fn read(&self) -> io::Result<Option<String>> {
        if !self.env.disk().exists(&self.path) {
            return Ok(None);
        }
        let content = self.env.disk().read(&self.path)?;
        Ok(Some(String::from_utf8_lossy(&content).into_owned()))
    }

    /// Removes it, durably.
    pub fn remove(&self) -> io::Result<()> {
        if !self.env.disk().exists(&self.path) {
            return Ok(());
        }
        self.env.disk().remove_file(&self.path)?;
        self.path.parent().map_or(Ok(()), |dir| self.env.disk().sync_dir(dir))
    }
}
