//! `sasl.scram.initial.users`: a list of entries in the syntax of `kafka-storage format --add-scram`.
//!
//! Invariant: an error quotes nothing of the value, because any part of it may belong to a password.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::Reader;
use super::keys::INITIAL_USERS;
use crate::controller::{SecurityRequest, UserSeed};
use crate::metadata::security::{ScramCredential, ScramMechanism, SecretBytes};
use crate::security::sasl::scram::random_salt;
use crate::types::settings::check_resolved;

const FIELDS: [&str; 6] =
    ["name", "password", "iterations", "salt", "saltedpassword", "generation"];

type Fields<'a> = BTreeMap<&'a str, &'a str>;
/// Computes a salted password.
type Hasher = fn(ScramMechanism, &[u8], &[u8], u32) -> SecretBytes;

/// A `Hasher` that skips the hashing, for validation runs that need no usable credential.
const SKIP_HASHING: Hasher = |_, _, _, _| SecretBytes::default();

impl Reader<'_> {
    pub(super) fn initial_users(&mut self) -> Vec<UserSeed> {
        parse(self.text(INITIAL_USERS), ScramMechanism::salt_password).unwrap_or_else(|reason| {
            self.problems.push(format!("{INITIAL_USERS}: {reason}"));
            Vec::new()
        })
    }
}

/// Returns a warning if an initial user has no credential for any enabled SASL mechanism.
pub(super) fn unusable(text: &str, is_enabled: impl Fn(&str) -> bool) -> Option<String> {
    let users = parse(text, SKIP_HASHING).ok()?;
    let user = users.iter().find(|it| !it.credentials.iter().any(|it| is_enabled(it.0.name())))?;
    let (mechanism, _) = user.credentials.first()?;
    Some(format!(
        "{INITIAL_USERS}: a user cannot log in here, because {mechanism} is not in sasl.enabled.mechanisms"
    ))
}

fn parse(mut text: &str, hash: Hasher) -> Result<Vec<UserSeed>, String> {
    let mut users = BTreeMap::new();
    for number in 1_u64.. {
        text = text.trim_start_matches(is_separator);
        if text.is_empty() {
            break;
        }
        take_entry(&mut text)
            .and_then(|(mechanism, fields)| add(&mut users, mechanism, &fields, hash))
            .map_err(|reason| format!("entry {number}: {reason}"))?;
    }
    let users: Vec<_> = users.into_values().collect();
    SecurityRequest::SeedUsers(users.clone()).check_size().map_err(|_| "too many users")?;
    Ok(users)
}

fn is_separator(c: char) -> bool {
    c == ',' || c.is_whitespace()
}

fn take_entry<'a>(text: &mut &'a str) -> Result<(ScramMechanism, Fields<'a>), String> {
    let opened = text.split_once('=').and_then(|(name, rest)| {
        Some((ScramMechanism::from_name(name.trim())?, rest.trim_start().strip_prefix('[')?))
    });
    let (mechanism, mut rest) = opened.ok_or(
        "expected SCRAM-SHA-256=[name=NAME,password=PASSWORD], or the same with SCRAM-SHA-512",
    )?;
    let mut fields = Fields::new();
    loop {
        let field = rest.split_once('=').map(|(key, after)| (key.trim(), after.trim_start()));
        let (key, after) = field.filter(|(key, _)| FIELDS.contains(key)).ok_or_else(|| {
            format!(
                "the fields are {}; put a value with a comma in double quotes",
                FIELDS.join(", ")
            )
        })?;
        let (value, after) = split_value(after).ok_or("a closing quote or bracket is missing")?;
        if fields.insert(key, value).is_some() {
            return Err(format!("{key} is given twice"));
        }
        rest = &after[1..];
        if after.starts_with(']') {
            *text = rest;
            return Ok((mechanism, fields));
        }
    }
}

/// Splits `text` into the field value at its start, and the rest, which begins with the comma or bracket
/// that ends the value.
fn split_value(text: &str) -> Option<(&str, &str)> {
    let is_end = |rest: &str| match rest.strip_prefix(']') {
        Some(after) => after.chars().next().is_none_or(is_separator),
        None => rest.starts_with(','),
    };
    if let Some(text) = text.strip_prefix('"') {
        let mut ends =
            text.match_indices('"').map(|(at, _)| (&text[..at], text[at + 1..].trim_start()));
        return ends.find(|(_, rest)| is_end(rest));
    }
    let (at, _) = text.match_indices([',', ']']).find(|(at, _)| is_end(&text[*at..]))?;
    Some((text[..at].trim_end(), &text[at..]))
}

fn add<'a>(
    users: &mut BTreeMap<&'a str, UserSeed>,
    mechanism: ScramMechanism,
    fields: &Fields<'a>,
    hash: Hasher,
) -> Result<(), String> {
    let name = *fields.get("name").ok_or("name is missing")?;
    for (key, value) in fields {
        if value.is_empty() || value.contains(['\r', '\n']) {
            return Err(format!("{key} is empty or contains a line break"));
        }
        check_resolved(value).map_err(|reason| format!("{key} {reason}"))?;
    }
    if name.starts_with("User:") {
        return Err("give the name without `User:`".to_owned());
    }
    let generation = number(fields, "generation", 0)?;
    let new = || UserSeed { name: name.to_owned(), credentials: Vec::new(), generation };
    let user = users.entry(name).or_insert_with(new);
    if user.credentials.iter().any(|(known, _)| *known == mechanism) {
        return Err(format!("the user already has an entry for {mechanism}"));
    }
    if user.generation != generation {
        return Err("both entries of a user need the same generation".to_owned());
    }
    user.credentials.push((mechanism, credential(mechanism, fields, hash)?));
    user.check().map_err(|refusal| refusal.message)
}

fn credential(
    mechanism: ScramMechanism,
    fields: &Fields<'_>,
    hash: Hasher,
) -> Result<ScramCredential, String> {
    let iterations = number(fields, "iterations", ScramCredential::DEFAULT_ITERATIONS)?;
    if !ScramCredential::ITERATIONS.contains(&iterations) {
        let (min, max) = ScramCredential::ITERATIONS.into_inner();
        return Err(format!("iterations must be between {min} and {max}"));
    }
    let bytes = |key: &str| {
        let decoded = fields.get(key).map(|text| BASE64.decode(text));
        decoded.transpose().map_err(|_| format!("{key} is not valid Base64"))
    };
    let (salt, salted) = match (fields.get("password"), bytes("saltedpassword")?, bytes("salt")?) {
        (Some(password), None, salt) => {
            let salt = salt.unwrap_or_else(random_salt);
            let salted = hash(mechanism, password.as_bytes(), &salt, iterations);
            (salt, salted)
        }
        (None, Some(salted), _) if salted.len() != mechanism.key_size() => {
            return Err(format!("saltedpassword must have {} bytes", mechanism.key_size()));
        }
        (None, Some(salted), Some(salt)) => (salt, SecretBytes::new(salted)),
        _ => return Err("give either password, or saltedpassword and salt".to_owned()),
    };
    Ok(ScramCredential::from_salted_password(mechanism, salted.expose(), &salt, iterations))
}

fn number(fields: &Fields<'_>, key: &str, default: u32) -> Result<u32, String> {
    let parsed = fields.get(key).map_or(Ok(default), |text| text.parse());
    parsed.map_err(|_| format!("{key} must be a whole number"))
}

/// Fuzz target: every user that the parser accepts passes the controller's check, and any value without a
/// quote can be quoted.
#[cfg(any(test, fuzzing))]
pub(crate) fn fuzz(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    for user in parse(&text, SKIP_HASHING).unwrap_or_default() {
        assert!(user.check().is_ok() && text.contains(&user.name));
    }
    if !text.contains('"') {
        assert_eq!(split_value(&format!("\"{text}\"]")), Some((&*text, "]")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn a_password_and_its_salted_form_give_the_keys_of_rfc_7677() {
        let text = "SCRAM-SHA-256=[name=a,password=pencil,salt=W22ZaJ0SNY7soEsUEjb6gQ==],\n \
            SCRAM-SHA-256=[name=b, salt=\"W22ZaJ0SNY7soEsUEjb6gQ==\", iterations=4096, \
            saltedpassword=\"xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0=\"]";
        let users = parse(text, ScramMechanism::salt_password).unwrap();
        assert_eq!(users[0].credentials, users[1].credentials);
        let stored_key = BASE64.encode(users[0].credentials[0].1.stored_key.expose());
        assert_eq!(stored_key, "WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=");
        (0..=text.len()).for_each(|end| fuzz(&text.as_bytes()[..end]));
    }

    #[test]
    fn passwords_keep_their_punctuation() {
        for (written, meant) in
            [("a]=[é]", "a]=[é]"), ("\" a],\"b \"", " a],\"b "), (" a b\n", "a b")]
        {
            let entry = format!("SCRAM-SHA-512=[name=n,password={written}]");
            assert_eq!(take_entry(&mut entry.as_str()).unwrap().1["password"], meant);
        }
    }

    #[test]
    fn a_mistake_names_the_setting_and_hides_the_value() {
        for (fields, reason) in [
            ("name=a,password=hunter2", "bracket is missing"),
            ("name=a,password=x,hunter2=y]", "double quotes"),
            ("password=hunter2]", "name is missing"),
            ("name=User:a,password=hunter2]", "without `User:`"),
            ("name=a]", "either password"),
            ("name=a,password=]", "password is empty"),
            ("name=a,password=${env:hunter2}]", "names no provider"),
            ("name=a,password=hunter2,iterations=4000000000]", "between 4096 and 16384"),
            ("name=a,saltedpassword=hunter22,salt=AAAA]", "64 bytes"),
            ("name=a,password=x],hunter2", "entry 2: expected"),
            ("name=a,password=x],SCRAM-SHA-512=[name=a,password=hunter2]", "already has"),
            (
                "name=a,password=x],SCRAM-SHA-256=[name=a,password=x,generation=1]",
                "same generation",
            ),
        ] {
            let value = format!("SCRAM-SHA-512=[{fields}");
            let set = [("node.id".to_owned(), "1".to_owned()), (INITIAL_USERS.to_owned(), value)];
            let problem = Config::load(None, &set).unwrap_err().to_string();
            assert!(problem.starts_with(INITIAL_USERS) && problem.contains(reason), "{problem}");
            assert!(!problem.contains("hunter2"), "{problem}");
        }
    }
}
