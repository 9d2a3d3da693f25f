//! The third-party programs that `make dist` installs in `PREFIX/lib/keelstone`, next to `PREFIX/bin/keelstone`.

use std::{env, path::PathBuf};

/// The directory of containerd, its shim, ctr and runc.
pub const RUNTIME: &str = "runtime";
/// The directory of the CNI plugins.
pub const CNI: &str = "cni";
/// The directory of kubectl, which users add to their own `PATH`.
pub const CLIENTS: &str = "bin";
pub const BUSYBOX: &str = "busybox";

/// The path of a part, if it is installed with this program.
pub fn find(part: &str) -> Option<PathBuf> {
    let program = env::current_exe().ok()?;
    Some(program.parent()?.parent()?.join("lib/keelstone").join(part)).filter(|path| path.exists())
}

/// Lets this process and its children find the bundled runtime if the machine has none. The process must have one
/// thread.
pub fn extend_path() {
    let Some(runtime) = find(RUNTIME) else { return };
    let path = env::var_os("PATH").unwrap_or("/usr/bin:/bin".into());
    let others = env::split_paths(&path).filter(|directory| *directory != runtime);
    if let Ok(path) = env::join_paths(others.chain([runtime.clone()])) {
        env::set_var("PATH", path);
    }
}
