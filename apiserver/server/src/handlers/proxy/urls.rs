//! URLs on their way through this server; pure.

/// The text that follows `.../proxy` in a path, as the client has written it. `rest` is the number of its parts.
pub fn after(path: &str, rest: usize) -> &str {
    let parts = path.split('/').filter(|part| !part.is_empty()).count();
    let mut at = 0;
    for _ in rest..parts {
        let part = path[at..].find(|c| c != '/').map_or(path.len(), |start| at + start);
        at = path[part..].find('/').map_or(path.len(), |end| part + end);
    }
    &path[at..]
}

/// Under which address a backend is seen through this server.
pub struct Prefix<'a> {
    /// This server, as the client names it.
    pub host: &'a str,
    /// The path up to `/proxy`.
    pub path: &'a str,
    /// `host:port` of the backend.
    pub backend: String,
}

impl Prefix<'_> {
    /// The URL by which a client that reads `url` on a page of the backend gets there. What leads to other hosts, or is
    /// relative to the page, stays as it is.
    pub fn lead(&self, url: &str) -> String {
        // `scheme://host`, or `//host`, and the path.
        let host_at = url.find("//").filter(|at| *at == 0 || url[..*at].ends_with(':')).map_or(0, |at| at + 2);
        let path_at = if host_at == 0 { 0 } else { url[host_at..].find('/').map_or(url.len(), |path| host_at + path) };
        let (host, path) = (&url[host_at..path_at], &url[path_at..]);
        let is_web = matches!(&url[..host_at], "" | "//" | "http://" | "https://");
        let is_own = host.is_empty() || host == self.backend || host == self.host;
        if !is_web || !is_own || !path.starts_with('/') {
            return url.to_owned();
        }
        let prefix = if path.starts_with(self.path) { "" } else { self.path };
        // This server's own name stays, whatever it is.
        let before = if host == self.host { &url[..path_at] } else { "" };
        format!("{before}{prefix}{path}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_of_a_path_is_as_it_was_written() {
        let base = "/api/v1/namespaces/x/pods/p/proxy";
        for (rest, parts) in [("", 0), ("/", 0), ("/a", 1), ("/a%2Fb/c/", 2), ("//a", 1)] {
            assert_eq!(after(&format!("{base}{rest}"), parts), rest, "{rest}");
        }
    }

    #[test]
    fn own_addresses_lead_through_the_server() {
        let prefix = Prefix { host: "master:6443", path: "/api/v1/nodes/n/proxy", backend: "10.0.0.1:80".into() };
        for (url, wanted) in [
            ("/x?y=/z", "/api/v1/nodes/n/proxy/x?y=/z"),
            ("/", "/api/v1/nodes/n/proxy/"),
            ("http://10.0.0.1:80/x/", "/api/v1/nodes/n/proxy/x/"),
            ("//10.0.0.1:80/x", "/api/v1/nodes/n/proxy/x"),
            ("https://master:6443/x", "https://master:6443/api/v1/nodes/n/proxy/x"),
            ("/api/v1/nodes/n/proxy/x", "/api/v1/nodes/n/proxy/x"),
        ] {
            assert_eq!(prefix.lead(url), wanted, "{url}");
        }
        let others = [
            "",
            "x/y",
            "?next=//10.0.0.1:80/",
            "#top",
            "http://10.0.0.1:80",
            "http://10.0.0.2/x",
            "mailto:me",
            "ftp://10.0.0.1:80/x",
        ];
        for url in others {
            assert_eq!(prefix.lead(url), url);
        }
    }
}
