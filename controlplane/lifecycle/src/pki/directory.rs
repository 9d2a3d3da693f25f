use std::{
    io,
    path::{Path, PathBuf},
};

use keelstone_env::Env;
use keelstone_pki::Request;

use super::{Authority, Cluster, PkiError, Subject, VALID_S, authority_params, new_key, sign};

/// A directory of keys and certificates.
#[derive(Clone)]
pub struct Pki {
    env: Env,
    dir: PathBuf,
}

impl Pki {
    pub fn at(env: &Env, dir: &Path) -> Self {
        Self { env: env.clone(), dir: dir.to_owned() }
    }

    /// Creates the directory if it is missing.
    pub fn create(env: &Env, dir: &Path) -> Result<Self, PkiError> {
        env.disk().create_dir_durably(dir).map_err(|source| PkiError::Io { path: dir.into(), source })?;
        Ok(Self::at(env, dir))
    }

    /// Creates the directory, the CAs and the token key if they are missing.
    pub fn open(env: &Env, dir: &Path) -> Result<Self, PkiError> {
        let pki = Self::create(env, dir)?;
        let cluster = Cluster::new(env.random(), env.unix_time_s());
        for authority in Authority::ALL {
            if !pki.has(&format!("{}.crt", authority.file())) {
                pki.make_authority(authority, &cluster)?;
            }
        }
        if !pki.has("sa.key") {
            let key = new_key(env.random());
            pki.write("sa.pub", &key.public_key_pem())?;
            pki.write("sa.key", &key.to_pem())?;
        }
        Ok(pki)
    }

    pub fn env(&self) -> &Env {
        &self.env
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The directory that holds this one.
    pub fn parent(&self) -> Self {
        Self::at(&self.env, self.dir.parent().unwrap_or(&self.dir))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub fn has(&self, name: &str) -> bool {
        self.env.disk().exists(&self.path(name))
    }

    pub(crate) fn read_bytes(&self, name: &str) -> Result<Vec<u8>, PkiError> {
        let path = self.path(name);
        self.env.disk().read(&path).map_err(|source| PkiError::Io { path, source })
    }

    pub fn read(&self, name: &str) -> Result<String, PkiError> {
        let text = String::from_utf8(self.read_bytes(name)?);
        text.map_err(|error| PkiError::Io { path: self.path(name), source: io::Error::other(error) })
    }

    /// Makes `<file>.crt` and `<file>.key` unless they are there.
    pub fn ensure(&self, subject: &Subject) -> Result<(), PkiError> {
        let (crt, key_file) = (format!("{}.crt", subject.file), format!("{}.key", subject.file));
        if self.has(&crt) && self.has(&key_file) {
            return Ok(());
        }
        let (file, random) = (subject.authority.file(), self.env.random());
        let authority =
            keelstone_pki::Authority::new(&self.read(&format!("{file}.crt"))?, &self.read(&format!("{file}.key"))?)?;
        let ((key, request), now) = (subject.new_request(random)?, self.env.unix_time_s());
        let end = (now + VALID_S).min(authority.not_after_unix_s());
        let certificate = sign(&authority, &Request::from_pem(request.as_bytes())?, random, now, end)?;
        self.write(&key_file, &key)?;
        self.write(&crt, &certificate)
    }

    fn make_authority(&self, authority: Authority, cluster: &Cluster) -> Result<(), PkiError> {
        let (key, file, now) = (new_key(self.env.random()), authority.file(), self.env.unix_time_s());
        let params = authority_params(&format!("keelstone-{file}"), cluster, now + VALID_S);
        self.write(&format!("{file}.key"), &key.to_pem())?;
        self.write(&format!("{file}.crt"), &params.self_signed(&key)?.pem())
    }

    /// Replaces a file in one step, unless it has this content.
    pub fn write(&self, name: &str, content: &(impl AsRef<[u8]> + ?Sized)) -> Result<(), PkiError> {
        let (path, content) = (self.path(name), content.as_ref());
        if self.read_bytes(name).is_ok_and(|known| known == content) {
            return Ok(());
        }
        self.env.disk().write_atomically(&path, content).map_err(|source| PkiError::Io { path, source })
    }

    /// As [`Self::write`], but an empty text removes the file.
    pub(crate) fn write_or_remove(&self, name: &str, text: &str) -> Result<(), PkiError> {
        match text.is_empty() {
            true => self.remove(name),
            false => self.write(name, text),
        }
    }

    pub(crate) fn remove(&self, name: &str) -> Result<(), PkiError> {
        let path = self.path(name);
        match self.env.disk().remove_file(&path) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => Err(PkiError::Io { path, source }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use keelstone_env::{ClientTls, ServerTls};

    use super::*;

    fn subject(authority: Authority, file: &str) -> Subject {
        let (organization, alt_names) = (Some("people".to_owned()), vec!["127.0.0.1".to_owned()]);
        Subject { authority, file: file.to_owned(), common_name: file.to_owned(), organization, alt_names }
    }

    /// Whether a client with this certificate gets through to a server of the store.
    async fn opens_the_store(pki: &Pki, client: &str) -> bool {
        let env = Env::os();
        let server = ServerTls {
            certificate: pki.read("member.crt").unwrap(),
            key: pki.read("member.key").unwrap(),
            client_ca: Some(pki.read("store-ca.crt").unwrap()),
            client_certificate_required: true,
            alpn: Vec::new(),
            only_version: None,
        };
        let identity = (pki.read(&format!("{client}.crt")).unwrap(), pki.read(&format!("{client}.key")).unwrap());
        let client = ClientTls { ca: pki.read("store-ca.crt").unwrap(), identity: Some(identity), alpn: Vec::new() };
        let (server, client) = (env.tls().server(&server).unwrap(), env.tls().client(&client).unwrap());
        let listener = env.net().bind("127.0.0.1:0").await.unwrap();
        let port = listener.port();
        let accept = async { server.accept(listener.accept().await.unwrap().0).await };
        let connect = async { client.connect(env.net().connect("127.0.0.1", port).await.unwrap(), "127.0.0.1").await };
        let (accepted, _connected) = tokio::join!(accept, connect);
        accepted.is_ok_and(|session| session.peer.is_some())
    }

    #[tokio::test]
    async fn a_certificate_of_the_api_does_not_open_the_store() {
        let (env, dir) = (Env::os(), tempfile::tempdir().unwrap());
        let pki = Pki::open(&env, dir.path()).unwrap();
        pki.ensure(&subject(Authority::Store, "member")).unwrap();
        pki.ensure(&subject(Authority::Store, "store-client")).unwrap();
        pki.ensure(&subject(Authority::Api, "node")).unwrap();
        assert!(opens_the_store(&pki, "store-client").await);
        assert!(!opens_the_store(&pki, "node").await);
        let before = pki.read("ca.crt").unwrap();
        assert_eq!(Pki::open(&env, dir.path()).unwrap().read("ca.crt").unwrap(), before, "made once");
    }
}
