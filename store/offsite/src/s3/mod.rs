//! A [`Bucket`] on an S3-compatible server. `rusty-s3` makes and signs the requests, and reads the listings.

mod connection;
mod credentials;
mod listing;
mod url;

use std::time::Duration;

use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
pub use connection::Authorities;
use connection::Connection;
pub use credentials::CredentialSource;
use http::{Method, StatusCode};
use jiff_1::Timestamp;
use keelstone_env::Env;
use md5::{Digest, Md5};
use rusty_s3::{Credentials, S3Action, UrlStyle};
pub use url::S3Url;

use crate::{
    Bucket, Object, OffsiteError,
    bucket::is_plain,
    constants::{
        ANSWER_BYTES_MAX, BYTES_PER_S_MIN, LIST_PAGES_MAX, PIECE_BYTES_MAX, REQUEST_PAUSE, REQUEST_TIME_MAX,
        REQUEST_TRIES, SIGNATURE_LIFE,
    },
};

/// How a bucket is reached.
#[derive(Clone)]
pub struct S3Options {
    /// The server's URL; `None`: that of AWS in `region`. The bucket's name goes into the path, unless the host starts
    /// with `{bucket}.`.
    pub endpoint: Option<String>,
    pub region: String,
    pub credentials: CredentialSource,
    pub authorities: Authorities,
}

/// A bucket of an S3-compatible server.
pub struct S3Bucket {
    env: Env,
    bucket: rusty_s3::Bucket,
    credentials: CredentialSource,
    connection: Connection,
}

/// A bucket with Object Lock refuses a PUT without a checksum. This is the one that all servers know.
const CONTENT_MD5: &str = "content-md5";

enum Call<'a> {
    Put { key: &'a str, content: Bytes, md5: &'a str },
    Get { key: &'a str, bytes_max: usize },
    List { prefix: &'a str, token: Option<&'a str> },
    Delete { key: &'a str },
}

impl S3Bucket {
    /// Checks the settings; connects at the first request.
    pub fn new(env: &Env, name: &str, options: S3Options) -> Result<Self, OffsiteError> {
        let bucket = locate(name, options.endpoint.as_deref(), &options.region).map_err(OffsiteError::Refused)?;
        let connection = Connection::new(env, options.authorities);
        Ok(Self { env: env.clone(), bucket, credentials: options.credentials, connection })
    }

    /// The URL is as good as the credentials for this request: no error may quote it.
    fn sign(&self, call: &Call<'_>, credentials: &Credentials) -> (Method, String) {
        let now = Timestamp::from_second(self.env.unix_time_s()).unwrap_or_default();
        let (bucket, credentials, life) = (&self.bucket, Some(credentials), SIGNATURE_LIFE);
        let (method, url) = match *call {
            Call::Put { key, md5, .. } => {
                let mut put = bucket.put_object(credentials, key);
                put.headers_mut().insert(CONTENT_MD5, md5);
                (Method::PUT, put.sign_with_time(life, &now))
            }
            Call::Get { key, .. } => (Method::GET, bucket.get_object(credentials, key).sign_with_time(life, &now)),
            Call::Delete { key } => (Method::DELETE, bucket.delete_object(credentials, key).sign_with_time(life, &now)),
            Call::List { prefix, token } => {
                let mut list = bucket.list_objects_v2(credentials);
                list.with_prefix(prefix);
                if let Some(token) = token {
                    list.with_continuation_token(token);
                }
                (Method::GET, list.sign_with_time(life, &now))
            }
        };
        (method, url.into())
    }

    /// Every call may be repeated, so one without a clear answer is.
    async fn call(&self, call: Call<'_>) -> Result<Bytes, OffsiteError> {
        let credentials = self.credentials.read(&self.env).await?;
        let (verb, key, content, bytes_max, expected_bytes) = match &call {
            Call::Put { key, content, .. } => ("writing", *key, content.clone(), ANSWER_BYTES_MAX, content.len()),
            Call::Get { key, bytes_max } => ("reading", *key, Bytes::new(), *bytes_max, *bytes_max),
            Call::List { prefix, .. } => ("listing", *prefix, Bytes::new(), ANSWER_BYTES_MAX, 0),
            Call::Delete { key } => ("deleting", *key, Bytes::new(), ANSWER_BYTES_MAX, 0),
        };
        let transfer = Duration::from_secs((expected_bytes as u64).min(PIECE_BYTES_MAX) / BYTES_PER_S_MIN);
        let header = if let Call::Put { md5, .. } = &call { Some((CONTENT_MD5, *md5)) } else { None };
        let mut why = String::new();
        for earlier_tries in 0..REQUEST_TRIES {
            tokio::time::sleep(REQUEST_PAUSE * earlier_tries).await;
            let (method, url) = self.sign(&call, &credentials);
            let exchange = self.connection.exchange(method, &url, header, content.clone(), bytes_max);
            match tokio::time::timeout(REQUEST_TIME_MAX + transfer, exchange).await {
                Ok(Ok((status, answer))) if status.is_success() => return Ok(answer),
                Ok(Ok((status, answer))) => {
                    let answer = String::from_utf8_lossy(&answer);
                    match element(&answer, "Code") {
                        "NoSuchKey" => return Err(OffsiteError::Missing(key.to_owned())),
                        "NoSuchBucket" => return Err(OffsiteError::NoBucket(self.name().to_owned())),
                        _ => why = refusal(status, &answer),
                    }
                    if !status.is_server_error() && status != StatusCode::TOO_MANY_REQUESTS {
                        break;
                    }
                }
                Ok(Err(error)) => why = error.source().map_or(error.to_string(), |cause| format!("{error}: {cause}")),
                Err(_) => why = "no answer in time".into(),
            }
        }
        Err(OffsiteError::Request(format!("{verb} {}{key}: {why}", self.bucket.base_url())))
    }
}

#[async_trait]
impl Bucket for S3Bucket {
    fn name(&self) -> &str {
        self.bucket.name()
    }

    async fn put(&self, key: &str, content: Bytes) -> Result<(), OffsiteError> {
        let hashed = content.clone();
        let md5 = self.env.offload(move || STANDARD.encode(Md5::digest(&hashed))).await;
        self.call(Call::Put { key, content, md5: &md5 }).await.map(drop)
    }

    async fn get(&self, key: &str, bytes_max: usize) -> Result<Bytes, OffsiteError> {
        self.call(Call::Get { key, bytes_max }).await
    }

    async fn list(&self, prefix: &str) -> Result<Vec<Object>, OffsiteError> {
        let (mut objects, mut token) = (Vec::new(), None::<String>);
        for _ in 0..LIST_PAGES_MAX {
            let answer = self.call(Call::List { prefix, token: token.as_deref() }).await?;
            let page = listing::parse(&String::from_utf8_lossy(&answer)).map_err(|why| {
                let url = self.bucket.base_url();
                OffsiteError::Request(format!("{url} answers with no listing of S3: check the endpoint ({why:.300})"))
            })?;
            objects.extend(page.objects);
            token = page.next_token;
            if token.is_none() {
                return Ok(objects);
            }
        }
        Err(OffsiteError::refused(format!(
            "too many objects begin with {prefix:?}: give backups a prefix of their own"
        )))
    }

    async fn delete(&self, key: &str) -> Result<(), OffsiteError> {
        match self.call(Call::Delete { key }).await {
            Ok(_) | Err(OffsiteError::Missing(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn locate(name: &str, endpoint: Option<&str>, region: &str) -> Result<rusty_s3::Bucket, String> {
    if region.is_empty() || !region.chars().all(is_plain) {
        return Err(format!("{region:?} is no region like us-east-1"));
    }
    let (url, style) = match endpoint {
        Some(endpoint) => match endpoint.trim_end_matches('/').split_once("://{bucket}.") {
            Some((scheme, rest)) => (format!("{scheme}://{rest}/"), UrlStyle::VirtualHost),
            None => (format!("{}/", endpoint.trim_end_matches('/')), UrlStyle::Path),
        },
        // AWS's certificate covers only one more label.
        None if name.contains('.') => (format!("https://s3.{region}.amazonaws.com"), UrlStyle::Path),
        None => (format!("https://s3.{region}.amazonaws.com"), UrlStyle::VirtualHost),
    };
    // Host names ignore case, and `rusty-s3` rejects a bucket name that the host name would change.
    let name = if matches!(style, UrlStyle::VirtualHost) { name.to_ascii_lowercase() } else { name.to_owned() };
    let parsed = url.parse().ok().filter(|_| !url.contains(['@', '?', '#', '{']));
    let bucket = parsed.and_then(|url| rusty_s3::Bucket::new(url, style, name, region.to_owned()).ok());
    let wrong = "the S3 endpoint is no URL like https://host:port or https://{bucket}.host, without user or password";
    bucket.ok_or_else(|| wrong.to_owned())
}

/// The text of an element in an error's XML; empty if there is none.
fn element<'a>(xml: &'a str, name: &str) -> &'a str {
    let rest = xml.split_once(&format!("<{name}>")).map_or("", |(_, rest)| rest);
    rest.split('<').next().unwrap_or_default()
}

fn refusal(status: StatusCode, xml: &str) -> String {
    let code = element(xml, "Code");
    let hint = match code {
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "ExpiredToken" | "InvalidToken" => "; check the credentials",
        "AccessDenied" => "; check the credentials, their rights to list, read, write and delete, and this clock",
        "PermanentRedirect" | "AuthorizationQueryParametersError" => "; check the region",
        _ => "",
    };
    format!("{}{hint}", format!("{status} {code} {:.300}", element(xml, "Message")).trim_end_matches([' ', '.']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_upload_has_a_signed_checksum() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let env = Env::os();
        let listener = env.net().bind("127.0.0.1:0").await.unwrap();
        let (access_key_id, secret_access_key) = ("id".into(), "secret".into());
        let options = S3Options {
            endpoint: Some(format!("http://{}", listener.address())),
            region: "r".into(),
            credentials: CredentialSource::Fixed { access_key_id, secret_access_key, session_token: None },
            authorities: Authorities::Pem(String::new()),
        };
        let bucket = S3Bucket::new(&env, "b", options).unwrap();
        let serve = async {
            let (mut io, mut request) = (listener.accept().await.unwrap().0, Vec::new());
            while !request.ends_with(b"\r\n\r\nabc") {
                request.push(io.read_u8().await.unwrap());
            }
            io.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await.unwrap();
            String::from_utf8(request).unwrap()
        };
        let (request, put) = tokio::join!(serve, bucket.put("key", "abc".into()));
        put.unwrap();
        assert!(request.contains("\r\ncontent-md5: kAFQmDzST7DWlj99KOF/cg==\r\n"), "{request}");
        assert!(request.contains("X-Amz-SignedHeaders=content-md5%3Bhost"), "{request}");
    }

    #[test]
    fn a_bucket_is_below_its_endpoint() {
        let url = |name, endpoint, region| locate(name, endpoint, region).map(|found| found.base_url().to_string());
        assert_eq!(url("b", None, "eu-west-1").unwrap(), "https://b.s3.eu-west-1.amazonaws.com/");
        assert_eq!(url("B", None, "eu-west-1").unwrap(), "https://b.s3.eu-west-1.amazonaws.com/");
        assert_eq!(url("b.c", None, "eu-west-1").unwrap(), "https://s3.eu-west-1.amazonaws.com/b.c/");
        assert_eq!(url("b", Some("http://[::1]:8333/"), "r").unwrap(), "http://[::1]:8333/b/");
        assert_eq!(url("b", Some("https://store.example/s3"), "r").unwrap(), "https://store.example/s3/b/");
        for wrong in ["", "store.example", "store.example:9000", "ftp://store.example", "http://a:secret@store.example"]
        {
            assert!(!url("b", Some(wrong), "r").unwrap_err().contains("secret"));
        }
        assert!(url("b", None, "a/b").is_err());
        assert_eq!(url("b", Some("https://{bucket}.store.example:9/"), "r").unwrap(), "https://b.store.example:9/");
        for wrong in ["https://s3-{bucket}.store.example", "https://store.example/{bucket}", "http://{bucket}.10.0.0.1"]
        {
            assert!(url("b", Some(wrong), "r").is_err(), "{wrong}");
        }
    }
}
