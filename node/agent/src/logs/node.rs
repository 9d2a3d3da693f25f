//! The node's own log files: `/logs/` shows the folder `/var/log`, `/logs/<path>` a file below it.
#![allow(clippy::disallowed_methods)] // these files are the machine's

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use futures::stream;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;

use crate::{
    constants::STREAM_PIECE_BYTES_MAX,
    server::{Body, Call, text},
};

const FOLDER: &str = "/var/log";

enum LogPath {
    File(File),
    /// Names of files, and of folders with a slash.
    Folder(Vec<String>),
}

pub async fn node_logs(call: Call) -> Response<Body> {
    let path: PathBuf = call.path.iter().skip(1).collect();
    let env = call.shared.env.clone();
    match env.offload(move || find(Path::new(FOLDER), &path)).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => text(StatusCode::NOT_FOUND, "404 page not found"),
        Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        Ok(LogPath::Folder(names)) => {
            let link = |name: &String| {
                let name = name.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&#34;");
                format!("<a href=\"{name}\">{name}</a>\n")
            };
            let mut response =
                text(StatusCode::OK, format!("<pre>\n{}</pre>\n", names.iter().map(link).collect::<String>()));
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
            response
        }
        Ok(LogPath::File(file)) => {
            let pieces = stream::try_unfold(file, move |file| {
                let env = env.clone();
                async move {
                    let (piece, file) = env.offload(move || (piece(&file), file)).await;
                    Ok::<_, io::Error>(piece?.map(|piece| (Frame::data(piece), file)))
                }
            });
            Response::new(StreamBody::new(pieces).boxed_unsync())
        }
    }
}

fn piece(mut file: &File) -> io::Result<Option<Bytes>> {
    let mut piece = vec![0; STREAM_PIECE_BYTES_MAX];
    let length = file.read(&mut piece)?;
    piece.truncate(length);
    Ok((length > 0).then(|| piece.into()))
}

/// Nothing outside the folder is found, wherever links lead.
fn find(folder: &Path, path: &Path) -> io::Result<LogPath> {
    let folder = folder.canonicalize()?;
    let real = folder.join(path).canonicalize()?;
    let kind = fs::metadata(&real)?;
    if !real.starts_with(&folder) || !(kind.is_dir() || kind.is_file()) {
        return Err(io::ErrorKind::NotFound.into());
    }
    if kind.is_file() {
        return File::open(real).map(LogPath::File);
    }
    let entries = fs::read_dir(real)?.flatten();
    let name = |entry: fs::DirEntry| {
        let slash = if entry.path().is_dir() { "/" } else { "" };
        format!("{}{slash}", entry.file_name().to_string_lossy())
    };
    let mut names: Vec<String> = entries.map(name).collect();
    names.sort();
    Ok(LogPath::Folder(names))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_lies_in_the_folder_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let logs = dir.path().join("log");
        fs::create_dir_all(logs.join("pods")).unwrap();
        fs::write(logs.join("syslog"), "line").unwrap();
        fs::write(dir.path().join("secret"), "").unwrap();
        std::os::unix::fs::symlink(dir.path().join("secret"), logs.join("link")).unwrap();
        let find = |path: &str| find(&logs, Path::new(path));
        assert!(matches!(find(""), Ok(LogPath::Folder(names)) if names == ["link", "pods/", "syslog"]));
        assert!(matches!(find("pods/../syslog"), Ok(LogPath::File(file)) if piece(&file).unwrap().unwrap() == "line"));
        for outside in ["link", "../secret", "/etc/passwd", "absent"] {
            assert!(matches!(find(outside), Err(error) if error.kind() == io::ErrorKind::NotFound), "{outside}");
        }
    }
}
