//! Files in the form of a kubeconfig, by which operators name the webhooks of kube-apiserver's flags.

use std::path::Path;

use base64::{Engine, engine::general_purpose::STANDARD};
use keelstone_env::Env;
use keelstone_machinery::kubeconfig::Config;

use super::Target;
use crate::files;

/// The settings that are not supported here. They are refused rather than left out in silence.
const REFUSED: [(&str, &[&str]); 2] = [
    ("cluster", &["insecure-skip-tls-verify", "proxy-url"]),
    ("user", &["exec", "auth-provider", "as", "as-uid", "as-groups", "as-user-extra"]),
];

/// Where the current context leads, and how this server shows itself there. Files that it names are read too; relative
/// ones are beside it.
///
/// # Errors
/// The reason why the file cannot be used, with its name.
pub fn read(env: &Env, file: &Path) -> Result<Target, String> {
    let text = files::text(env, file)?;
    target(env, file, &text).map_err(|why| format!("{}: {why}", file.display()))
}

fn target(env: &Env, file: &Path, text: &str) -> Result<Target, String> {
    let config = Config::parse(text, file.parent().unwrap_or(file))?;
    // A file may leave out the user, and needs no context if its entries have no names.
    let named = |kind: &str, name: String| config.named(kind, &name).unwrap_or_default();
    let context = named("context", config.current_context());
    let (cluster, user) = (named("cluster", context.reference("cluster")), named("user", context.reference("user")));
    for (kind, fields) in REFUSED {
        let given = if kind == "user" { &user.fields } else { &cluster.fields };
        let is_set = |field: &&&str| !given[**field].is_null() && given[**field] != false;
        if let Some(field) = fields.iter().find(is_set) {
            return Err(format!("{field} of the {kind} is not supported"));
        }
    }
    let mut target = Target::at(cluster.text("server").ok_or("the current context names no cluster with a server")?)?;
    if let Some(name) = cluster.text("tls-server-name") {
        name.clone_into(&mut target.server_name);
    }
    target.ca = cluster.pem(env, "certificate-authority")?.unwrap_or_default().trim().to_owned();
    let (certificate, key) = (user.pem(env, "client-certificate")?, user.pem(env, "client-key")?);
    if certificate.is_some() != key.is_some() {
        return Err("client-certificate and client-key must be specified together".into());
    }
    target.identity = certificate.zip(key);
    target.authorization = match (user.token(env)?, user.text("username")) {
        (Some(token), _) => format!("Bearer {token}"),
        (None, Some(name)) => {
            let password = user.text("password").unwrap_or_default();
            format!("Basic {}", STANDARD.encode(format!("{name}:{password}")))
        }
        (None, None) => String::new(),
    };
    Ok(target)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn config(cluster: Value, user: Value) -> String {
        json!({"kind": "Config", "apiVersion": "v1", "current-context": "c",
               "contexts": [{"name": "other"}, {"name": "c", "context": {"cluster": "hook", "user": "api"}}],
               "clusters": [{"name": "hook", "cluster": cluster}], "users": [{"name": "api", "user": user}]})
        .to_string()
    }

    #[test]
    fn the_current_context_counts() {
        let folder = tempfile::tempdir().unwrap();
        let (env, file) = (Env::os(), folder.path().join("hook.yaml"));
        env.disk().write_atomically(&folder.path().join("ca.pem"), b"authority\n").unwrap();
        env.disk().write_atomically(&folder.path().join("token"), b"secret\n").unwrap();
        let read = |cluster: Value, user: Value| {
            env.disk().write_atomically(&file, config(cluster, user).as_bytes()).unwrap();
            read(&env, &file)
        };
        let server = "https://hook.example:8443/check";
        let cluster = json!({"server": server, "certificate-authority": "ca.pem", "tls-server-name": "hook"});
        let user = json!({"client-certificate-data": STANDARD.encode("cert"), "client-key-data": STANDARD.encode("key"),
                          "tokenFile": "token"});
        let target = read(cluster.clone(), user).unwrap();
        assert_eq!((target.authority.as_str(), target.path.as_str()), ("hook.example:8443", "/check"));
        assert_eq!((target.server_name.as_str(), target.ca.as_str()), ("hook", "authority"));
        assert_eq!(target.identity, Some(("cert".into(), "key".into())));
        assert_eq!(target.authorization, "Bearer secret");
        let target = read(json!({"server": "http://[::1]"}), json!({"username": "u", "password": "p"})).unwrap();
        assert_eq!((target.is_plain, target.authorization.as_str()), (true, "Basic dTpw"));

        for (cluster, user, why) in [
            (json!({}), json!({}), "names no cluster"),
            (json!({"server": server, "insecure-skip-tls-verify": true}), json!({}), "insecure-skip-tls-verify"),
            (cluster.clone(), json!({"exec": {"command": "x"}}), "exec of the user"),
            (cluster.clone(), json!({"client-key-data": "eA=="}), "specified together"),
            (cluster.clone(), json!({"tokenFile": "missing"}), "missing: "),
        ] {
            let error = read(cluster, user).unwrap_err();
            assert!(error.starts_with(&file.display().to_string()) && error.contains(why), "{error}");
        }
    }
}
