//! The third-party programs that `make dist` installs in `PREFIX/lib/keelstone`, next to `PREFIX/bin/keelstone`.

use std::{
    env,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// The directory of containerd, its shim, ctr and runc.
pub const RUNTIME: &str = "runtime";
/// The directory of the CNI plugins.
pub const CNI: &str = "cni";
/// The directory of kubectl, which users add to their own `PATH`.
pub const CLIENTS: &str = "bin";
pub const BUSYBOX: &str = "busybox";

/// The path of a part, if it is installed with this program.
pub fn find(part: &str) -> Option<PathBuf> {
    Some(directory_of(&env::current_exe().ok()?)?.join(part)).filter(|path| path.exists())
}

fn directory_of(program: &Path) -> Option<PathBuf> {
    let bin = program.parent().filter(|directory| directory.ends_with("bin"))?;
    let lib = bin.with_file_name("lib");
    let owner = |path: &Path| Some(path.symlink_metadata().ok()?.uid());
    // In a prefix such as /tmp, any user could create `lib` and so have root run their programs.
    [0, owner(bin)?].contains(&owner(&lib)?).then(|| lib.join("keelstone"))
}

/// Lets this process and its children find the bundled runtime if the machine has none.
///
/// # Safety
/// The process must have one thread.
#[allow(unsafe_code)]
pub unsafe fn extend_path() {
    let Some(runtime) = find(RUNTIME) else { return };
    let path = env::var_os("PATH").unwrap_or("/usr/bin:/bin".into());
    let others = env::split_paths(&path).filter(|directory| *directory != runtime);
    if let Ok(path) = env::join_paths(others.chain([runtime.clone()])) {
        // SAFETY: the caller guarantees that no other thread reads the environment.
        unsafe { env::set_var("PATH", path) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_owner_of_an_installation_provides_its_bundle() {
        let prefix = tempfile::tempdir().unwrap();
        let [bin, lib, other] = ["bin", "lib", "other"].map(|name| prefix.path().join(name));
        [&bin, &lib, &other].into_iter().try_for_each(std::fs::create_dir).unwrap();
        assert_eq!(directory_of(&bin.join("keelstone")), Some(lib.join("keelstone")));
        assert_eq!(directory_of(&other.join("keelstone")), None);
        if std::os::unix::fs::chown(&lib, Some(12345), None).is_err() {
            return keelstone_skip::test("not root");
        }
        assert_eq!(directory_of(&bin.join("keelstone")), None);
    }
}
