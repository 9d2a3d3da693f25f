//! Joins two encryption configurations, so that no key of either is lost.

use keelstone_machinery::codec;
use serde_json::{Value, json};

use super::Encryption;

/// The longest part of a key's name that is kept when it gets a suffix; a name has at most 255 bytes.
const STEM_BYTES_MAX: usize = 200;

/// See [`Encryption::merge`].
pub fn merge(first: &str, second: &str) -> Result<String, String> {
    let (before, other) = (document(first)?, document(second)?);
    let mut rules = list(&before["resources"]).to_vec();
    for rule in list(&other["resources"]) {
        if keys(rule).chain(kms(rule)).next().is_none() {
            continue;
        }
        let patterns = || list(&rule["resources"]).iter().filter_map(Value::as_str);
        let is_covered = |pattern: &&str| rules.iter().any(|own| has(own, |own| covers(own, pattern)));
        let uncovered: Vec<&str> = patterns().filter(|pattern| !is_covered(pattern)).collect();
        if !uncovered.is_empty() {
            // `first` writes these resources in clear text.
            rules.push(json!({"resources": uncovered, "providers": [{"identity": {}}]}));
        }
    }
    // The first rule that names a resource counts, in both configurations.
    let theirs = list(&other["resources"]);
    let first_for =
        |rules: &[Value], pattern: &str| rules.iter().position(|rule| has(rule, |own| covers(own, pattern)));
    let patterns: Vec<Value> = rules.iter().chain(theirs).flat_map(|rule| list(&rule["resources"])).cloned().collect();
    for pattern in patterns.iter().filter_map(Value::as_str) {
        if let Some((to, from)) = first_for(&rules, pattern).zip(first_for(theirs, pattern)) {
            keys(&theirs[from]).for_each(|key| add(&mut rules[to], key));
            kms(&theirs[from]).for_each(|entry| add_kms(&mut rules, to, entry));
        }
    }
    if rules == list(&before["resources"]) {
        return Ok(first.to_owned());
    }
    let merged =
        json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": rules});
    Ok(format!("{merged:#}\n"))
}

fn document(text: &str) -> Result<Value, String> {
    if text.trim().is_empty() {
        return Ok(Value::Null);
    }
    Encryption::parse(text)?;
    codec::decode_yaml(text.as_bytes()).map(|decoded| decoded.object).map_err(|error| error.message)
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn keys(rule: &Value) -> impl Iterator<Item = &Value> {
    let providers = list(&rule["providers"]).iter().filter_map(Value::as_object).flat_map(|one| one.values());
    providers.flat_map(|provider| list(&provider["keys"]))
}

fn kms(rule: &Value) -> impl Iterator<Item = &Value> {
    list(&rule["providers"]).iter().filter_map(|provider| provider.get("kms"))
}

/// Appends a KMS provider to a rule, for reads. If the rules have one of its name, its plugin has moved to that endpoint.
fn add_kms(rules: &mut [Value], to: usize, entry: &Value) {
    let is_same = |own: &&Value| own["name"] == entry["name"];
    if kms(&rules[to]).any(|own| is_same(&own)) {
        return;
    }
    let provider = json!({"kms": rules.iter().flat_map(kms).find(is_same).unwrap_or(entry)});
    rules[to]["providers"].as_array_mut().into_iter().for_each(|providers| providers.push(provider.clone()));
}

/// Whether a rule has such a pattern of resources.
fn has(rule: &Value, fits: impl Fn(&str) -> bool) -> bool {
    list(&rule["resources"]).iter().filter_map(Value::as_str).any(fits)
}

/// Whether the pattern `wide` names every resource that `narrow` names. Two patterns that share a resource always nest.
fn covers(wide: &str, narrow: &str) -> bool {
    let [wide, narrow] = [wide, narrow].map(|pattern| pattern.split_once('.').unwrap_or((pattern, "")));
    wide == ("*", "*") || wide == narrow || wide == ("*", narrow.1)
}

/// Appends a key for reads. It keeps its name if that is free, because release 0.2 finds a key only by its name, and refuses
/// two keys with one name.
fn add(rule: &mut Value, key: &Value) {
    let is_taken = |name: &str| keys(rule).any(|own| own["name"] == name);
    let mut name = key["name"].as_str().unwrap_or_default().to_owned();
    if is_taken(&name) {
        if keys(rule).any(|own| own["secret"] == key["secret"]) {
            return;
        }
        let stem = if name.len() <= STEM_BYTES_MAX { name.as_str() } else { "key" };
        name = (2_usize..).map(|number| format!("{stem}-{number}")).find(|name| !is_taken(name)).unwrap_or_default();
    }
    let provider = json!({"aesgcm": {"keys": [{"name": name, "secret": key["secret"]}]}});
    rule["providers"].as_array_mut().into_iter().for_each(|providers| providers.push(provider.clone()));
}

#[cfg(test)]
mod tests {
    use keelstone_env::Env;
    use keelstone_machinery::gvk::GroupResource;
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;

    /// Few names and secrets, so that they clash.
    fn configuration() -> impl Strategy<Value = String> {
        let key = (select(&["a", "b", "a-2"][..]), select(&["A", "Q", "g", "w"][..]));
        let provider = proptest::option::weighted(0.8, key).prop_map(|key| match key {
            Some((name, letter)) => json!({"aescbc": {"keys": [{"name": name, "secret": letter.repeat(32)}]}}),
            None => json!({"identity": {}}),
        });
        let pattern = select(&["secrets", "secrets.", "pods", "*.", "jobs.batch", "*.batch", "*.*"][..]);
        let rule = (vec(pattern, 1..3), vec(provider, 1..3))
            .prop_map(|(resources, providers)| json!({"resources": resources, "providers": providers}));
        let text = vec(rule, 0..3).prop_map(|rules| match rules.is_empty() {
            true => String::new(),
            false => json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": rules}).to_string(),
        });
        text.prop_filter("two keys of one name", |text| document(text).is_ok())
    }

    fn parse(text: &str) -> Encryption {
        if text.is_empty() {
            return Encryption::default();
        }
        Encryption::parse(text).unwrap()
    }

    proptest! {
        #[test]
        fn a_merged_configuration_writes_as_the_first_and_reads_what_any_wrote(texts in vec(configuration(), 2..5)) {
            // As a cluster's record does: the newest configuration comes first.
            let merged = texts.iter().fold(String::new(), |kept, text| merge(text, &kept).unwrap());
            let (all, newest, env) = (parse(&merged), parse(texts.last().unwrap()), Env::os());
            for (group, resource) in [("", "secrets"), ("", "pods"), ("", "nodes"), ("batch", "jobs"), ("batch", "cronjobs"), ("a.b", "c")] {
                let resource = GroupResource { group: group.into(), resource: resource.into() };
                let (ours, theirs) = (all.write_keys(), newest.write_keys());
                prop_assert_eq!(ours.of(&resource), theirs.of(&resource));
                for writer in texts.iter().map(|text| parse(text)) {
                    let (key, value) = writer.try_seal(env.random(), &resource, &json!({"metadata": {"name": "x"}})).unwrap();
                    prop_assert!(all.check_stored(key.as_bytes(), &value).is_ok(), "{key} with {merged}");
                    let is_plain = writer.write_keys().of(&resource).is_none();
                    prop_assert_eq!(Encryption::default().check_stored(key.as_bytes(), &value).is_ok(), is_plain);
                }
            }
            let once = merge(&texts[0], &texts[1]).unwrap();
            prop_assert_eq!(&merge(&once, &texts[1]).unwrap(), &once);
        }
    }

    #[test]
    fn kms_providers_are_kept_under_their_newest_endpoint() {
        let entry = |name: &str, socket: &str| json!({"kms": {"apiVersion": "v2", "name": name, "endpoint": format!("unix:///{socket}")}});
        let rule = |resource: &str, providers: Value| json!({"resources": [resource], "providers": providers});
        let text = |rules: Value| {
            json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": rules})
                .to_string()
        };
        let new = text(json!([rule("secrets", json!([entry("a", "new")]))]));
        let old = text(json!([rule("secrets", json!([entry("b", "b")])), rule("pods", json!([entry("a", "old")]))]));
        let merged = merge(&new, &old).unwrap();
        let secrets = rule("secrets", json!([entry("a", "new"), entry("b", "b")]));
        let pods = rule("pods", json!([{"identity": {}}, entry("a", "new")]));
        assert_eq!(document(&merged).unwrap()["resources"], json!([secrets, pods]));
        assert_eq!(merge(&merged, &old).unwrap(), merged);
    }

    #[test]
    fn a_configuration_that_lacks_nothing_keeps_its_text() {
        let rule = |resource: &str, letter: &str| {
            format!(
                "- {{resources: [{resource}], providers: [aesgcm: {{keys: [{{name: a, secret: {}}}]}}]}}\n",
                letter.repeat(32)
            )
        };
        let head = "# A comment.\napiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n";
        let text = format!("{head}{}{}", rule("secrets", "A"), rule("pods", "Q"));
        assert_eq!([merge(&text, &text), merge(&text, "")], [Ok(text.clone()), Ok(text.clone())]);
        assert!(merge(&text, "kind: Pod").is_err() && merge("kind: Pod", &text).is_err());
    }
}
