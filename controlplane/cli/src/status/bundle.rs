//! `keelstone support-bundle`: what is needed to understand a fault, in one archive without secrets.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
    time::Duration,
};

use clap::Args;
use flate2::{Compression, write::GzEncoder};
use keelstone_client::constants::CONNECT_MS_MAX;
use keelstone_env::Env;
use keelstone_local as up;
use keelstone_monitor::{NODES_PATH, Server, TABLE, ask};
use regex::Regex;
use tokio::time::Instant;

use super::servers::{COMMAND_TIMEOUT_FACTOR, Servers};
use crate::{
    failure::Failure,
    host::{self, AGENT_UNIT, CONFIG_DIR, INGRESS_UNIT, KUBEADM_UNIT, SERVER_UNIT},
    kubeconfig::KubeconfigArguments,
    version,
};

/// Of a longer log, the end is taken.
const LOG_BYTES_MAX: u64 = 8 << 20;
const JOURNAL_LINES_MAX: &str = "20000";
/// The time to give up on three frozen servers of the kubeconfig, and as long as one of those attempts for the response.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(4 * CONNECT_MS_MAX * COMMAND_TIMEOUT_FACTOR as u64);
const OF_MASTER: [(&str, &str); 5] = [
    ("statusz.txt", "/statusz"),
    ("flags.txt", "/flagz"),
    ("readyz.txt", "/readyz?verbose"),
    ("metrics.txt", "/metrics"),
    ("store-metrics.txt", "/metrics/store"),
];
/// As tables, which have no annotations, variables or data.
const OF_CLUSTER: [(&str, &str); 4] = [
    ("nodes.json", NODES_PATH),
    ("system-pods.json", "/api/v1/namespaces/kube-system/pods?resourceVersion=0&includeObject=None"),
    ("system-events.json", "/api/v1/namespaces/kube-system/events?resourceVersion=0&includeObject=None"),
    ("leases.json", "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases?resourceVersion=0&includeObject=None"),
];

/// No file of keys is collected. These patterns catch what a log or a flag may quote; each keeps its first group.
static SECRETS: LazyLock<[Regex; 6]> = LazyLock::new(|| {
    [
        r"(?s)()-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*-----|\z)",
        r"()\beyJ[\w-]+\.[\w-]+\.[\w-]*",
        r"()\b[a-z0-9]{6}\.[a-z0-9]{16}\b",
        r"(?i)(\bbearer |--token )\S+",
        r"(://)[^/\s]+@",
        r#"(?i)((?:password|token|secret|secret_access_key|signature|key-data)"? ?[=:] ?)\S+"#,
    ]
    .map(|pattern| Regex::new(pattern).expect("a constant"))
});

#[derive(Args)]
pub struct BundleArguments {
    #[command(flatten)]
    cluster: KubeconfigArguments,
    /// The directory of a local cluster, whose logs and kubeconfig are used [default: ./run, if it contains a cluster].
    #[arg(long)]
    dir: Option<PathBuf>,
    /// The archive to write [default: keelstone-support-TIME.tar.gz].
    #[arg(short, long)]
    output: Option<PathBuf>,
}

struct Bundle {
    archive: tar::Builder<GzEncoder<File>>,
    /// What could not be collected, and why.
    missing: Vec<String>,
}

pub async fn run(BundleArguments { mut cluster, dir, output }: BundleArguments) -> Result<(), Failure> {
    if let Some(dir) = dir.as_ref().filter(|dir| !up::has_cluster(dir)) {
        return Err(Failure::Usage(format!("there is no cluster in {}", dir.display())));
    }
    let dir = dir
        .or(Some(up::DEFAULT_DIR.into()).filter(|dir: &PathBuf| cluster.kubeconfig.is_none() && up::has_cluster(dir)));
    cluster.kubeconfig = cluster.kubeconfig.or(dir.as_ref().map(|dir| dir.join("kubeconfig")));
    let path = output.unwrap_or_else(|| format!("keelstone-support-{}.tar.gz", Env::os().unix_time_s()).into());
    let file = File::create_new(&path).map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?;
    let mut bundle =
        Bundle { archive: tar::Builder::new(GzEncoder::new(file, Compression::default())), missing: Vec::new() };
    bundle.add("version.txt", Ok(version::TEXT.clone().into()))?;
    // The logs are needed most when no master answers.
    match Servers::connect(&cluster).await {
        Ok(servers) => bundle.add_cluster(&servers).await?,
        Err(Failure::Usage(why) | Failure::Failed(why)) => bundle.add("status.txt", Err(why))?,
    }
    eprintln!("collecting this machine's logs and settings");
    match dir {
        Some(dir) => bundle.add_up(&dir)?,
        None => bundle.add_machine()?,
    }
    let missing = std::mem::take(&mut bundle.missing);
    missing.iter().for_each(|line| eprintln!("not collected: {line}"));
    bundle.add("missing.txt", Ok(missing.join("\n").into()))?;
    bundle.archive.into_inner()?.finish()?;
    println!("{}", path.display());
    eprintln!("The archive contains names and addresses, but no keys, tokens or Secrets. Review it before sharing.");
    Ok(())
}

impl Bundle {
    fn add(&mut self, name: &str, content: Result<Vec<u8>, String>) -> io::Result<()> {
        let text = match content {
            Ok(bytes) => redact(&String::from_utf8_lossy(&bytes)),
            Err(why) => {
                self.missing.push(format!("{name}: {why}"));
                return Ok(());
            }
        };
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(Env::os().unix_time_s().unsigned_abs());
        self.archive.append_data(&mut header, format!("keelstone-support/{name}"), text.as_bytes())
    }

    async fn add_cluster(&mut self, servers: &Servers) -> Result<(), Failure> {
        let status = match ask(&servers.each).await {
            Ok(status) => status,
            Err(why) => return Ok(self.add("status.txt", Err(why))?),
        };
        self.add("status.txt", Ok(status.to_string().into()))?;
        self.add("status.json", Ok(serde_json::to_vec_pretty(&status)?))?;
        for (name, path) in OF_CLUSTER {
            self.add(name, read(&servers.any, path, TABLE).await)?;
        }
        for master in &status.masters {
            let folder = format!("masters/{}", master.name.replace(['/', '.'], "_"));
            let Some(report) = &master.report else {
                self.add(&folder, Err("the master does not respond, or runs an older release".into()))?;
                continue;
            };
            eprintln!("collecting the metrics and flags of {}", master.name);
            let server = servers.master(&report.address)?;
            for (name, path) in OF_MASTER {
                self.add(&format!("{folder}/{name}"), read(&server, path, "text/plain").await)?;
            }
        }
        Ok(())
    }

    fn add_up(&mut self, dir: &Path) -> io::Result<()> {
        self.add("settings/cluster.json", tail(&dir.join("cluster.json")))?;
        for name in host::names_in(&dir.join("logs")) {
            self.add(&format!("logs/{name}"), tail(&dir.join("logs").join(&name)))?;
        }
        Ok(())
    }

    fn add_machine(&mut self) -> io::Result<()> {
        let folder = Path::new(CONFIG_DIR);
        for name in host::names_in(folder).into_iter().filter(|name| name == "config.yaml" || name.ends_with(".flags"))
        {
            self.add(&format!("settings/{name}"), tail(&folder.join(&name)))?;
        }
        let units = [SERVER_UNIT, AGENT_UNIT, INGRESS_UNIT, KUBEADM_UNIT];
        for unit in units.into_iter().filter(|unit| Path::new(host::UNIT_DIR).join(unit).exists()) {
            self.add(&format!("settings/{unit}"), tail(&Path::new(host::UNIT_DIR).join(unit)))?;
            self.add(&format!("logs/{unit}.log"), journal(unit))?;
        }
        Ok(())
    }
}

async fn read(server: &impl Server, path: &str, accept: &str) -> Result<Vec<u8>, String> {
    keelstone_monitor::read(server, path, accept, Instant::now() + ANSWER_TIME_MAX).await
}

fn tail(path: &Path) -> Result<Vec<u8>, String> {
    let read = || {
        let (mut file, mut bytes) = (File::open(path)?, Vec::new());
        let start = file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_BYTES_MAX)))?;
        file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
        // The rest of a cut line might be that of a secret, which no pattern would know.
        let cut =
            if start > 0 { bytes.iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |at| at + 1) } else { 0 };
        Ok(bytes.split_off(cut))
    };
    read().map_err(|error: io::Error| error.to_string())
}

fn journal(unit: &str) -> Result<Vec<u8>, String> {
    let output = Command::new("journalctl").args(["--no-pager", "-u", unit, "-n", JOURNAL_LINES_MAX]).output();
    let output = output.map_err(|error| format!("journalctl: {error}"))?;
    output.status.success().then_some(output.stdout).ok_or(String::from_utf8_lossy(&output.stderr).trim().to_owned())
}

fn redact(text: &str) -> String {
    SECRETS.iter().fold(text.to_owned(), |text, secret| secret.replace_all(&text, "${1}[redacted]").into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_taken_out_and_all_else_stays() {
        for (text, expected) in [
            ("a -----BEGIN EC PRIVATE KEY-----\nMHc\n-----END EC PRIVATE KEY----- b", "a [redacted] b"),
            ("-----BEGIN PRIVATE KEY-----\nMHc", "[redacted]"),
            ("said eyJhbGc.eyJzdWI.c2ln-_ twice", "said [redacted] twice"),
            ("join abcdef.0123456789abcdef", "join [redacted]"),
            ("Authorization: Bearer x; --token y z", "Authorization: Bearer [redacted] --token [redacted] z"),
            ("proxy=http://ann:p@ss@proxy:3128/a", "proxy=http://[redacted]proxy:3128/a"),
            ("AWS_SECRET_ACCESS_KEY=x \"password\": y", "AWS_SECRET_ACCESS_KEY=[redacted] \"password\": [redacted]"),
        ] {
            assert_eq!(redact(text), expected);
        }
        let harmless = "token-auth-file=/etc/tokens.csv secret \"a\" not found https://10.0.0.1:6443/x@y";
        assert_eq!(redact(harmless), harmless);
    }

    #[test]
    fn of_a_long_log_the_last_whole_lines_are_taken() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let at_limit = [b"first\n".to_vec(), vec![b'x'; LOG_BYTES_MAX as usize - 11], b"\nlast".to_vec()].concat();
        std::fs::write(&file, &at_limit).unwrap();
        assert!(tail(file.path()).unwrap() == at_limit);
        std::fs::write(&file, [&at_limit[..], b"!"].concat()).unwrap();
        assert!(tail(file.path()).unwrap() == [&at_limit[6..], b"!"].concat());
    }
}
