//! Reads kubeconfigs as client-go does. Each caller decides which settings it needs and supports.

use std::path::{Path, PathBuf};

use base64::Engine;
use keelstone_env::Env;
use serde_json::Value;

use crate::codec;

/// One kubeconfig, or several collected into one. The first that has a name or a current context decides.
#[derive(Debug)]
pub struct Config(Vec<Entry>);

/// A cluster, a context or a user.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Entry {
    pub name: String,
    pub fields: Value,
    /// The directory that the entry's paths are relative to.
    pub dir: PathBuf,
}

impl Config {
    /// Reads the text of a kubeconfig that is in `dir`.
    ///
    /// # Errors
    /// If the text is not YAML.
    pub fn parse(text: &str, dir: &Path) -> Result<Self, String> {
        let decoded = codec::decode_yaml(text.as_bytes());
        let fields = decoded.map_err(|error| format!("not a kubeconfig: {}", error.message))?.object;
        Ok(Self(vec![Entry { name: String::new(), fields, dir: dir.to_owned() }]))
    }

    /// Empty if there is none.
    pub fn current_context(&self) -> String {
        self.0.iter().map(|file| file.reference("current-context")).find(|name| !name.is_empty()).unwrap_or_default()
    }

    /// `kind` is `cluster`, `context` or `user`.
    pub fn all<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = Entry> + 'a {
        self.0.iter().flat_map(move |file| {
            let items = file.fields[format!("{kind}s")].as_array().into_iter().flatten();
            items.map(move |item| Entry {
                name: name(&item["name"]),
                fields: item[kind].clone(),
                dir: file.dir.clone(),
            })
        })
    }

    /// # Errors
    /// If no entry of this kind has the name.
    pub fn named(&self, kind: &str, name: &str) -> Result<Entry, String> {
        self.all(kind).find(|entry| entry.name == name).ok_or_else(|| format!("there is no {kind} {name:?}"))
    }
}

impl FromIterator<Self> for Config {
    fn from_iter<I: IntoIterator<Item = Self>>(configs: I) -> Self {
        Self(configs.into_iter().flat_map(|config| config.0).collect())
    }
}

impl Entry {
    /// An empty text counts as absent.
    pub fn text(&self, field: &str) -> Option<&str> {
        self.fields[field].as_str().filter(|text| !text.is_empty())
    }

    /// The name of the entry that `field` refers to, such as a context's `user`.
    pub fn reference(&self, field: &str) -> String {
        name(&self.fields[field])
    }

    /// The file that `field` names, unless `field-data` takes its place.
    pub fn file(&self, field: &str) -> Option<PathBuf> {
        self.text(field).filter(|_| self.text(&format!("{field}-data")).is_none()).map(|path| self.dir.join(path))
    }

    /// The text that `field-data` embeds, or else that of the file that `field` names.
    ///
    /// # Errors
    /// If the data is invalid or the file cannot be read.
    pub fn pem(&self, env: &Env, field: &str) -> Result<Option<String>, String> {
        let Some(data) = self.text(&format!("{field}-data")) else { return self.read(env, field) };
        // Go skips line breaks, which the `base64` command inserts.
        let bytes = codec::BASE64.decode(data.replace(['\r', '\n'], ""));
        let bytes = bytes.map_err(|_| format!("{field}-data is not base64"))?;
        String::from_utf8(bytes).map(Some).map_err(|_| format!("{field}-data is not PEM"))
    }

    /// A user's bearer token. `tokenFile` takes precedence over `token`.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn token(&self, env: &Env) -> Result<Option<String>, String> {
        let from_file = self.read(env, "tokenFile")?;
        let token = from_file.as_deref().or(self.text("token")).map(str::trim);
        Ok(token.filter(|token| !token.is_empty()).map(str::to_owned))
    }

    fn read(&self, env: &Env, field: &str) -> Result<Option<String>, String> {
        let Some(file) = self.file(field) else { return Ok(None) };
        let failed = |why: String| format!("{field} {}: {why}", file.display());
        let bytes = env.disk().read(&file).map_err(|error| failed(error.to_string()))?;
        String::from_utf8(bytes).map(Some).map_err(|error| failed(error.to_string()))
    }
}

/// A missing name is the empty one. Without quotes, a name such as `1` or `no` is not a text in YAML, but it still
/// matches the references to it.
fn name(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(name) => name.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Config {
        Config::parse(text, Path::new("/nowhere")).unwrap()
    }

    fn user(fields: &str) -> Entry {
        parse(&format!("users: [{{user: {{{fields}}}}}]")).named("user", "").unwrap()
    }

    #[test]
    fn the_first_file_decides() {
        let first = parse("{current-context: '', users: [{name: u, user: {token: first}}]}");
        let second = parse("\u{feff}{current-context: c, users: [{name: u, user: {token: second}}]}");
        let config = Config::from_iter([first, second]);
        assert_eq!(config.current_context(), "c");
        assert_eq!(config.named("user", "u").unwrap().text("token"), Some("first"));
        assert_eq!(config.named("context", "c").unwrap_err(), "there is no context \"c\"");
    }

    #[test]
    fn merge_keys_and_names_without_quotes_work() {
        let config = parse("{x: &x {user: u}, current-context: no, contexts: [{name: no, context: {<<: *x}}]}");
        assert_eq!(config.named("context", &config.current_context()).unwrap().reference("user"), "u");
    }

    #[test]
    fn embedded_data_replaces_a_file_and_may_have_line_breaks() {
        let (env, both) = (Env::os(), user(r#"client-key: key, client-key-data: "S0\nVZ\n""#));
        assert_eq!((both.pem(&env, "client-key"), both.file("client-key")), (Ok(Some("KEY".into())), None));
        assert_eq!(both.pem(&env, "client-certificate"), Ok(None));
        let missing = user("client-key: key, client-key-data: ''").pem(&env, "client-key").unwrap_err();
        assert!(missing.starts_with("client-key /nowhere/key: "), "{missing}");
    }

    #[test]
    fn a_token_file_takes_precedence_unless_its_name_is_empty() {
        assert_eq!(user("token: t, tokenFile: ''").token(&Env::os()), Ok(Some("t".into())));
        assert!(user("token: t, tokenFile: f").token(&Env::os()).unwrap_err().starts_with("tokenFile /nowhere/f: "));
    }
}
