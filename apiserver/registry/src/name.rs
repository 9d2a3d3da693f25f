use keelstone_env::Env;
use keelstone_machinery::names;

use crate::constants::{GENERATED_PREFIX_CHARS_MAX, GENERATED_SUFFIX_CHARS};

/// A name that begins with `prefix` (cut to fit) and ends in random characters.
pub fn generate(env: &Env, prefix: &str) -> String {
    let prefix: String = prefix.chars().take(GENERATED_PREFIX_CHARS_MAX).collect();
    prefix + &names::suffix((0..GENERATED_SUFFIX_CHARS).map(|_| env.random().next_u64()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_names_are_valid_labels() {
        let env = Env::os();
        let name = generate(&env, "web-");
        assert!(name.starts_with("web-") && name.len() == 9, "{name}");
        assert_ne!(name, generate(&env, "web-"));
        assert_eq!(generate(&env, &"a".repeat(100)).len(), 63);
    }
}
