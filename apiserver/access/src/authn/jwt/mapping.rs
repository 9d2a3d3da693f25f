//! The mapping from the claims of a token to its user.

use std::{collections::BTreeMap, sync::Arc};

use keelstone_cel::{Env, Inputs, Program, Struct, Type, Value as CelValue};
use keelstone_machinery::field::{Causes, Path};
use serde_json::Value;

use super::config::{ClaimMappings, ClaimRule, Mapped, UserRule};
use crate::{
    User,
    user::{ALL_AUTHENTICATED, CREDENTIAL_ID},
};

/// How claims become a user, and which of them are refused.
#[derive(Clone, Debug)]
pub struct Mapping {
    username: Source,
    groups: Source,
    uid: Source,
    extra: Vec<(String, Expression)>,
    required: Vec<(String, String)>,
    claim_rules: Vec<Rule>,
    user_rules: Vec<Rule>,
}

#[derive(Clone, Debug)]
enum Source {
    None,
    Claim { name: String, prefix: String },
    Expression(Expression),
}

#[derive(Clone, Debug)]
struct Rule {
    expression: Expression,
    message: String,
}

#[derive(Clone, Debug)]
struct Expression {
    text: String,
    program: Arc<Program>,
}

impl Expression {
    fn compile(text: &str, variable: &str, results: &[Type], at: &Path, causes: &mut Causes) -> Option<Self> {
        let env = Env::default().with(variable, if variable == "claims" { claims_type() } else { user_type() });
        let program = Program::compile(&env, text).map_err(|issues| format!("compilation failed: {issues}"));
        let program = program.and_then(|program| match results.is_empty() || results.contains(program.ty()) {
            true => Ok(program),
            false => Err(format!("must evaluate to {}", results[0])),
        });
        match program {
            Ok(program) => Some(Self { text: text.to_owned(), program: Arc::new(program) }),
            Err(why) => {
                causes.invalid(at, text, &why);
                None
            }
        }
    }

    fn run<'a>(&self, variable: &'a str, value: &'a Value) -> Result<CelValue<'a>, String> {
        let inputs = Inputs::default().with(variable, CelValue::of(value, None));
        self.program.run(&inputs).map_err(|error| format!("expression '{}' resulted in error: {error}", self.text))
    }

    /// A text, a list of texts, or nothing; empty ones do not count.
    fn texts(&self, claims: &Value) -> Result<Vec<String>, String> {
        let wrong = || "expression must return a string or a list of strings".to_owned();
        let found = match self.run("claims", claims)? {
            CelValue::Null => Vec::new(),
            CelValue::List(list) => {
                list.iter().map(|item| item.as_text().map(str::to_owned)).collect::<Option<_>>().ok_or_else(wrong)?
            }
            one => vec![one.as_text().ok_or_else(wrong)?.to_owned()],
        };
        Ok(found.into_iter().filter(|text| !text.is_empty()).collect())
    }
}

fn claims_type() -> Type {
    Type::map(Type::Text, Type::Dyn)
}

fn user_type() -> Type {
    let texts = Type::list(Type::Text);
    let fields = [
        ("username", Type::Text),
        ("uid", Type::Text),
        ("groups", texts.clone()),
        ("extra", Type::map(Type::Text, texts)),
    ];
    let fields: BTreeMap<String, Type> = fields.into_iter().map(|(name, ty)| (name.to_owned(), ty)).collect();
    Type::Struct(Struct::new("kubernetes.UserInfo", fields))
}

impl Source {
    fn read(mapped: Mapped, at: &Path, causes: &mut Causes) -> Self {
        let Mapped { claim, prefix, expression } = mapped;
        match (claim.is_empty(), expression.is_empty()) {
            (true, true) => Self::None,
            (false, false) => {
                causes.invalid(at, "", "claim and expression can't both be set");
                Self::None
            }
            (false, true) => Self::Claim { name: claim, prefix: prefix.unwrap_or_default() },
            (true, false) => {
                if let Some(prefix) = prefix {
                    let text = "may not be specified when expression is set";
                    causes.invalid(&at.child("prefix"), prefix, text);
                }
                let compiled = Expression::compile(&expression, "claims", &[], &at.child("expression"), causes);
                compiled.map_or(Self::None, Self::Expression)
            }
        }
    }
}

impl Mapping {
    pub(super) fn read(
        mappings: ClaimMappings,
        claim_rules: Vec<ClaimRule>,
        user_rules: Vec<UserRule>,
        at: &Path,
        causes: &mut Causes,
    ) -> Self {
        let mappings_at = at.child("claimMappings");
        let (username_at, groups_at) = (mappings_at.child("username"), mappings_at.child("groups"));
        for (mapped, at) in [(&mappings.username, &username_at), (&mappings.groups, &groups_at)] {
            if !mapped.claim.is_empty() && mapped.expression.is_empty() && mapped.prefix.is_none() {
                let text =
                    "prefix is required when claim is set. It can be set to an empty string to disable prefixing";
                causes.required(&at.child("prefix"), text);
            }
        }
        if mappings.username.claim.is_empty() && mappings.username.expression.is_empty() {
            causes.required(&username_at, "claim or expression is required");
        }
        check_mail(&mappings, &claim_rules, &username_at, causes);
        let mut extra: Vec<(String, Expression)> = Vec::new();
        for (index, one) in mappings.extra.into_iter().enumerate() {
            let at = mappings_at.child("extra").index(index);
            check_key(&one.key, &at.child("key"), causes);
            if extra.iter().any(|(key, _)| *key == one.key) {
                causes.duplicate(&at.child("key"), one.key.as_str());
            }
            let at = at.child("valueExpression");
            if one.value_expression.is_empty() {
                causes.required(&at, "");
            } else if let Some(compiled) = Expression::compile(&one.value_expression, "claims", &[], &at, causes) {
                extra.push((one.key, compiled));
            }
        }
        let (required, claim_rules) = read_claim_rules(claim_rules, &at.child("claimValidationRules"), causes);
        Self {
            username: Source::read(mappings.username, &username_at, causes),
            groups: Source::read(mappings.groups, &groups_at, causes),
            uid: Source::read(mappings.uid, &mappings_at.child("uid"), causes),
            extra,
            required,
            claim_rules,
            user_rules: read_user_rules(user_rules, &at.child("userValidationRules"), causes),
        }
    }

    /// The user of a token that is good.
    ///
    /// # Errors
    /// Why these claims make none.
    pub fn user(&self, claims: &Value) -> Result<User, String> {
        let mut user = User { name: self.name(claims)?, ..User::default() };
        user.groups = match &self.groups {
            Source::None => Vec::new(),
            Source::Claim { name, prefix } => {
                let found = match claims.get(name) {
                    None => Some(Vec::new()),
                    Some(Value::Array(list)) => list.iter().map(Value::as_str).collect::<Option<Vec<&str>>>(),
                    Some(one) => one.as_str().map(|group| vec![group]),
                }
                .ok_or_else(|| format!("parse groups claim {name:?}: it is neither a string nor a list of strings"))?;
                found.iter().map(|group| format!("{prefix}{group}")).collect()
            }
            Source::Expression(expression) => expression.texts(claims)?,
        };
        user.uid = match &self.uid {
            Source::None => String::new(),
            Source::Claim { name, .. } => text(claims, name, "uid")?.to_owned(),
            Source::Expression(expression) => one_text(expression, claims, "uid")?,
        };
        if let Some(id) = claims["jti"].as_str().filter(|id| !id.is_empty()) {
            user.extra.insert(CREDENTIAL_ID.into(), vec![format!("JTI={id}")]);
        }
        for (key, expression) in &self.extra {
            let values = expression.texts(claims)?;
            if !values.is_empty() {
                user.extra.insert(key.clone(), values);
            }
        }
        for (claim, wanted) in &self.required {
            match claims.get(claim) {
                None => return Err(format!("required claim {claim} not present in ID token")),
                Some(found) if found.as_str() != Some(wanted) => {
                    return Err(format!("required claim {claim} value does not match"));
                }
                Some(_) => {}
            }
        }
        hold(&self.claim_rules, "claims", claims)?;
        hold(&self.user_rules, "user", &user.to_user_info())?;
        user.add_group(ALL_AUTHENTICATED);
        Ok(user)
    }

    fn name(&self, claims: &Value) -> Result<String, String> {
        match &self.username {
            Source::None => Err("no claim is mapped to the user name".into()),
            Source::Claim { name, prefix } => {
                let found = text(claims, name, "username")?;
                // An address that its provider has not seen in use is anybody's.
                if name == "email" && claims.get("email_verified").is_some_and(|verified| *verified != true) {
                    return Err("email not verified".into());
                }
                Ok(format!("{prefix}{found}"))
            }
            Source::Expression(expression) => match one_text(expression, claims, "username")? {
                name if name.is_empty() => Err("empty username via CEL expression is not allowed".into()),
                name => Ok(name),
            },
        }
    }
}

fn text<'a>(claims: &'a Value, name: &str, what: &str) -> Result<&'a str, String> {
    let found = claims.get(name).ok_or_else(|| format!("parse {what} claims {name:?}: claim not present"))?;
    found.as_str().ok_or_else(|| format!("parse {what} claims {name:?}: the claim is not a string"))
}

fn one_text(expression: &Expression, claims: &Value, what: &str) -> Result<String, String> {
    let value = expression.run("claims", claims)?;
    value.as_text().map(str::to_owned).ok_or_else(|| format!("{what} claim expression must return a string"))
}

fn hold(rules: &[Rule], variable: &str, value: &Value) -> Result<(), String> {
    for rule in rules {
        match rule.expression.run(variable, value)? {
            CelValue::Bool(true) => {}
            CelValue::Bool(false) if !rule.message.is_empty() => return Err(rule.message.clone()),
            _ => return Err(format!("validation expression '{}' failed", rule.expression.text)),
        }
    }
    Ok(())
}

type Required = Vec<(String, String)>;

fn read_claim_rules(rules: Vec<ClaimRule>, at: &Path, causes: &mut Causes) -> (Required, Vec<Rule>) {
    let (mut required, mut read) = (Required::new(), Vec::<Rule>::new());
    for (index, rule) in rules.into_iter().enumerate() {
        let at = at.index(index);
        match (rule.claim.is_empty(), rule.expression.is_empty()) {
            (false, false) => causes.invalid(&at, rule.claim, "claim and expression can't both be set"),
            (true, true) => causes.required(&at, "claim or expression is required"),
            (false, true) => {
                if !rule.message.is_empty() {
                    causes.invalid(&at.child("message"), rule.message, "may not be specified when claim is set");
                }
                if required.iter().any(|(claim, _)| *claim == rule.claim) {
                    causes.duplicate(&at.child("claim"), rule.claim.as_str());
                }
                required.push((rule.claim, rule.required_value));
            }
            (true, false) => {
                if !rule.required_value.is_empty() {
                    let text = "may not be specified when expression is set";
                    causes.invalid(&at.child("requiredValue"), rule.required_value, text);
                }
                read.extend(read_rule(&rule.expression, rule.message, "claims", &read, &at, causes));
            }
        }
    }
    (required, read)
}

fn read_user_rules(rules: Vec<UserRule>, at: &Path, causes: &mut Causes) -> Vec<Rule> {
    let mut read = Vec::<Rule>::new();
    for (index, rule) in rules.into_iter().enumerate() {
        let at = at.index(index);
        match rule.expression.is_empty() {
            true => causes.required(&at.child("expression"), ""),
            false => read.extend(read_rule(&rule.expression, rule.message, "user", &read, &at, causes)),
        }
    }
    read
}

fn read_rule(
    expression: &str,
    message: String,
    variable: &str,
    others: &[Rule],
    at: &Path,
    causes: &mut Causes,
) -> Option<Rule> {
    let at = at.child("expression");
    if others.iter().any(|other| other.expression.text == expression) {
        causes.duplicate(&at, expression);
        return None;
    }
    let expression = Expression::compile(expression, variable, &[Type::Bool], &at, causes)?;
    Some(Rule { expression, message })
}

/// A configuration that takes the mail address as the user name must say how unverified addresses are treated.
fn check_mail(mappings: &ClaimMappings, rules: &[ClaimRule], username: &Path, causes: &mut Causes) {
    let names = |text: &str, claim: &str| {
        text.match_indices(claim).any(|(begin, _)| {
            let after = text[begin + claim.len()..].chars().next();
            !after.is_some_and(|next| next.is_alphanumeric() || next == '_')
        })
    };
    let all = std::iter::once(mappings.username.expression.as_str())
        .chain(mappings.extra.iter().map(|extra| extra.value_expression.as_str()))
        .chain(rules.iter().map(|rule| rule.expression.as_str()));
    let is_verified = |text: &str| ["claims.email_verified", "claims.?email_verified"].iter().any(|c| names(text, c));
    let uses_mail = ["claims.email", "claims.?email"].iter().any(|c| names(&mappings.username.expression, c));
    if uses_mail && !all.into_iter().any(is_verified) {
        let text = "claims.email_verified must be used in claimMappings.username.expression or claimMappings.extra[*].valueExpression or claimValidationRules[*].expression when claims.email is used in claimMappings.username.expression";
        causes.invalid(&username.child("expression"), mappings.username.expression.as_str(), text);
    }
}

/// Keys of extra fields belong to a domain that is not Kubernetes' own.
fn check_key(key: &str, at: &Path, causes: &mut Causes) {
    let domain = key.split_once('/').map(|(domain, path)| (domain, !domain.is_empty() && !path.is_empty()));
    let Some((domain, true)) = domain else {
        return causes.invalid(at, key, "must be a domain-prefixed path (such as \"acme.io/foo\")");
    };
    if key != key.to_lowercase() {
        causes.invalid(at, key, "must be lowercase");
    }
    if ["kubernetes.io", "k8s.io"].iter().any(|own| domain == *own || domain.ends_with(&format!(".{own}"))) {
        causes.invalid(at, key, "k8s.io, kubernetes.io and their subdomains are reserved for Kubernetes use");
    }
}
