//! The commands in advice that depend on how the cluster was installed.

use crate::Installation;

impl Installation {
    pub(crate) fn start(&self, name: &str) -> String {
        match self {
            Self::Up(dir) => format!("`keelstone up --dir {}` starts it.", shell_word(dir)),
            Self::Init | Self::Other => format!(
                "On {name}, `keelstone preflight` and `journalctl -u keelstone-server` show why. Fix the cause, then run \
                 `systemctl restart keelstone-server`."
            ),
        }
    }

    pub(crate) fn replace(&self, name: &str) -> String {
        let name = shell_word(name);
        match self {
            Self::Up(_) => String::new(),
            Self::Init => format!(
                " If it is permanently lost: on another master `keelstone remove {name}`, then let a new one join."
            ),
            Self::Other => format!(" If it is permanently lost: `keelstone store member replace {name}`."),
        }
    }

    /// For a master whose certificates a quorum of the others refuses.
    pub(crate) fn certify(&self, name: &str) -> String {
        let fix = match self {
            Self::Init => format!(
                "it has missed a rotation of the CA: on another master run `keelstone remove {}`, then let it join again",
                shell_word(name)
            ),
            Self::Up(_) | Self::Other => {
                "give it the other masters' CA files, and certificates signed by that CA".into()
            }
        };
        format!("Check `date -u` on {name}. If its clock is right, {fix}.")
    }

    pub(crate) fn log(&self, name: &str) -> String {
        match self {
            Self::Up(dir) => format!("read `tail {}`", shell_word(&format!("{dir}/logs/{name}.log"))),
            Self::Init | Self::Other => format!("read `journalctl -u keelstone-server` on {name}"),
        }
    }
}

/// People paste these commands into a shell.
pub fn shell_word(text: &str) -> String {
    match text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-:=,".contains(c)) && !text.is_empty() {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}
