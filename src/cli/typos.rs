//! Warnings about names that are valid, but probably not what was meant.

/// A warning if one name looks like a comma-separated list.
pub(super) fn name_list(name: &str) -> Option<String> {
    name.contains(',').then(|| {
        format!("{name:?} is taken as one name, not a list; give several names separately")
    })
}

/// Returns a warning if a user name looks like a comma-separated list. Unlike [`name_list`],
/// accepts a distinguished name such as `CN=alice,O=shop`.
pub(super) fn user_list(user: &str) -> Option<String> {
    let name = user.strip_prefix("User:").unwrap_or(user);
    let is_distinguished = name
        .replace("\\,", "")
        .split(',')
        .all(|part| part.contains('=') && !part.starts_with("User:"));
    name_list(name).filter(|_| !is_distinguished)
}
