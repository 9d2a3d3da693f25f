//! Unpacks the operator's image once, for all runs.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // the user's files and containerd, before any cluster

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Read},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

use flate2::bufread::GzDecoder;
use keelstone_agent::images::ImageName;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tar::Archive;
use tempfile::TempDir;

use crate::{Spec, shipped::items};

/// Where a kubelet, `ctr` or nerdctl, and Docker keep their images.
const CONTAINERD_NAMESPACES: [&str; 3] = ["k8s.io", "default", "moby"];
const WHITEOUT: &str = ".wh.";
const OPAQUE: &str = ".wh..opq";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Image {
    pub root: PathBuf,
    /// With `Entrypoint`, `Cmd`, `Env` and `WorkingDir`.
    config: Value,
}

impl Image {
    pub fn words(&self, field: &str) -> Vec<String> {
        items(&self.config[field]).filter_map(Value::as_str).map(str::to_owned).collect()
    }

    pub fn working_dir(&self) -> &str {
        self.config["WorkingDir"].as_str().unwrap_or_default()
    }
}

impl Spec {
    /// Unpacks the Deployment's image if the test names no command. The result must be kept until the last run has ended.
    ///
    /// # Errors
    /// Why the image is not available.
    pub fn unpack_image(&mut self, progress: impl Fn(&str)) -> Result<Option<TempDir>, String> {
        let operator = &mut self.operator;
        let Some(shipped) = operator.shipped.as_ref().filter(|_| operator.command.is_empty()) else { return Ok(None) };
        let name = shipped.container()["image"].as_str().unwrap_or_default();
        progress(&format!("unpacking the image {name}"));
        let directory = tempfile::tempdir().map_err(|error| format!("no temporary directory: {error}"))?;
        let archive = match &operator.image_archive {
            Some(archive) => archive.clone(),
            None => export(name, directory.path())?,
        };
        let image = unpack(&archive, directory.path()).map_err(|error| {
            format!("{}: {error}; the archive must come from `docker save` or `ctr images export`", archive.display())
        })?;
        operator.image = Some(image);
        Ok(Some(directory))
    }
}

fn export(name: &str, directory: &Path) -> Result<PathBuf, String> {
    let (archive, mut why) = (directory.join("image.tar"), String::new());
    let whole = ImageName::parse(name).ok_or_else(|| format!("{name:?} is not the name of an image"))?.tagged;
    for namespace in CONTAINERD_NAMESPACES {
        let mut ctr = Command::new("ctr");
        why = match ctr.args(["--namespace", namespace, "images", "export"]).arg(&archive).arg(&whole).output() {
            Ok(output) if output.status.success() => return Ok(archive),
            Ok(output) => String::from_utf8_lossy(&output.stderr).lines().last().unwrap_or_default().to_owned(),
            Err(error) => format!("ctr: {error}"),
        };
    }
    Err(format!(
        "containerd does not provide {whole} ({why}): pull it and run as root, or set operator.imageArchive or \
         operator.command"
    ))
}

fn unpack(archive: &Path, directory: &Path) -> io::Result<Image> {
    let (parts, root) = (directory.join("parts"), directory.canonicalize()?.join("root"));
    open(archive)?.unpack(&parts)?;
    let part = |name: &Value| parts.join(name.as_str().unwrap_or_default());
    let json = |path: PathBuf| Ok::<Value, io::Error>(serde_json::from_slice(&fs::read(path)?)?);
    let manifest = json(parts.join("manifest.json"))?;
    fs::create_dir(&root)?;
    items(&manifest[0]["Layers"]).try_for_each(|layer| add_layer(&part(layer), &root))?;
    let config = json(part(&manifest[0]["Config"]))?["config"].clone();
    fs::remove_dir_all(&parts)?;
    Ok(Image { root, config })
}

fn open(path: &Path) -> io::Result<Archive<Box<dyn Read>>> {
    let mut file = BufReader::new(File::open(path)?);
    let is_gzip = file.fill_buf()?.starts_with(&[0x1f, 0x8b]);
    Ok(Archive::new(if is_gzip { Box::new(GzDecoder::new(file)) } else { Box::new(file) }))
}

/// All files belong to the user, who is root in a run.
fn add_layer(layer: &Path, root: &Path) -> io::Result<()> {
    // A whiteout applies only to lower layers, wherever it is in its own.
    for entry in open(layer)?.entries()? {
        let entry = entry?;
        let Some((parent, name)) = locate(root, &entry.path()?) else { continue };
        match name.strip_prefix(WHITEOUT) {
            Some(OPAQUE) => fs::read_dir(&parent)?.try_for_each(|child| remove(&child?.path()))?,
            Some("" | "." | "..") => {}
            Some(hidden) => remove(&parent.join(hidden))?,
            None if entry.header().entry_type().is_dir() && parent.join(&name).is_dir() => {}
            None => remove(&parent.join(name))?,
        }
    }
    for entry in open(layer)?.entries()? {
        let mut entry = entry?;
        let (path, kind) = (entry.path()?.into_owned(), entry.header().entry_type());
        let is_whiteout = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(WHITEOUT));
        let is_special = kind.is_block_special() || kind.is_character_special() || kind.is_fifo();
        if !is_whiteout && !is_special && entry.unpack_in(root)? && kind.is_dir() {
            let made = locate(root, &path).map(|(parent, name)| parent.join(name)).filter(|made| !made.is_symlink());
            made.map_or(Ok(()), |made| fs::set_permissions(made, fs::Permissions::from_mode(0o755)))?;
        }
    }
    Ok(())
}

/// The directory and the name of an entry, if that directory exists and no link leads out of `root`.
fn locate(root: &Path, entry: &Path) -> Option<(PathBuf, String)> {
    let entry = entry.strip_prefix("/").unwrap_or(entry);
    let parent = root.join(entry.parent()?).canonicalize().ok()?;
    (parent.starts_with(root) && parent.is_dir()).then_some((parent, entry.file_name()?.to_str()?.to_owned()))
}

fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use tar::{Builder, EntryType, Header};

    use super::*;

    /// `name/` is a read-only directory, `name>target` a link, and anything else an empty file.
    fn add(root: &Path, entries: &[&str]) -> io::Result<()> {
        let layer = root.with_file_name("layer");
        let mut builder = Builder::new(File::create(&layer)?);
        for entry in entries {
            let mut header = Header::new_gnu();
            header.set_size(0);
            header.set_mode(0o555);
            if let Some((name, target)) = entry.split_once('>') {
                header.set_entry_type(EntryType::Symlink);
                builder.append_link(&mut header, name, target)?;
            } else {
                header.set_entry_type(if entry.ends_with('/') { EntryType::Directory } else { EntryType::Regular });
                builder.append_data(&mut header, entry, io::empty())?;
            }
        }
        builder.finish()?;
        add_layer(&layer, root)
    }

    #[test]
    fn a_layer_removes_and_replaces_the_files_of_lower_ones_and_nothing_else() {
        let directory = tempfile::tempdir().unwrap();
        let top = directory.path().canonicalize().unwrap();
        let root = top.join("root");
        fs::create_dir(&root).unwrap();
        fs::write(top.join("users"), "").unwrap();
        add(&root, &["a/", "a/old", "b/", "b/gone", "b/kept", "c/", "c/inner", "out>.."]).unwrap();
        add(&root, &["a/new", "a/.wh..wh..opq", "b/", "b/.wh.gone", "c", "out/.wh.users", ".wh..."]).unwrap();
        let files = ["a/old", "a/new", "b/gone", "b/kept", "c", "../users"].map(|path| root.join(path).is_file());
        assert_eq!(files, [false, true, false, true, true, true]);
        assert!(add(&root, &["out/planted"]).is_err() && !top.join("planted").exists());
    }
}
