//! The files of `web/`, in the program. They are served as they are written, so no build step comes before the compiler.

macro_rules! files {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!(concat!("../web/", $name)))),*] };
}

const FILES: &[(&str, &str)] = files![
    "index.html",
    "style.css",
    "address.js",
    "ansi.js",
    "api.js",
    "cells.js",
    "changes.js",
    "control-plane.js",
    "dom.js",
    "history.js",
    "kinds.js",
    "list.js",
    "logs.js",
    "main.js",
    "namespaces.js",
    "object.js",
    "overview.js",
    "pod.js",
    "status.js",
    "timeline.js",
    "trouble.js",
    "undo.js",
    "usage.js",
    "yaml.js",
];

/// The media type and the content.
pub fn get(path: &str) -> Option<(&'static str, &'static str)> {
    let wanted = if path == "/" { "index.html" } else { path.strip_prefix('/')? };
    let (name, content) = FILES.iter().find(|(name, _)| *name == wanted)?;
    let media_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        _ => "text/javascript; charset=utf-8",
    };
    Some((media_type, content))
}
