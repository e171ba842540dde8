//! Restores one topic under another name, for `kontiki restore --as`.
//!
//! The copy is a new topic with the records and configs of the original. Whatever refers to the original by name, such as
//! group offsets, ACLs and subjects, is left out. Tiered records are always imported: an original that still exists could
//! delete objects that the copy has not read yet.

use super::manifest::{Manifest, Settings};
use super::plan::RestoreRequest;
use super::{Error, Result, some_of};
use crate::metadata::InternalTopic;
use crate::metadata::config::schemas::{KEY_VALIDATION, SCHEMAS_TOPIC, VALUE_VALIDATION};

/// Renames the only topic of `manifest`, which is already reduced to the request's selection, and removes its groups.
/// Returns the topic's name in the backup, and adds warnings that say what the copy lacks.
pub(super) fn rename(
    manifest: &mut Manifest,
    request: &RestoreRequest,
    name: &str,
    warnings: &mut Vec<String>,
) -> Result<String> {
    let refuse = |message: String| Err(Error::Refused(message));
    let topic = match &mut manifest.topics[..] {
        [topic] if !request.selection.topics.is_empty() => topic,
        [] => return refuse("--as needs a topic, and none is selected".to_owned()),
        topics => {
            let names = some_of(&Vec::from_iter(topics.iter().map(|it| &it.name)));
            return refuse(format!("--as restores one topic; choose it with --topic from {names}"));
        }
    };
    if name == topic.name {
        return refuse(format!(
            "{name} is the topic's own name; choose another, or leave out --as"
        ));
    }
    if name == SCHEMAS_TOPIC || InternalTopic::of_name(name).is_some() {
        return refuse(format!("the name {name} is reserved; choose another with --as"));
    }
    let original = std::mem::replace(&mut topic.name, name.to_owned());
    for gap in manifest.left_out.iter_mut().filter(|it| it.topic == original) {
        name.clone_into(&mut gap.topic);
    }

    let groups = std::mem::take(&mut manifest.groups);
    if !groups.is_empty() {
        warnings.push(format!(
            "{name} gets no group offsets; its records keep their offsets, so `kontiki group reset-offsets` can set them. These groups read {original}: {}",
            some_of(&Vec::from_iter(groups.keys().map(|it| format!("{it:?}"))))
        ));
    }
    for key in [KEY_VALIDATION, VALUE_VALIDATION] {
        if topic.configs.get(key).is_some_and(|it| it.trim().eq_ignore_ascii_case("true")) {
            warnings.push(format!(
                "{name} validates schema ids, but subjects named after {original} do not apply to it; to write to it, register its own, or pass --config {key}=false"
            ));
        }
    }
    Ok(original)
}

/// Warns that the copy `name` is not covered by the ACLs of its original. `settings` are those of the whole backup.
pub(super) fn warn_of_acls(settings: &Settings, original: &str, name: &str) -> Option<String> {
    let differs = settings.topic_acls().any(|it| it.applies_to(original) != it.applies_to(name));
    differs.then(|| {
        format!(
            "ACLs are not copied, and {name} matches other ACLs than {original}; check who may read it with `kontiki explain access`"
        )
    })
}
