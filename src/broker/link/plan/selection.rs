//! Plans which source topics and groups a link copies, and warns about patterns that match less than they appear to.

use std::collections::BTreeMap;

use super::{Note, Plan, Subject, listed};
use crate::link::source::{GroupOffsets, Result, SourceTopic, needing};
use crate::metadata::config::schemas::{self, SCHEMAS_TOPIC};
use crate::metadata::link::{LinkOptions, Moved};
use crate::metadata::reasons::NoteReason;
use crate::protocol::ErrorCode;

/// A topic of the source that has a mirror, or is to get one.
#[derive(Clone, Copy)]
pub struct Selected<'a> {
    pub name: &'a str,
    pub topic: &'a SourceTopic,
    /// The partition count of the topic's mirror. `None` if the mirror does not exist yet.
    pub present: Option<usize>,
}

impl<'a> Plan<'a> {
    /// Returns the source topics to mirror, sorted by name. A selected topic is left out if it has already been cut
    /// over to this cluster, if its mirror has failed, or for a reason that is added to `notes`.
    pub fn topics(&self, notes: &mut Vec<Note>) -> Vec<Selected<'a>> {
        let (link, mut found, mut of_vendor) = (self.link, Vec::new(), Vec::new());
        for name in link.pending.keys().filter(|it| !self.source.topics.contains_key(*it)) {
            let text = "the source does not have it, or the link's user may not describe it";
            notes.push(Subject::Topic(name.clone()).problem(text));
        }
        for (name, topic) in &self.source.topics {
            let row = self.here.mirror_topic(name).filter(|it| {
                it.link.as_deref() == Some(self.name) && !link.pending.contains_key(name)
            });
            match (row, topic) {
                (Some(row), _) if !row.intent.follows() => {}
                (None, _) if !link.wants(name) && link.options.has_topic(name) => {
                    notes.push(self.unmirrored(name))
                }
                (None, _) if !link.wants(name) => {
                    of_vendor.extend(link.options.matches_topic(name).then_some(name))
                }
                (_, Err(refusal)) => {
                    notes.push(Subject::Topic(name.clone()).problem(refusal.message.clone()))
                }
                // The leaders of a re-created topic's mirror report that.
                (Some(row), Ok(topic)) if !row.has_source(topic.topic_id) => {}
                (row, Ok(topic)) => found.push(Selected {
                    name,
                    topic,
                    present: row.and(self.here.topic(name)).map(|it| it.partitions.len()),
                }),
            }
        }
        notes.extend(listed(of_vendor).map(|names| {
            Subject::Link.remark(format!(
                "not copied, unless --topic names them: the vendor's topics {names}"
            ))
        }));
        if schemas::is_on(self.here)
            && self.source.topics.contains_key(SCHEMAS_TOPIC)
            && !link.options.has_topic(SCHEMAS_TOPIC)
            && self.here.topic(SCHEMAS_TOPIC).is_none()
        {
            notes.push(Subject::Link.remark(format!(
                "{SCHEMAS_TOPIC} is not selected, so the registry here would give the source's schema ids to other schemas; select it, or run `kontiki schema import`"
            )));
        }
        let fewer = found.iter().filter_map(|it| {
            let (here, there) = (self.factor(it.name), it.topic.replicas);
            (here < there).then(|| {
                Subject::Topic(it.name.to_owned()).remark(format!(
                    "its replication factor is {here} here and {there} at the source; \
                     mirror.replication.factor sets that of new mirrors"
                ))
            })
        });
        notes.extend(fewer);
        found
    }

    /// The replication factor that a mirror has, or would get.
    pub fn factor(&self, topic: &str) -> usize {
        let chosen = self.link.options.added.replication_factor.and_then(|it| it.try_into().ok());
        self.here
            .topic(topic)
            .map(|it| it.replication_factor())
            .or(chosen)
            .unwrap_or(self.default_factor)
    }

    fn unmirrored(&self, topic: &str) -> Note {
        let (cause, is_problem) = match (self.link.released.contains(topic), self.link.is_cut_over)
        {
            (true, is_cut_over) => ("it was cut over and then deleted here", !is_cut_over),
            (false, true) => (
                "it appeared at the source after the cut-over, so a client may still write there",
                true,
            ),
            (false, false) => ("auto.create.mirror.topics.enable is false", false),
        };
        let cause = format!(
            "{cause}; `kontiki mirror resync {topic} --link {}` mirrors it, or \
             exclude it from the link",
            self.name
        );
        let reason = NoteReason::NotMirrored { cause };
        Note { subject: Subject::Topic(topic.to_owned()), reason, is_problem }
    }

    /// Adds a note for each topic or group pattern that matches nothing, or less than it appears to. Patterns already
    /// in the previous options `before` are skipped. `groups` lists the source's groups, or is `None` if the list may
    /// be incomplete.
    pub fn patterns(&self, before: &LinkOptions, groups: Option<&[&str]>, notes: &mut Vec<Note>) {
        let (options, topics) =
            (&self.link.options, Vec::from_iter(self.source.topics.keys().map(String::as_str)));
        let lists = [
            ("topic", &options.topics, &before.topics, Some(&topics[..])),
            ("exclude-topic", &options.excluded_topics, &before.excluded_topics, Some(&topics[..])),
            ("group", &options.groups, &before.groups, groups),
            (
                "exclude-group",
                &options.added.excluded_groups,
                &before.added.excluded_groups,
                groups,
            ),
        ];
        for (flag, patterns, known, names) in lists {
            let (Some(names), kind) = (names, flag.trim_start_matches("exclude-")) else {
                continue;
            };
            for pattern in patterns.iter().filter(|it| !known.contains(it) && *it != "*") {
                if !names.iter().any(|it| LinkOptions::matches(pattern, it)) {
                    let text = format!(
                        "--{flag} {pattern:?} matches no {kind} that the link's user may describe \
                         at the source{}",
                        LinkOptions::hint(pattern)
                    );
                    // A standby can be linked before any consumer has run.
                    let is_early = kind == "group"
                        && names.is_empty()
                        && LinkOptions::hint(pattern).is_empty();
                    notes.push(Note {
                        subject: Subject::Link,
                        reason: NoteReason::Other(text),
                        is_problem: flag == kind && !is_early,
                    });
                } else if let Some(stem) = pattern.strip_suffix(".*")
                    && let Some(missed) =
                        listed(names.iter().filter(|it| {
                            it.starts_with(stem) && !LinkOptions::selects(patterns, it)
                        }))
                {
                    notes.push(Subject::Link.remark(format!(
                        "--{flag} {pattern:?} is a prefix with a dot, and does not match \
                         {missed}; \"{stem}*\" does"
                    )));
                }
            }
        }
    }

    /// Returns the groups whose offsets are copied. Adds notes for selected groups that cannot be read, and for
    /// unselected groups that have offsets in topics accepted by `is_chosen`.
    pub fn groups(
        &self,
        read: BTreeMap<String, Result<GroupOffsets>>,
        is_chosen: impl Fn(&str) -> bool,
        notes: &mut Vec<Note>,
    ) -> BTreeMap<String, GroupOffsets> {
        let mut copied = BTreeMap::new();
        for (name, offsets) in read {
            let subject = Subject::Group(name.clone());
            match (self.link.options.has_group(&name), offsets) {
                (true, Ok(offsets)) => _ = copied.insert(name, offsets),
                (true, Err(refusal)) if refusal.code != ErrorCode::GroupIdNotFound => {
                    notes.push(
                        subject.problem(
                            needing(
                                "Describe on the group, or leave it out with --exclude-group",
                                refusal,
                            )
                            .message,
                        ),
                    );
                }
                (false, Ok(offsets)) if offsets.keys().any(|it| is_chosen(&it.topic)) => {
                    notes.push(subject.remark(
                        "it has offsets in these topics at the source, which are not copied \
                         because it is not selected",
                    ));
                }
                _ => {}
            }
        }
        copied
    }

    pub(super) fn moved(&self) -> Moved {
        Moved::of(self.here, self.link)
    }
}
