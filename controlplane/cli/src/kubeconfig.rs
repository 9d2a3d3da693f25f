//! A person's kubeconfig, read as kubectl reads it: several files, other clusters, tokens, plug-ins and impersonation.

use std::{
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use clap::Args;
use http::{HeaderMap, HeaderName, HeaderValue};
use keelstone_env::Env;
use keelstone_lifecycle::layout::ADMIN_KUBECONFIG;
use keelstone_machinery::{
    kubeconfig::{Config, Entry},
    percent,
};
use serde_json::{Value, json};

use crate::host::CONFIG_DIR;

#[derive(Args, Clone, Default)]
pub struct KubeconfigArguments {
    /// The kubeconfig [default: $KUBECONFIG, else the first of ~/.kube/config, /etc/keelstone/admin.kubeconfig and
    /// run/kubeconfig that exists].
    #[arg(long)]
    pub kubeconfig: Option<PathBuf>,
    /// The kubeconfig context to use [default: the current context].
    #[arg(long)]
    pub context: Option<String>,
}

impl KubeconfigArguments {
    /// These arguments for a suggested command. The path is absolute, because the command may run in another directory.
    pub fn words(&self) -> std::io::Result<Vec<String>> {
        let path = self.kubeconfig.as_ref().map(std::path::absolute).transpose()?;
        let given =
            [("--kubeconfig", path.map(|path| path.display().to_string())), ("--context", self.context.clone())];
        Ok(given.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value?])).flatten().collect())
    }
}

/// One context of a kubeconfig.
#[derive(Debug)]
pub struct UserConfig {
    /// As `host:port`: the context's own server, then the other masters of its cluster.
    pub servers: Vec<String>,
    /// `None`: the machine's authorities.
    pub ca: Option<String>,
    pub namespace: Option<String>,
    user: Entry,
}

/// What a user shows to a server.
#[derive(Debug, Default)]
pub struct Login {
    /// A certificate and its key.
    pub identity: Option<(String, String)>,
    /// The token, and whom the user impersonates.
    pub headers: HeaderMap,
}

impl KubeconfigArguments {
    /// The error names the files.
    pub fn read(&self) -> Result<UserConfig, String> {
        let paths = self.paths();
        if paths.is_empty() {
            return Err("there is no kubeconfig: pass --kubeconfig, or set KUBECONFIG".into());
        }
        let read = |path: &PathBuf| {
            let text = crate::commands::read_text(path).map_err(|error| format!("{}: {error}", path.display()))?;
            Config::parse(&text, path.parent().unwrap_or(path)).map_err(|why| format!("{}: {why}", path.display()))
        };
        let config: Config = paths.iter().map(read).collect::<Result<_, String>>()?;
        let names: Vec<_> = paths.iter().map(|path| path.display().to_string()).collect();
        UserConfig::new(&config, self.context.as_deref()).map_err(|why| format!("{}: {why}", names.join(":")))
    }

    fn paths(&self) -> Vec<PathBuf> {
        if let Some(path) = &self.kubeconfig {
            return vec![path.clone()];
        }
        if let Some(list) = std::env::var_os("KUBECONFIG").filter(|list| !list.is_empty()) {
            let (there, missing): (Vec<_>, Vec<_>) = std::env::split_paths(&list).partition(|path| path.exists());
            return if there.is_empty() { missing } else { there };
        }
        let home = std::env::var_os("HOME").map(|home| Path::new(&home).join(".kube/config"));
        let usual = home.into_iter().chain([Path::new(CONFIG_DIR).join(ADMIN_KUBECONFIG), "run/kubeconfig".into()]);
        usual.filter(|path| path.exists()).take(1).collect()
    }
}

fn server(cluster: &Entry) -> Result<String, String> {
    let url = cluster.text("server").unwrap_or_default();
    let uri = url.parse::<http::Uri>().ok().filter(|uri| uri.scheme_str() == Some("https") && uri.path() == "/");
    let address = uri.and_then(|uri| Some(format!("{}:{}", uri.host()?, uri.port_u16().unwrap_or(443))));
    address.ok_or_else(|| format!("the server {url:?} is not https://HOST:PORT"))
}

impl UserConfig {
    fn new(config: &Config, context: Option<&str>) -> Result<Self, String> {
        let (env, name) = (Env::os(), context.map_or_else(|| config.current_context(), str::to_owned));
        if name.is_empty() {
            return Err("current-context is not set: pass --context".into());
        }
        let context = config.named("context", &name)?;
        let cluster_of = |context: &Entry| config.named("cluster", &context.reference("cluster"));
        let (cluster, user) = (cluster_of(&context)?, config.named("user", &context.reference("user"))?);
        let is_set = |field: &&str| cluster.text(field).is_some() || cluster.fields[field] == true;
        if let Some(field) = ["insecure-skip-tls-verify", "proxy-url", "tls-server-name"].into_iter().find(is_set) {
            return Err(format!("{field} is not supported: use a master's own address and the cluster's CA"));
        }
        let (mut servers, ca) = (vec![server(&cluster)?], cluster.pem(&env, "certificate-authority")?);
        // Unrelated clusters may share an authority and a login plug-in, but not an authority and a client certificate.
        if ca.is_some() && user.pem(&env, "client-certificate")?.is_some() {
            let of_user = config.all("context").filter(|other| other.reference("user") == user.name);
            for other in of_user.filter_map(|other| cluster_of(&other).ok()) {
                let is_same = other.pem(&env, "certificate-authority").as_ref() == Ok(&ca);
                servers.extend(server(&other).ok().filter(|server| is_same && !servers.contains(server)));
            }
        }
        Ok(Self { servers, ca, namespace: context.text("namespace").map(str::to_owned), user })
    }

    /// Reads the user's files and runs the user's plug-in, which may ask questions on the terminal.
    pub fn login(&self) -> Result<Login, String> {
        let (env, user) = (Env::os(), &self.user);
        let plugin = if user.fields["exec"].is_object() { self.run_plugin()? } else { Value::Null };
        let of_plugin = |field: &str| plugin[field].as_str().filter(|text| !text.is_empty()).map(str::to_owned);
        let identity = user.pem(&env, "client-certificate")?.zip(user.pem(&env, "client-key")?);
        let identity = identity.or_else(|| of_plugin("clientCertificateData").zip(of_plugin("clientKeyData")));
        let token = user.token(&env)?.or_else(|| of_plugin("token"));
        let mut headers =
            Vec::from_iter(token.map(|token| ("authorization".to_owned(), format!("Bearer {}", token.trim()))));
        let mut impersonate = |what: &str, given: &Value| {
            let values = given.as_array().map_or(std::slice::from_ref(given), Vec::as_slice).iter();
            let values = values.filter_map(Value::as_str).filter(|value| !value.is_empty());
            headers.extend(values.map(|value| (format!("impersonate-{what}"), value.to_owned())));
        };
        for (what, field) in [("user", "as"), ("uid", "as-uid"), ("group", "as-groups")] {
            impersonate(what, &user.fields[field]);
        }
        for (key, values) in user.fields["as-user-extra"].as_object().into_iter().flatten() {
            impersonate(&format!("extra-{}", percent::encode(key)), values);
        }
        let header = |(name, value): (String, String)| {
            let header = HeaderName::try_from(&name).ok().zip(HeaderValue::from_bytes(value.as_bytes()).ok());
            header.ok_or_else(|| format!("the kubeconfig's user has characters that are invalid in the header {name}"))
        };
        Ok(Login { identity, headers: headers.into_iter().map(header).collect::<Result<_, _>>()? })
    }

    /// Returns the `status` of the plug-in's ExecCredential.
    fn run_plugin(&self) -> Result<Value, String> {
        let exec = &self.user.fields["exec"];
        let name = exec["command"].as_str().unwrap_or_default();
        let mut command = Command::new(if name.contains('/') { self.user.dir.join(name) } else { name.into() });
        let list = |field: &str| exec[field].as_array().into_iter().flatten();
        let is_interactive = exec["interactiveMode"] != "Never" && std::io::IsTerminal::is_terminal(&std::io::stdin());
        let request = json!({"apiVersion": exec["apiVersion"], "kind": "ExecCredential", "spec": {"interactive": is_interactive}});
        command
            .args(list("args").filter_map(Value::as_str))
            .envs(list("env").filter_map(|variable| variable["name"].as_str().zip(variable["value"].as_str())))
            .env("KUBERNETES_EXEC_INFO", request.to_string())
            .stdin(if is_interactive { Stdio::inherit() } else { Stdio::null() })
            .stderr(Stdio::inherit());
        let output = command.output().map_err(|error| format!("the credential plugin {name}: {error}"))?;
        let answer = serde_json::from_slice::<Value>(&output.stdout).ok().filter(|_| output.status.success());
        let answer =
            answer.ok_or_else(|| format!("the credential plugin {name} returned no credential ({})", output.status))?;
        Ok(answer["status"].clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// "Q0E=" is `CA`.
    const CLUSTERS: &str = "
clusters:
- {name: vip, cluster: {server: 'https://vip/', certificate-authority-data: Q0E=}}
- {name: m1, cluster: {server: 'https://[fd00::1]:6443', certificate-authority-data: Q0E=}}
- {name: foreign, cluster: {server: 'https://foreign:6443', certificate-authority-data: QUM=}}
- {name: unsafe, cluster: {server: 'https://unsafe', insecure-skip-tls-verify: true}}
- {name: prefixed, cluster: {server: 'https://proxy/k8s/c-1'}}
contexts:
- {name: vip, context: {cluster: vip, user: u}}
- {name: foreign, context: {cluster: foreign, user: u}}
- {name: m1, context: {cluster: m1, user: u}}
- {name: unsafe, context: {cluster: unsafe, user: u}}
- {name: prefixed, context: {cluster: prefixed, user: u}}
current-context: foreign";

    fn read(user: &str, context: Option<&str>) -> Result<UserConfig, String> {
        let first = format!("{{current-context: vip, users: [{{name: u, user: {{{user}}}}}]}}");
        let parse = |text: &str| Config::parse(text, Path::new("/")).unwrap();
        UserConfig::new(&Config::from_iter([parse(&first), parse(CLUSTERS)]), context)
    }

    fn headers(user: &str) -> Vec<String> {
        let login = read(user, None).unwrap().login().unwrap();
        login.headers.iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect()
    }

    #[test]
    fn credentials_go_only_to_the_masters_of_their_own_cluster() {
        let certificate = "client-certificate-data: Q0E=, client-key-data: Q0E=";
        assert_eq!(read(certificate, None).unwrap().servers, ["vip:443", "[fd00::1]:6443"]);
        assert_eq!(read(certificate, Some("foreign")).unwrap().servers, ["foreign:6443"]);
        assert_eq!(read("token: t", None).unwrap().servers, ["vip:443"]);
    }

    #[test]
    fn a_user_who_impersonates_keeps_doing_so() {
        let expected =
            ["authorization: Bearer t", "impersonate-user: ann", "impersonate-group: a", "impersonate-group: b"];
        assert_eq!(headers("token: t, as: ann, as-groups: [a, b]"), expected);
        assert_eq!(headers("as-user-extra: {a/b: [c]}"), ["impersonate-extra-a%2fb: c"]);
    }

    #[test]
    fn a_plug_in_gets_its_arguments_and_variables() {
        let script = r#"echo "{\"status\": {\"token\": \"$0$MORE\"}}""#;
        let exec = format!("exec: {{command: sh, args: [-c, '{script}', a], env: [{{name: MORE, value: b}}]}}");
        assert_eq!(headers(&exec), ["authorization: Bearer ab"]);
        let failed = read("exec: {command: 'false'}", None).unwrap().login().unwrap_err();
        assert_eq!(failed, "the credential plugin false returned no credential (exit status: 1)");
    }

    #[test]
    fn what_is_not_supported_is_refused_and_not_ignored() {
        for (context, said) in [
            ("unsafe", "insecure-skip-tls-verify is not"),
            ("prefixed", "is not https://HOST"),
            ("x", "no context \"x\""),
        ] {
            assert!(read("token: t", Some(context)).unwrap_err().contains(said), "{context}");
        }
    }
}
