//! Keys of service account tokens, against what PyJWT has made (`tests/token-keys/record.py`).

use keelstone_access::authn::{BoundObject, TokenError, TokenKeys, resigned_secret_token, secret_token};
use serde_json::{Value, json};

const EC_KEY: &str = include_str!("../token-key.pem");
const RSA_KEY: &str = include_str!("../token-keys/rsa.key");
const ISSUER: &str = "https://login.example";

/// For RS256, ES256, ES384 and ES512: a public key as `pem` and as `jwk`, and a `token`.
pub fn recorded() -> Vec<Value> {
    serde_json::from_str(include_str!("../token-keys/keys.json")).unwrap()
}

/// The token with one letter of its signature changed.
pub fn forged(token: &str) -> String {
    let (start, end) = token.split_at(token.len() - 10);
    format!("{start}{}{}", if end.starts_with('A') { 'B' } else { 'A' }, &end[1..])
}

#[test]
fn tokens_of_further_keys_are_accepted_and_the_keys_published() {
    let (mut keys, recorded) = (TokenKeys::from_pem(EC_KEY).unwrap(), recorded());
    let tokens = || recorded.iter().map(|one| one["token"].as_str().unwrap());
    assert!(tokens().all(|token| keys.verify(token, ISSUER).is_err()));
    let file: String = recorded.iter().map(|one| one["pem"].as_str().unwrap()).collect();
    // Keys that are known already count once.
    keys.accept_also(&format!("{EC_KEY}{file}{RSA_KEY}")).unwrap();
    for token in tokens() {
        assert_eq!(keys.verify(token, ISSUER).unwrap().sub, "system:serviceaccount:n:robot");
        assert_eq!(keys.verify(&forged(token), ISSUER), Err(TokenError::Signature));
    }
    let published: Vec<Value> = recorded.iter().map(|one| one["jwk"].clone()).collect();
    assert_eq!(keys.jwks()["keys"].as_array().unwrap()[1..], published);
}

#[test]
fn an_rsa_key_signs_the_same_bytes_as_another_library() {
    let (keys, recorded) = (TokenKeys::from_pem(RSA_KEY).unwrap(), recorded());
    let token = recorded[0]["token"].as_str().unwrap();
    assert_eq!(keys.sign(&keys.verify(token, ISSUER).unwrap()), token);
    assert_eq!(keys.jwks(), json!({"keys": [recorded[0]["jwk"]]}));
}

#[test]
fn a_token_with_a_random_nonce_is_of_the_same_key() {
    let claims =
        TokenKeys::from_pem(RSA_KEY).unwrap().verify(recorded()[0]["token"].as_str().unwrap(), ISSUER).unwrap();
    let (plain, random) =
        (TokenKeys::from_pem(EC_KEY).unwrap(), TokenKeys::from_pem(EC_KEY).unwrap().with_random_nonces());
    assert_eq!(plain.sign(&claims), plain.sign(&claims));
    assert_ne!(random.sign(&claims), random.sign(&claims));
    assert_eq!(plain.verify(&random.sign(&claims), ISSUER), Ok(claims));
}

/// Each file has one key in SEC 1, in PKCS #8 and as a public key, from `openssl ecparam -genkey`, `pkey` and `pkey -pubout`.
#[test]
fn keys_on_the_larger_curves_sign_in_both_forms() {
    let claims =
        TokenKeys::from_pem(RSA_KEY).unwrap().verify(recorded()[0]["token"].as_str().unwrap(), ISSUER).unwrap();
    for (file, algorithm) in [
        (include_str!("../token-keys/p384.pem"), Some("ES384")),
        (include_str!("../token-keys/p521.pem"), Some("ES512")),
        (include_str!("../token-keys/brainpool384.pem"), None),
    ] {
        let blocks: Vec<String> = pem::parse_many(file).unwrap().iter().map(pem::encode).collect();
        for private in &blocks[..2] {
            let keys = TokenKeys::from_pem(private).map(TokenKeys::with_random_nonces).ok();
            assert_eq!(keys.as_ref().map(|keys| keys.jwks()["keys"][0]["alg"].clone()), algorithm.map(Value::from));
            let Some(keys) = keys else { continue };
            let (mut other, token) = (TokenKeys::from_pem(EC_KEY).unwrap(), keys.sign(&claims));
            other.accept_also(&blocks[2]).unwrap();
            assert_eq!(other.verify(&token, ISSUER).as_ref(), Ok(&claims));
            assert_eq!(other.verify(&forged(&token), ISSUER), Err(TokenError::Signature));
        }
    }
}

#[test]
fn a_file_without_a_usable_key_is_refused() {
    assert!(TokenKeys::from_pem(recorded()[0]["pem"].as_str().unwrap()).is_err(), "a public key signs nothing");
    let mut keys = TokenKeys::from_pem(EC_KEY).unwrap();
    let empty = |tag: &str| format!("{EC_KEY}-----BEGIN {tag}-----\nMAA=\n-----END {tag}-----\n");
    for text in
        ["no key".into(), empty("PUBLIC KEY"), empty("RSA PUBLIC KEY"), empty("CERTIFICATE"), empty("PRIVATE KEY")]
    {
        assert!(matches!(keys.accept_also(&text), Err(TokenError::Key(_))), "{text}");
    }
}

#[test]
fn only_a_secrets_own_token_of_another_key_is_signed_anew() {
    let (old, new) = (TokenKeys::from_pem(RSA_KEY).unwrap(), TokenKeys::from_pem(EC_KEY).unwrap());
    let object = |name: &str| BoundObject { name: name.into(), uid: format!("uid of {name}") };
    let resigned = |keys, held: &str| resigned_secret_token(keys, held, "n", object("robot"), object("s"));
    let held = secret_token(&old, "n", object("robot"), object("s"));
    assert_eq!(resigned(&old, &held), None);
    assert_eq!(resigned(&new, &held), Some(secret_token(&new, "n", object("robot"), object("s"))));
    for (namespace, account, secret) in [("kube-system", "robot", "s"), ("n", "admin", "s"), ("n", "robot", "t")] {
        assert_eq!(resigned(&new, &secret_token(&old, namespace, object(account), object(secret))), None);
    }
    assert_eq!(resigned(&new, "a text of the user's"), None);
}
