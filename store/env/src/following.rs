//! TLS whose PEM files may be replaced while it runs: handshakes use what the files hold by then.

use std::{
    io,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use tokio::time::Instant;

use crate::{
    Accepted, BoxedIo, ClientTls, Disk, Env, Revocations, ServerTls, Tls, TlsAcceptor, TlsConnector, TlsStream,
    Untrusted,
};

/// The shortest interval between two checks of the TLS files for changes.
pub const TLS_FILES_INTERVAL: Duration = Duration::from_secs(1);

/// How long a handshake waits for files that another one is reading; then it takes their last content.
const READING_WAIT_MAX: Duration = Duration::from_millis(250);

/// The files of one side. Whatever is not named stays as it was configured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// The authorities that the other side's certificate is checked against.
    pub ca: Option<PathBuf>,
}

/// The contents of the files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Texts {
    certificate: Option<String>,
    key: Option<String>,
    ca: Option<String>,
}

impl Texts {
    fn identity(&self) -> Option<(String, String)> {
        self.certificate.clone().zip(self.key.clone())
    }
}

impl TlsFiles {
    fn read(&self, disk: &dyn Disk) -> io::Result<Texts> {
        let text = |path: &Option<PathBuf>| {
            let Some(path) = path else { return Ok(None) };
            let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
            crate::text::read(disk, path).map(Some).map_err(named)
        };
        Ok(Texts { certificate: text(&self.certificate)?, key: text(&self.key)?, ca: text(&self.ca)? })
    }
}

/// A server's side with the files' content in place of `base`'s (all of it without files). A changed file takes effect for handshakes from
/// then on; connections that exist go on. While the files cannot be used (one of two is replaced, say), what
/// was used before stays in use and the log says so.
///
/// Clients' certificates that the revocation lists in `X.crl` beside the CA file `X.crt` name are not trusted, and their
/// connections are ended.
///
/// # Errors
/// If the files cannot be used now.
pub fn following_acceptor(env: &Env, base: &ServerTls, files: Option<&TlsFiles>) -> io::Result<Arc<dyn TlsAcceptor>> {
    let Some(files) = files else { return env.tls().server(base) };
    let (tls, base) = (Arc::clone(env.tls()), base.clone());
    let revocations = files.ca.as_deref().map(|ca| Revocations::beside(env, ca)).transpose()?;
    let build = move |texts: &Texts| {
        let config = ServerTls {
            certificate: texts.certificate.clone().unwrap_or_else(|| base.certificate.clone()),
            key: texts.key.clone().unwrap_or_else(|| base.key.clone()),
            client_ca: texts.ca.clone().or_else(|| base.client_ca.clone()),
            ..base.clone()
        };
        match &revocations {
            Some(revocations) => tls.server_with_revocations(&config, revocations),
            None => tls.server(&config),
        }
    };
    Ok(Arc::new(Following::new(env, files, build)?))
}

/// As [`following_acceptor`], for a client's side.
pub fn following_connector(env: &Env, base: &ClientTls, files: Option<&TlsFiles>) -> io::Result<Arc<dyn TlsConnector>> {
    let Some(files) = files else { return env.tls().client(base) };
    let (tls, base) = (Arc::clone(env.tls()), base.clone());
    let build = move |texts: &Texts| {
        tls.client(&ClientTls {
            ca: texts.ca.clone().unwrap_or_else(|| base.ca.clone()),
            identity: texts.identity().or_else(|| base.identity.clone()),
            ..base.clone()
        })
    };
    Ok(Arc::new(Following::new(env, files, build)?))
}

/// As [`following_connector`], for [`Tls::unverified_as`].
fn following_unverified(
    env: &Env,
    identity: Option<&(String, String)>,
    files: Option<&TlsFiles>,
) -> io::Result<Arc<dyn TlsConnector>> {
    let Some(files) = files else { return env.tls().unverified_as(identity) };
    let (tls, identity) = (Arc::clone(env.tls()), identity.cloned());
    let build = move |texts: &Texts| tls.unverified_as(texts.identity().as_ref().or(identity.as_ref()));
    Ok(Arc::new(Following::new(env, files, build)?))
}

/// TLS whose servers and clients all follow the same files; see [`Env::with_tls_files`].
pub(crate) struct FollowingTls {
    pub(crate) env: Env,
    pub(crate) files: TlsFiles,
}

impl Tls for FollowingTls {
    fn server(&self, config: &ServerTls) -> io::Result<Arc<dyn TlsAcceptor>> {
        following_acceptor(&self.env, config, Some(&self.files))
    }

    fn client(&self, config: &ClientTls) -> io::Result<Arc<dyn TlsConnector>> {
        following_connector(&self.env, config, Some(&self.files))
    }

    fn unverified_as(&self, identity: Option<&(String, String)>) -> io::Result<Arc<dyn TlsConnector>> {
        following_unverified(&self.env, identity, identity.map(|_| &self.files))
    }
}

type Build<T> = Box<dyn Fn(&Texts) -> io::Result<Arc<T>> + Send + Sync>;

struct Following<T: ?Sized> {
    env: Env,
    files: TlsFiles,
    build: Build<T>,
    state: Mutex<State<T>>,
    /// Held while the files are read. After a long rest, `current` may be older than a whole rotation.
    reading: tokio::sync::Mutex<()>,
}

struct State<T: ?Sized> {
    current: Arc<T>,
    /// The contents of the files when they were last read, usable or not.
    texts: Texts,
    checked: Instant,
}

impl<T: ?Sized + Send + Sync + 'static> Following<T> {
    fn new(
        env: &Env,
        files: &TlsFiles,
        build: impl Fn(&Texts) -> io::Result<Arc<T>> + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let texts = files.read(&**env.disk())?;
        let state = State { current: build(&texts)?, texts, checked: env.now() };
        Ok(Self {
            env: env.clone(),
            files: files.clone(),
            build: Box::new(build),
            state: Mutex::new(state),
            reading: tokio::sync::Mutex::new(()),
        })
    }

    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn current(&self) -> Arc<T> {
        let Ok(_reading) = tokio::time::timeout(READING_WAIT_MAX, self.reading.lock()).await else {
            return Arc::clone(&self.state().current);
        };
        let now = self.env.now();
        {
            let mut state = self.state();
            if now.saturating_duration_since(state.checked) < TLS_FILES_INTERVAL {
                return Arc::clone(&state.current);
            }
            state.checked = now;
        }
        let (disk, files) = (Arc::clone(self.env.disk()), self.files.clone());
        let read = self.env.offload(move || files.read(&*disk)).await;
        let mut state = self.state();
        match read {
            Ok(texts) if texts == state.texts => {}
            Ok(texts) => {
                match (self.build)(&texts) {
                    Ok(renewed) => {
                        tracing::info!(files = ?self.files, "certificates were renewed");
                        state.current = renewed;
                    }
                    Err(error) => {
                        tracing::warn!(files = ?self.files, %error, "changed certificates cannot be used yet");
                    }
                }
                state.texts = texts;
            }
            Err(error) => tracing::warn!(%error, "certificates cannot be read; the old ones stay in use"),
        }
        Arc::clone(&state.current)
    }
}

#[async_trait]
impl TlsAcceptor for Following<dyn TlsAcceptor> {
    async fn accept(&self, io: BoxedIo) -> io::Result<TlsStream> {
        self.current().await.accept(io).await
    }

    async fn accept_untrusted(&self, io: BoxedIo) -> io::Result<(TlsStream, Option<Untrusted>)> {
        self.current().await.accept_untrusted(io).await
    }

    async fn accept_with_expiry(&self, io: BoxedIo) -> io::Result<(TlsStream, Option<Untrusted>, Option<i64>)> {
        self.current().await.accept_with_expiry(io).await
    }

    async fn accept_client(&self, io: BoxedIo) -> io::Result<Accepted> {
        self.current().await.accept_client(io).await
    }
}

#[async_trait]
impl TlsConnector for Following<dyn TlsConnector> {
    async fn connect(&self, io: BoxedIo, server_name: &str) -> io::Result<TlsStream> {
        self.current().await.connect(io, server_name).await
    }
}
