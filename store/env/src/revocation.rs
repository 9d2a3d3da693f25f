//! Certificate revocation lists (CRLs), and connections that end when their certificate appears in one.
//!
//! A list is trusted like the CA file beside it, so its signature and its dates are not checked. rustls' own check does
//! not serve here: it takes the first list with the issuer's name and refuses all certificates if that list is another
//! key's, as it may be while an authority is rotated, or if the authority lacks the usage `cRLSign`, as kubeadm's do.

#![cfg_attr(madsim, allow(dead_code, reason = "that build has no real TLS"))]

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    pin::Pin,
    task::{Context, Poll},
};

use futures::future::{BoxFuture, FutureExt, MaybeDone, maybe_done};
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, pem::PemObject};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::watch,
};
use x509_parser::{
    num_bigint::BigUint,
    prelude::{CertificateRevocationList, FromDer, X509Certificate},
};

use crate::{BoxedIo, Env, follow_files, unusable_file};

/// The serial numbers of revoked certificates, by the name of their issuer.
#[derive(Debug, Default)]
struct Revoked(BTreeMap<String, BTreeSet<BigUint>>);

impl Revoked {
    /// Reads any number of lists in PEM, or one in DER.
    fn parse(file: &[u8]) -> Result<Self, String> {
        let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(file).collect();
        let mut lists = lists.map_err(|error| error.to_string())?;
        if lists.is_empty() && !file.trim_ascii().is_empty() {
            lists.push(file.to_vec().into());
        }
        let mut revoked = Self::default();
        for der in &lists {
            let parsed = CertificateRevocationList::from_der(der);
            let (_, list) = parsed.map_err(|error| format!("not a certificate revocation list: {error}"))?;
            let serials = list.iter_revoked_certificates().map(|entry| entry.serial().clone());
            revoked.0.entry(list.issuer().to_string()).or_default().extend(serials);
        }
        Ok(revoked)
    }

    fn has_any(&self, certificates: &[Serial]) -> bool {
        certificates.iter().any(|one| self.0.get(&one.issuer).is_some_and(|serials| serials.contains(&one.number)))
    }
}

/// What names a certificate in a list.
#[derive(Clone)]
struct Serial {
    issuer: String,
    number: BigUint,
}

fn serials<'a>(chain: impl IntoIterator<Item = &'a CertificateDer<'a>>) -> Vec<Serial> {
    let parsed = chain.into_iter().filter_map(|der| Some(X509Certificate::from_der(der).ok()?.1));
    parsed.map(|one| Serial { issuer: one.issuer().to_string(), number: one.serial.clone() }).collect()
}

/// The certificates that are revoked, at each moment.
#[derive(Clone, Debug)]
pub struct Revocations(watch::Receiver<Revoked>);

impl Revocations {
    /// Follows `X.crl` beside the CA file `X.crt`. Without that file nothing is revoked.
    pub(crate) fn beside(env: &Env, ca: &Path) -> io::Result<Self> {
        let file = ca.with_extension("crl");
        let followed = follow_files(env, vec![file.clone()], move |contents| match contents.lacks(&file) {
            true => Ok(Revoked::default()),
            false => Revoked::parse(contents.bytes(&file)?).map_err(|why| unusable_file(&file, why)),
        });
        followed.map(Self)
    }

    /// Whether a certificate of the chain is revoked.
    #[doc(hidden)]
    pub fn covers<'a>(&self, chain: impl IntoIterator<Item = &'a CertificateDer<'a>>) -> bool {
        let revoked = self.0.borrow();
        !revoked.0.is_empty() && revoked.has_any(&serials(chain))
    }

    /// The same connection, whose reads and writes fail once a certificate of the chain is revoked.
    #[doc(hidden)]
    pub fn guard(&self, io: BoxedIo, chain: &[CertificateDer<'_>]) -> BoxedIo {
        let serials = serials(chain);
        let revocation = || {
            let (mut lists, serials) = (self.0.clone(), serials.clone());
            let revoked = async move {
                if lists.wait_for(|revoked| revoked.has_any(&serials)).await.is_err() {
                    std::future::pending::<()>().await;
                }
            };
            maybe_done(revoked.boxed())
        };
        Box::new(Guarded { io, for_reader: revocation(), for_writer: revocation() })
    }
}

type Revocation = MaybeDone<BoxFuture<'static, ()>>;

/// Reader and writer may be different tasks, and each must be woken.
struct Guarded {
    io: BoxedIo,
    for_reader: Revocation,
    for_writer: Revocation,
}

fn check(revocation: &mut Revocation, cx: &mut Context<'_>) -> io::Result<()> {
    match revocation.poll_unpin(cx) {
        Poll::Ready(()) => Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the client's certificate is revoked")),
        Poll::Pending => Ok(()),
    }
}

impl AsyncRead for Guarded {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        check(&mut self.for_reader, cx)?;
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Guarded {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        check(&mut self.for_writer, cx)?;
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        check(&mut self.for_writer, cx)?;
        Pin::new(&mut self.io).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
