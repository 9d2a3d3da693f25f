//! Lists what is found in text and folders: metrics, etcd's flags, make targets and scripts.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use super::{Result, inventory::Inventory, workspace::Workspace};

/// The packages that serve metrics.
const METRIC_SOURCES: [&str; 10] =
    ["agent", "apiserver", "controllers", "dns", "ingress", "metrics", "proxy", "runtime", "scheduler", "store-server"];
/// A string literal in one of them names a metric if it begins with one of these words.
const METRIC_NAMESPACES: &str = "apiserver container coredns etcd grpc_server keelstone kubelet kubeproxy kubernetes \
                                 leader_election machine node os pod process resource scheduler workqueue";
/// Labels and JSON keys that look like metrics.
const NOT_METRICS: [&str; 4] = ["container_state", "process_count", "process_stats", "resource_claim"];
/// The functions that declare a flag in the table of `keelstone store`.
const ETCD_FLAG_DECLARATIONS: [&str; 3] = [" used(", " ignored(", " refused("];

pub fn list(root: &Path, workspace: &Workspace, inventory: &mut Inventory) -> Result<()> {
    for module in &workspace.modules {
        let package = module.package.trim_start_matches("keelstone-");
        if METRIC_SOURCES.contains(&package) {
            module.text.split('"').filter(|text| is_metric(text)).for_each(|name| inventory.insert("metric", name, ""));
        }
        if package == "store-server" && module.text.contains("const fn ignored(") {
            etcd_flags(&module.text).for_each(|flag| inventory.insert("keelstone store", &format!("--{flag}"), ""));
        }
    }
    make_targets(&fs::read_to_string(root.join("Makefile"))?).for_each(|target| inventory.insert("make", target, ""));
    workspace.folders.iter().chain([&root.join(".ci")]).try_for_each(|folder| scripts(root, folder, inventory))
}

fn is_metric(text: &str) -> bool {
    let begins_with = |namespace| text.strip_prefix(namespace).is_some_and(|rest| rest.starts_with('_'));
    let is_name = text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    is_name && METRIC_NAMESPACES.split(' ').any(begins_with) && !NOT_METRICS.contains(&text)
}

fn etcd_flags(table: &str) -> impl Iterator<Item = &str> {
    let calls = ETCD_FLAG_DECLARATIONS.iter().flat_map(|call| table.split(call).skip(1));
    calls.filter_map(|arguments| arguments.trim_start().strip_prefix('"')?.split('"').next())
}

pub fn make_targets(makefile: &str) -> impl Iterator<Item = &str> {
    let is_names = |text: &str| text.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "- ".contains(c));
    let rules = makefile.lines().filter_map(|line| line.split_once(':'));
    rules
        .filter(move |(names, rest)| is_names(names) && !rest.starts_with('='))
        .flat_map(|rule| rule.0.split_whitespace())
}

/// The executable files below `folder`, and the links to such files.
fn scripts(root: &Path, folder: &Path, inventory: &mut Inventory) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            scripts(root, &path, inventory)?;
        } else if path.metadata().is_ok_and(|file| file.permissions().mode() & 0o100 != 0) {
            inventory.insert("script", &path.strip_prefix(root)?.to_string_lossy(), "");
        }
    }
    Ok(())
}
