//! A webhook that a test plays, without TLS, and the file that leads to it.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use keelstone_env::{BoxedIo, Env};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::net::read_head;

/// The webhook's answer to a body on a path; `None`: a 500.
pub type Answer = fn(&str, &Value) -> Option<Value>;

/// The requests that the webhook got: the head of each, and its body.
pub type ReceivedRequests = Arc<Mutex<Vec<(String, Value)>>>;

pub struct Hook {
    port: u16,
    pub asked: ReceivedRequests,
}

impl Hook {
    pub async fn start(env: &Env, answer: Answer) -> Self {
        let listener = env.net().bind("127.0.0.1:0").await.unwrap();
        let (port, asked) = (listener.port(), ReceivedRequests::default());
        let told = asked.clone();
        tokio::spawn(async move {
            while let Ok((io, _)) = listener.accept().await {
                // The other side may go at any time.
                tokio::spawn(serve(io, answer, told.clone()));
            }
        });
        Self { port, asked }
    }

    /// Writes a kubeconfig that leads to a path of the webhook.
    pub fn kubeconfig(&self, env: &Env, folder: &Path, path: &str) -> PathBuf {
        let file = folder.join(format!("{path}.yaml"));
        let cluster = json!({"server": format!("http://127.0.0.1:{}/{path}", self.port)});
        let config = json!({
            "current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": cluster}], "users": [{"name": "u", "user": {"token": "secret"}}],
        });
        env.disk().write_atomically(&file, config.to_string().as_bytes()).unwrap();
        file
    }

    /// The requests that came since the last call.
    pub fn take(&self) -> Vec<(String, Value)> {
        std::mem::take(&mut self.asked.lock().unwrap())
    }
}

/// The next request of a connection: its head, and its body.
pub async fn request(io: &mut BoxedIo) -> std::io::Result<(String, Value)> {
    let head = read_head(io).await?;
    let length = head.split("content-length: ").nth(1).and_then(|rest| rest.split('\r').next()).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    io.read_exact(&mut body).await?;
    Ok((head, serde_json::from_slice(&body).unwrap()))
}

async fn serve(mut io: BoxedIo, answer: Answer, asked: ReceivedRequests) -> std::io::Result<()> {
    loop {
        let (head, body) = request(&mut io).await?;
        let path = head.split(' ').nth(1).and_then(|path| path.split('?').next()).unwrap().to_owned();
        let answered = answer(&path, &body);
        asked.lock().unwrap().push((head, body));
        let (code, text) = answered.map_or((500, "{}".to_owned()), |answer| (200, answer.to_string()));
        let answer = format!("HTTP/1.1 {code} X\r\ncontent-length: {}\r\n\r\n{text}", text.len());
        io.write_all(answer.as_bytes()).await?;
    }
}
