use std::{
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use keelstone_engine_rocks::RocksOptions;
use keelstone_env::{ClientTls, Env, ServerTls};
use keelstone_store_server::{
    DataOwner, PeerTls, StoreServer,
    flags::{self, Command, FlagsError, LogSettings, MoreSettings, Settings, TlsFiles},
};
use tracing_subscriber::fmt::writer::BoxMakeWriter;

use super::{notify, self_signed, unix_sockets, wal_dir, zap::ZapLines};
use crate::{
    commands::{asked_to_stop, read, stop_within, store::open_state, store_ended},
    failure::Failure,
    log,
};

/// etcd's exit code for a command line that cannot be read, and for everything else that fails.
const EXIT_USAGE: u8 = 2;
const EXIT_FAILED: u8 = 1;

/// A variable that makes a member say that it can do less than it can: tests of upgrades have no older releases.
const FEATURE_LEVEL: &str = "KEELSTONE_FEATURE_LEVEL";

/// Runs a member with etcd's flags until it is asked to stop.
pub fn run(arguments: &[String]) -> u8 {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    // The file configures the log, so its warnings need another.
    let read_file =
        |path: &Path| tracing::subscriber::with_default(log::to_stderr(), || crate::commands::read_text(path));
    let (settings, more) = match flags::parse_all(arguments, &variables.collect(), read_file) {
        Ok((Command::Help, _)) => {
            print!("{}", flags::help());
            return 0;
        }
        Ok((Command::Version, _)) => {
            print!("{}", flags::version());
            return 0;
        }
        Ok((Command::Run(settings), more)) => (*settings, more),
        Err(FlagsError::Usage(text)) => {
            eprint!("{text}\n{}", flags::help());
            return EXIT_USAGE;
        }
        Err(FlagsError::Refused(text)) => {
            log_to(&LogSettings { level: "info", outputs: vec!["default".into()], json: true }).unwrap_or_default();
            tracing::error!(error = %text, "failed to verify flags");
            return EXIT_FAILED;
        }
    };
    if let Err(error) = log_to(&settings.log) {
        eprintln!("etcd: cannot write the log: {error}");
        return EXIT_FAILED;
    }
    match crate::runtime::serve(serve(settings, more)) {
        Ok(()) => 0,
        Err(Failure::Usage(error) | Failure::Failed(error)) => {
            tracing::error!(error = %error, "failed to start etcd");
            EXIT_FAILED
        }
    }
}

async fn serve(settings: Settings, mut more: MoreSettings) -> Result<(), Failure> {
    for note in &settings.notes {
        tracing::warn!("{note}");
    }
    let data_dir = &settings.store.data_dir;
    if data_dir.join("member").join("wal").exists() {
        let text = format!("{} contains etcd's own data files; migrate them with a snapshot", data_dir.display());
        return Err(Failure::Failed(text));
    }
    let env = unix_sockets::added_to(&Env::os(), &settings.store);
    let has_data = DataOwner::read(&env, data_dir)?.is_some();
    if let Some(error) = settings.initial_cluster_error.filter(|_| !has_data) {
        return Err(error.into());
    }
    if let Some(dir) = &settings.wal_dir {
        wal_dir::link(data_dir, dir, has_data)?;
    }
    let (state, engine) = open_state(&env, data_dir, &settings.store, RocksOptions::default()).await?;
    more.self_signed.iter().try_for_each(|wanted| self_signed::ensure(&env, wanted))?;
    let mut config = settings.store;
    config.client_tls = server_tls(&settings.client_tls)?;
    config.peer_tls = peer_tls(&settings.peer_tls, more.store.unverified_peers)?;
    config.client_tls_files = Some(followed(&settings.client_tls, &settings.client_tls.identity));
    config.peer_tls_files = Some(followed(&settings.peer_tls, &settings.peer_tls.identity));
    if settings.peer_tls.client_identity.is_some() {
        config.peer_client_tls_files = Some(followed(&settings.peer_tls, &settings.peer_tls.client_identity));
    }
    if let Some(level) = std::env::var(FEATURE_LEVEL).ok().and_then(|level| level.parse().ok()) {
        config.feature_level = level;
    }
    // Otherwise the clients of an existing cluster would see an empty store at its new member.
    more.store.clients_wait_until_ready = !has_data && !config.bootstrap;
    let store = StoreServer::start_with(env, config, engine, &more.store).await?;
    state.discard_damaged().await;
    let stop = asked_to_stop();
    tokio::pin!(stop);
    let served = async {
        store.wait_until_ready().await;
        tracing::info!(address = store.client_address(), "ready to serve client requests");
        if let Err(error) = notify::ready() {
            tracing::error!(%error, "failed to notify systemd for readiness");
        }
        std::future::pending::<()>().await;
    };
    let ended = tokio::select! {
        biased;
        stopped = &mut stop => stopped,
        ended = store_ended(&store) => ended,
        () = served => Ok(()),
    };
    stop_within(store.shutdown()).await;
    ended
}

fn server_tls(files: &TlsFiles) -> Result<Option<ServerTls>, Failure> {
    let Some((certificate, key)) = &files.identity else { return Ok(None) };
    Ok(Some(ServerTls {
        certificate: read(certificate)?,
        key: read(key)?,
        client_ca: files.trusted_ca.as_deref().map(read).transpose()?,
        client_certificate_required: files.certificate_required,
        alpn: Vec::new(),
        only_version: files.only_version,
    }))
}

/// The files of a side that shows `identity`; they are read again when they change.
fn followed(files: &TlsFiles, identity: &Option<(PathBuf, PathBuf)>) -> keelstone_env::TlsFiles {
    let (certificate, key) = identity.clone().unzip();
    keelstone_env::TlsFiles { certificate, key, ca: files.trusted_ca.clone() }
}

fn peer_tls(files: &TlsFiles, is_unverified: bool) -> Result<Option<PeerTls>, Failure> {
    let Some(server) = server_tls(files)? else { return Ok(None) };
    if is_unverified {
        return Ok(Some(PeerTls { server, client: ClientTls::default() }));
    }
    let Some(ca) = server.client_ca.clone() else {
        return Err(Failure::Usage("--peer-cert-file needs --peer-trusted-ca-file".into()));
    };
    let identity = match &files.client_identity {
        Some((certificate, key)) => (read(certificate)?, read(key)?),
        None => (server.certificate.clone(), server.key.clone()),
    };
    let client = ClientTls { ca, identity: Some(identity), alpn: Vec::new() };
    Ok(Some(PeerTls { server, client }))
}

fn log_to(settings: &LogSettings) -> io::Result<()> {
    let writers = settings.outputs.iter().map(|output| writer(output)).collect::<io::Result<Vec<_>>>()?;
    let writers = Arc::new(Mutex::new(Outputs(writers)));
    let writer = BoxMakeWriter::new(move || SharedOutputs(Arc::clone(&writers)));
    let builder = log::builder(settings.level).with_writer(writer);
    match settings.json {
        true => builder.event_format(ZapLines).init(),
        false => builder.init(),
    }
    Ok(())
}

fn writer(output: &str) -> io::Result<Box<dyn Write + Send>> {
    Ok(match output {
        "default" | "stderr" => Box::new(io::stderr()),
        "stdout" => Box::new(io::stdout()),
        path => Box::new(File::options().create(true).append(true).open(Path::new(path))?),
    })
}

/// Every line goes to all of them.
struct Outputs(Vec<Box<dyn Write + Send>>);

struct SharedOutputs(Arc<Mutex<Outputs>>);

impl Write for SharedOutputs {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut outputs = self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        // An output on a full disk must not silence the others.
        outputs.0.iter_mut().for_each(|output| drop(output.write_all(line)));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut outputs = self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        outputs.0.iter_mut().for_each(|output| drop(output.flush()));
        Ok(())
    }
}
