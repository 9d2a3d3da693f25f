//! Users of other issuers: the tokens that are accepted, and the users that they map to.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering},
};

use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use keelstone_access::{
    authn::{AuthenticationConfig, Issuers, Publisher, TokenKeys},
    constants::{JWT_ISSUERS_MAX, JWT_KEYS_S_MAX, JWT_KEYS_S_MIN},
};
use p256::{
    SecretKey,
    ecdsa::{Signature, SigningKey, signature::Signer},
    pkcs8::DecodePrivateKey,
};
use serde_json::{Value, json};

use crate::token_keys::{forged, recorded};

const KEY: &str = include_str!("../token-key.pem");
const NOW: i64 = 1_800_000_000;
const OWN: &str = "https://kubernetes.default.svc";

/// An issuer that publishes the key of this test, or none.
#[derive(Default)]
struct Shop {
    is_closed: AtomicBool,
    has_no_keys: AtomicBool,
    visits: AtomicUsize,
}

#[async_trait]
impl Publisher for Shop {
    async fn fetch(&self, url: &str, _authority: &str) -> Result<Value, String> {
        self.visits.fetch_add(1, Ordering::Relaxed);
        if self.is_closed.load(Ordering::Relaxed) {
            return Err("connection refused".into());
        }
        match url {
            "https://login.example/.well-known/openid-configuration" => {
                Ok(json!({"issuer": "https://login.example", "jwks_uri": "https://login.example/keys?p=1"}))
            }
            "https://login.example/keys?p=1" if self.has_no_keys.load(Ordering::Relaxed) => Ok(json!({"keys": []})),
            "https://login.example/keys?p=1" => {
                let mut set = TokenKeys::from_pem(KEY).unwrap().jwks();
                set["keys"].as_array_mut().unwrap().extend(recorded().iter().map(|one| one["jwk"].clone()));
                Ok(set)
            }
            other => Err(format!("{other}: not found")),
        }
    }
}

fn token(header: &Value, claims: &Value) -> String {
    let secret = SecretKey::from_pkcs8_pem(KEY).or_else(|_| SecretKey::from_sec1_pem(KEY)).unwrap();
    let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    let signed = format!("{}.{}", part(header), part(claims));
    let signature: Signature = SigningKey::from(secret).sign(signed.as_bytes());
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature.to_bytes()))
}

/// Claims that are good, with changes; null takes one away.
fn claims(changes: &Value) -> Value {
    let mut claims = json!({
        "iss": "https://login.example", "aud": ["kubernetes", "other"], "exp": NOW + 60, "sub": "1234",
        "email": "ann@example.com", "groups": ["dev", "ops"], "jti": "7",
    });
    for (name, value) in changes.as_object().unwrap() {
        claims[name] = value.clone();
    }
    claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    claims
}

fn parse(jwt: &str) -> Result<AuthenticationConfig, String> {
    let head = "apiVersion: apiserver.config.k8s.io/v1\nkind: AuthenticationConfiguration\n";
    AuthenticationConfig::parse(&format!("{head}{jwt}"), OWN)
}

fn issuer(rest: &str) -> String {
    format!("jwt:\n- issuer: {{url: 'https://login.example', audiences: [kubernetes]}}\n{rest}")
}

const SIMPLE: &str =
    "  claimMappings:\n    username: {claim: sub, prefix: 'login:'}\n    groups: {claim: groups, prefix: ''}\n";

async fn asked(config: &str, claims: &Value) -> String {
    let issuers = Issuers::new(Arc::new(Shop::default()), parse(config).unwrap());
    match issuers.authenticate(&token(&json!({"alg": "ES256"}), claims), NOW).await {
        None => "another issuer".into(),
        Some(Ok(user)) => user.to_user_info().to_string(),
        Some(Err(why)) => format!("refused: {why}"),
    }
}

#[tokio::test]
async fn claims_make_a_user() {
    let extra = r#""extra":{"authentication.kubernetes.io/credential-id":["JTI=7"]"#;
    let said = asked(&issuer(SIMPLE), &claims(&json!({}))).await;
    assert_eq!(said, format!(r#"{{{extra}}},"groups":["dev","ops","system:authenticated"],"username":"login:1234"}}"#));
    let said = asked(&issuer(SIMPLE), &claims(&json!({"groups": "dev"}))).await;
    assert!(said.contains(r#""groups":["dev","system:authenticated"]"#), "{said}");
    let by_expression = "  claimMappings:\n    username: {expression: 'claims.sub + \"@\" + claims.tenant'}\n    \
        groups: {expression: 'claims.groups.filter(g, g != \"ops\")'}\n    uid: {claim: sub}\n    \
        extra:\n    - {key: example.com/tenant, valueExpression: claims.tenant}\n";
    let said = asked(&issuer(by_expression), &claims(&json!({"tenant": "t"}))).await;
    let tenant = r#""example.com/tenant":["t"]}"#;
    let rest = r#""groups":["dev","system:authenticated"],"uid":"1234","username":"1234@t"}"#;
    assert_eq!(said, format!("{{{extra},{tenant},{rest}"));
}

#[tokio::test]
async fn a_token_has_to_be_good_in_all_ways() {
    for (changes, why) in [
        (json!({"iss": "https://elsewhere.example"}), "another issuer"),
        (json!({"exp": NOW - 1}), "refused: token is expired"),
        (json!({"exp": null}), "refused: token is expired"),
        (json!({"nbf": NOW + 301}), "refused: current time is before the nbf (not before) time"),
        (json!({"aud": "other"}), "refused: expected audience in [\"kubernetes\"]"),
        (json!({"aud": null}), "refused: expected audience in [\"kubernetes\"]"),
        (json!({"sub": null}), "refused: parse username claims \"sub\": claim not present"),
        (json!({"sub": 7}), "refused: parse username claims \"sub\": the claim is not a string"),
        (
            json!({"groups": [1]}),
            "refused: parse groups claim \"groups\": it is neither a string nor a list of strings",
        ),
    ] {
        assert_eq!(asked(&issuer(SIMPLE), &claims(&changes)).await, why, "{changes}");
    }
    let mail = "  claimMappings:\n    username: {claim: email, prefix: ''}\n";
    assert!(asked(&issuer(mail), &claims(&json!({}))).await.contains("ann@example.com"));
    let said = asked(&issuer(mail), &claims(&json!({"email_verified": false}))).await;
    assert_eq!(said, "refused: email not verified");
}

#[tokio::test]
async fn rules_refuse_users() {
    let rules = format!(
        "{SIMPLE}  claimValidationRules:\n  - {{claim: hd, requiredValue: example.com}}\n  \
         - {{expression: 'claims.exp - claims.iat <= 3600', message: lives too long}}\n  userValidationRules:\n  \
         - {{expression: \"!user.username.startsWith('login:system:')\", message: reserved}}\n"
    );
    let good = json!({"hd": "example.com", "iat": NOW});
    assert!(asked(&issuer(&rules), &claims(&good)).await.contains("login:1234"));
    for (name, value, why) in [
        ("hd", Value::Null, "required claim hd not present in ID token"),
        ("hd", json!("example.org"), "required claim hd value does not match"),
        ("iat", json!(NOW - 7200), "lives too long"),
        ("sub", json!("system:x"), "reserved"),
    ] {
        let mut changes = good.clone();
        changes[name] = value;
        assert_eq!(asked(&issuer(&rules), &claims(&changes)).await, format!("refused: {why}"));
    }
}

#[tokio::test]
async fn signatures_are_checked_with_published_keys_alone() {
    let shop = Arc::new(Shop::default());
    let issuers = Issuers::new(shop.clone(), parse(&issuer(SIMPLE)).unwrap());
    let good = token(&json!({"alg": "ES256"}), &claims(&json!({})));
    let (body, _) = good.rsplit_once('.').unwrap();
    let none = token(&json!({"alg": "none"}), &claims(&json!({})));
    let shared = token(&json!({"alg": "HS256"}), &claims(&json!({})));
    let other_key = token(&json!({"alg": "ES256", "kid": "unknown"}), &claims(&json!({})));
    let misnamed = ["ES384", "ES512", "RS256", "PS256"].map(|alg| token(&json!({"alg": alg}), &claims(&json!({}))));
    for wrong in [format!("{body}."), format!("{body}.AAAA"), none, shared, other_key].into_iter().chain(misnamed) {
        assert!(issuers.authenticate(&wrong, NOW).await.unwrap().is_err(), "{wrong}");
    }
    for foreign in ["", "a.b.c", "abc", body] {
        assert!(issuers.authenticate(foreign, NOW).await.is_none(), "{foreign}");
    }
    assert!(issuers.authenticate(&good, NOW).await.unwrap().is_ok());
    // Wrong tokens do not send the server to the issuer each time.
    assert_eq!(shop.visits.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn keys_are_fetched_again_and_outlive_an_issuer_that_is_away() {
    let shop = Arc::new(Shop::default());
    let issuers = Issuers::new(shop.clone(), parse(&issuer(SIMPLE)).unwrap());
    let claims = claims(&json!({"exp": NOW * 2}));
    let good = token(&json!({"alg": "ES256"}), &claims);
    let at = async |now: i64| issuers.authenticate(&good, now).await.unwrap().is_ok();
    shop.is_closed.store(true, Ordering::Relaxed);
    assert!(!at(NOW).await);
    shop.is_closed.store(false, Ordering::Relaxed);
    assert!(!at(NOW + JWT_KEYS_S_MIN - 1).await);
    assert!(at(NOW + JWT_KEYS_S_MIN).await);
    shop.is_closed.store(true, Ordering::Relaxed);
    assert!(at(NOW + 2 * JWT_KEYS_S_MAX).await);
    // A key that is withdrawn is of no use soon after.
    shop.is_closed.store(false, Ordering::Relaxed);
    shop.has_no_keys.store(true, Ordering::Relaxed);
    assert!(!at(NOW + 4 * JWT_KEYS_S_MAX).await);
}

#[test]
fn a_file_with_errors_names_them_all() {
    let of = |text: &str| parse(text).err().unwrap_or_else(|| "good".into());
    assert_eq!(of(""), "good");
    let wrong = "jwt:\n- issuer: {url: 'http://a?b', audiences: [x, x]}\n  claimMappings:\n    username: {claim: sub}\n    \
        groups: {expression: 'claims.'}\n    extra: [{key: a.k8s.io/b, valueExpression: '1'}]\n";
    let said = of(wrong);
    for part in [
        "jwt[0].issuer.url: Invalid value: \"http://a?b\": URL scheme must be https",
        "jwt[0].issuer.audiences[1]: Duplicate value: \"x\"",
        "jwt[0].issuer.audienceMatchPolicy: Invalid value: \"\": audienceMatchPolicy must be MatchAny for multiple audiences",
        "jwt[0].claimMappings.username.prefix: Required value: prefix is required when claim is set",
        "jwt[0].claimMappings.groups.expression: Invalid value: \"claims.\": compilation failed: ERROR",
        "jwt[0].claimMappings.extra[0].key: Invalid value: \"a.k8s.io/b\": k8s.io, kubernetes.io and their subdomains",
    ] {
        assert!(said.contains(part), "{part}\n{said}");
    }
    let mail = issuer("  claimMappings:\n    username: {expression: claims.email}\n");
    assert!(of(&mail).contains("claims.email_verified must be used"));
    let mail = issuer(
        "  claimMappings:\n    username: {expression: 'claims.?email_verified.orValue(false) ? claims.email : claims.sub'}\n",
    );
    assert_eq!(of(&mail), "good");
    let own = format!("jwt:\n- issuer: {{url: '{OWN}', audiences: [a]}}\n{SIMPLE}");
    assert!(of(&own).contains("URL must not overlap with disallowed issuers"));
    let one = |number: usize| format!("- issuer: {{url: 'https://{number}', audiences: [a]}}\n{SIMPLE}");
    let many = |count: usize| format!("jwt:\n{}", (0..count).map(one).collect::<String>());
    assert_eq!(of(&many(JWT_ISSUERS_MAX)), "good");
    assert!(of(&many(JWT_ISSUERS_MAX + 1)).contains("Too many"));
    assert!(of("jwt: [{issuer: {uri: x}}]").contains("unknown field `uri`"));
    assert!(of("anonymous: {enabled: false, conditions: [{path: /livez}]}").contains("enabled should be set to true"));
}

#[test]
fn anonymous_requests_come_in_at_some_paths_alone() {
    let allowed =
        |text: &str, path: &str| Issuers::new(Arc::new(Shop::default()), parse(text).unwrap()).allow_anonymous(path);
    assert!(allowed("", "/api") && allowed("anonymous: {enabled: true}", "/api"));
    assert!(!allowed("anonymous: {enabled: false}", "/livez"));
    let some = "anonymous: {enabled: true, conditions: [{path: /livez}]}";
    assert!(allowed(some, "/livez") && !allowed(some, "/livez/ping"));
}

#[tokio::test]
async fn an_issuer_may_sign_with_rsa_and_on_each_curve() {
    let issuers = Issuers::new(Arc::new(Shop::default()), parse(&issuer(SIMPLE)).unwrap());
    let recorded = recorded();
    let tokens = recorded.iter().map(|one| one["token"].as_str().unwrap());
    for token in tokens.chain(include_str!("../token-keys/rsa-tokens.txt").lines()) {
        let user = issuers.authenticate(token, NOW).await.unwrap();
        assert_eq!(user.unwrap().name, "login:system:serviceaccount:n:robot");
        assert!(issuers.authenticate(&forged(token), NOW).await.unwrap().is_err(), "{token}");
    }
}
