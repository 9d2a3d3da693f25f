//! Pure: the settings of containerd that a worker depends on.

use std::path::PathBuf;

use serde_json::Value;

/// The plug-in that serves CRI in containerd 1, and the two that have its settings from containerd 2 on.
const CRI: &str = "io.containerd.grpc.v1.cri";
const CRI_RUNTIME: &str = "io.containerd.cri.v1.runtime";
const CRI_IMAGES: &str = "io.containerd.cri.v1.images";
/// From containerd 2.3 on, it has the settings of the section `grpc`.
const GRPC_SERVER: &str = "io.containerd.server.v1.grpc";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    pub socket: PathBuf,
    /// Docker's package of containerd comes so.
    pub is_cri_disabled: bool,
    pub cni_config_dir: PathBuf,
    pub cni_plugin_dirs: Vec<PathBuf>,
    pub has_systemd_cgroups: bool,
    pub sandbox_image: String,
}

impl Config {
    /// Asks the program, which `run` calls with these arguments for its output.
    pub fn ask(file: Option<&str>, run: impl Fn(&[&str]) -> Option<String>) -> Option<Self> {
        let file: Vec<&str> = file.into_iter().flat_map(|file| ["--config", file]).collect();
        // In 2.0.0 to 2.0.5, `dump` shows defaults for what a file of version 2 sets. containerd 1 has no `migrate`.
        ["migrate", "dump"]
            .into_iter()
            .find_map(|command| Self::parse(&run(&[&file, &["config", command][..]].concat())?))
    }

    /// Reads what `containerd config dump` prints.
    pub fn parse(dump: &str) -> Option<Self> {
        let all: Value = toml::from_str(dump).ok()?;
        let plugins = &all["plugins"];
        let cri = plugins.get(CRI_RUNTIME).unwrap_or(&plugins[CRI]);
        let runtimes = &cri["containerd"];
        let runtime = &runtimes["runtimes"][runtimes["default_runtime_name"].as_str().unwrap_or("runc")];
        let listed = |list: &Value| list.as_array().cloned().unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let mut plugin_dirs = vec![text(&cri["cni"]["bin_dir"])];
        // containerd 2.1 prefers the old setting to the new one.
        if plugin_dirs[0].is_empty() {
            plugin_dirs = listed(&cri["cni"]["bin_dirs"]).iter().map(text).collect();
        }
        let sandbox_image = plugins[CRI_IMAGES]["pinned_images"].get("sandbox").unwrap_or(&cri["sandbox_image"]);
        let is_cri = |name: &Value| ["cri", CRI, CRI_RUNTIME].iter().any(|cri| name == cri);
        Some(Self {
            socket: text(&plugins.get(GRPC_SERVER).unwrap_or(&all["grpc"])["address"]).into(),
            is_cri_disabled: listed(&all["disabled_plugins"]).iter().any(is_cri),
            cni_config_dir: text(&cri["cni"]["conf_dir"]).into(),
            cni_plugin_dirs: plugin_dirs.into_iter().map(PathBuf::from).collect(),
            has_systemd_cgroups: runtime["options"]["SystemdCgroup"] == true,
            sandbox_image: text(sandbox_image),
        })
    }
}

/// The configuration file that containerd's command line names, whose words end with a zero byte.
pub fn config_file(command_line: &str) -> Option<&str> {
    let mut words = command_line.split('\0');
    while let Some(word) = words.next() {
        match word.split_once('=') {
            Some(("--config" | "-c", file)) => return Some(file),
            None if word == "--config" || word == "-c" => return words.next(),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containerd_1_has_all_in_one_plugin() {
        let dump = r#"
            disabled_plugins = ["cri"]
            [grpc]
            address = "/run/c.sock"
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "pause:3.6"
            cni = {bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d"}
            [plugins."io.containerd.grpc.v1.cri".containerd]
            default_runtime_name = "crun"
            runtimes.runc.options.SystemdCgroup = false
            runtimes.crun.options.SystemdCgroup = true"#;
        let expected = Config {
            socket: "/run/c.sock".into(),
            is_cri_disabled: true,
            cni_config_dir: "/etc/cni/net.d".into(),
            cni_plugin_dirs: vec!["/usr/lib/cni".into()],
            has_systemd_cgroups: true,
            sandbox_image: "pause:3.6".into(),
        };
        assert_eq!(Config::parse(dump), Some(expected));
        assert_eq!(Config::parse("no = toml"), None);
    }

    #[test]
    fn containerd_2_has_three_plugins_and_a_list_of_folders() {
        let dump = r"
            [plugins.'io.containerd.cri.v1.images']
            pinned_images.sandbox = 'pause:3.10'
            [plugins.'io.containerd.cri.v1.runtime']
            cni = {bin_dir = '', bin_dirs = ['/opt/cni/bin', '/b'], conf_dir = '/c'}
            [plugins.'io.containerd.grpc.v1.cri']
            disable_tcp_service = true";
        let expected = Config {
            cni_config_dir: "/c".into(),
            cni_plugin_dirs: vec!["/opt/cni/bin".into(), "/b".into()],
            sandbox_image: "pause:3.10".into(),
            ..Config::default()
        };
        assert_eq!(Config::parse(dump), Some(expected));
    }

    #[test]
    fn containerd_2_3_has_its_socket_in_a_plugin() {
        let dump = "version = 4\n[plugins.'io.containerd.server.v1.grpc']\naddress = '/run/c.sock'";
        assert_eq!(Config::parse(dump).unwrap().socket, PathBuf::from("/run/c.sock"));
    }

    #[test]
    fn the_migrated_configuration_counts_where_there_is_one() {
        for (known, answering) in [(&["dump", "migrate"][..], "migrate"), (&["dump"], "dump")] {
            let run =
                |line: &[&str]| known.contains(line.last()?).then(|| format!("grpc.address = '{}'", line.join(" ")));
            let socket = Config::ask(Some("/c"), run).unwrap().socket;
            assert_eq!(socket, PathBuf::from(format!("--config /c config {answering}")));
        }
    }

    #[test]
    fn the_configuration_file_is_found_in_both_spellings() {
        assert_eq!(config_file("containerd\0--config\0/a b\0"), Some("/a b"));
        assert_eq!(config_file("containerd\0--log-level=warn\0-c=/a\0"), Some("/a"));
        assert_eq!(config_file("containerd\0"), None);
    }
}
