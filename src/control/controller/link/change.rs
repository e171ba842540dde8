//! The requests with which an operator creates, alters, pauses, resumes, cuts over, rolls back, resyncs or deletes a
//! cluster link.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::codec;
use crate::controller::envelope::{Access, Request};
use crate::controller::request::{invalid, refuse};
use crate::controller::{DecisionContext, RECORDS_MAX, Refusal, protection};
use crate::metadata::link::{
    AddedOptions, Intent, Link, LinkAdditions, LinkOptions, LinkedAcl, LinkedRole, LinkedSetting,
    Mirror, MirrorTopic, RoleSync, Setting, SourceAccess, Start,
};
use crate::metadata::security::AclOperation;
use crate::metadata::topic_use::TopicUse;
use crate::metadata::{MetadataImage, MetadataRecord, TopicImage};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Error, Message, Schema, Sealed};
use crate::types::gather::Gather;

const LINKS_MAX: usize = 32;
const NAME_SIZE_MAX: usize = 100;
const ROW_SIZE_MAX: usize = 2 << 20;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChangeLink {
    pub name: String,
    pub change: LinkChange,
    pub dry_run: bool,
    /// The options that the encoding of a [`LinkOptions`] leaves out. `None` keeps those that the link has.
    pub(super) added_options: Option<AddedOptions>,
    /// The topics that are to become mirrors, each with how it starts: created, adopted as it is, or replaced. This
    /// includes former mirrors that were made writable (cut over).
    pub starts: BTreeMap<String, Start>,
    /// The existing local topics that are truncated before they become mirrors. The offsets to truncate to are in each
    /// topic's `Start::Adopt` entry in `starts`.
    pub truncates: BTreeSet<String>,
    /// Users, quotas and group configs of this cluster that a link in the opposite direction has copied to the other
    /// cluster. If they are unchanged here, this link manages them as if it had copied them from there.
    pub copies: Vec<(Setting, LinkedSetting)>,
    /// `role.sync.enable`. It applies only together with `added_options`, whose encoding leaves it out.
    pub(super) syncs_roles: bool,
    /// As `copies`, for roles. They apply only together with `added_options`.
    pub role_copies: Vec<(String, LinkedRole)>,
}

/// An operator's change to a cluster link. An empty `topics` list selects all topics of the link, except in `Resync`,
/// which refuses it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum LinkChange {
    Create {
        access: SourceAccess,
        source_cluster_id: String,
        options: LinkOptions,
        pending: BTreeMap<String, Start>,
    },
    /// Changes the link's options. The source address changes only together with the credentials, so that stored
    /// credentials cannot be sent to another host.
    Alter {
        access: Option<SourceAccess>,
        options: LinkOptions,
    },
    Pause {
        topics: Vec<String>,
    },
    /// Resumes paused mirror topics, and retries failed mirror partitions.
    Resume {
        topics: Vec<String>,
    },
    /// Cuts over the mirror topics: they stop following the source and become writable. With `ends_link`, the whole
    /// link is cut over: no other topic may still be mirroring, and the link creates no mirror topic afterwards.
    Stop {
        topics: Vec<String>,
        ends_link: bool,
    },
    RollBack {
        topics: Vec<String>,
    },
    Resync {
        topics: Vec<String>,
    },
    Delete,
}

impl Message for ChangeLink {
    const SCHEMA: Schema = Schema { name: "ChangeLink", number: 1, version: 3, level: 8 };

    fn from_older(older: &Sealed) -> Result<Self, Error> {
        super::bridge_8::read(older)
    }
}

impl Request for ChangeLink {
    type Reply = ();

    fn access(&self) -> Access {
        Access::Cluster(AclOperation::Alter)
    }

    fn is_change(&self) -> bool {
        !self.dry_run
    }

    fn summary(&self) -> String {
        match Vec::from_iter(self.truncates.iter().map(String::as_str)).join(", ").as_str() {
            "" => self.action(),
            topics => format!("{}, truncating {topics:.1000}", self.action()),
        }
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let mut records = self.records(image, context)?;
        if self.added_options.is_some() {
            records.extend(self.role_records(image));
        }
        Ok((records, ()))
    }
}

impl ChangeLink {
    pub fn new(name: &str, change: LinkChange, dry_run: bool) -> Self {
        Self {
            name: name.to_owned(),
            change,
            dry_run,
            added_options: None,
            starts: BTreeMap::new(),
            truncates: BTreeSet::new(),
            copies: Vec::new(),
            syncs_roles: false,
            role_copies: Vec::new(),
        }
    }

    /// Also replaces the link's [`AddedOptions`], if `options` has a value.
    pub fn with_options(self, options: Option<AddedOptions>) -> Self {
        let syncs_roles = options.as_ref().is_some_and(|it| it.syncs_roles);
        Self { added_options: options, syncs_roles, ..self }
    }

    fn action(&self) -> String {
        let name = &self.name;
        let (verb, topics) = match &self.change {
            LinkChange::Create { access, .. } => {
                return format!("create link {name} to {}", access.servers());
            }
            LinkChange::Alter { access: Some(access), .. } => {
                return format!("alter link {name}, with source {}", access.servers());
            }
            LinkChange::Alter { .. } => ("alter", &[][..]),
            LinkChange::Delete => ("delete", &[][..]),
            LinkChange::Pause { topics } => ("pause", &topics[..]),
            LinkChange::Resume { topics } => ("resume", &topics[..]),
            LinkChange::Stop { topics, .. } => ("cut over", &topics[..]),
            LinkChange::RollBack { topics } => ("roll back", &topics[..]),
            LinkChange::Resync { topics } => ("resync", &topics[..]),
        };
        match topics {
            [] => format!("{verb} link {name}"),
            topics => format!("{verb} link {name}: {:.1000}", topics.join(", ")),
        }
    }

    fn records(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let name = &self.name;
        let (before, mut additions) = (image.link(name), image.link_additions(name));
        let mut edit = Edit { image, name, starts: &self.starts, records: Vec::new() };
        let mut link = match (&self.change, before.clone()) {
            (LinkChange::Create { access, source_cluster_id, options, pending }, _) => {
                let link = Link {
                    access: access.clone(),
                    source_cluster_id: source_cluster_id.clone(),
                    options: options.clone(),
                    is_paused: false,
                    is_cut_over: false,
                    pending: pending.clone(),
                    released: BTreeSet::new(),
                };
                check_new(image, context, name, &link)?;
                link
            }
            (_, None) => return Err(unknown_link(name)),
            (change, Some(mut link)) => {
                edit.apply(change, &mut link)?;
                link
            }
        };
        for (topic, start) in &self.starts {
            link.is_cut_over = false;
            link.pending.insert(topic.clone(), start.clone());
        }
        for (topic, start) in &link.pending {
            let is_new = before.as_ref().and_then(|it| it.pending.get(topic)) != Some(start);
            if self.truncates.contains(topic) {
                protection::check(image, "truncate", topic)?;
            } else if is_new && matches!(start, Start::Replace { .. }) {
                protection::check(image, "replace", topic)?;
            }
        }
        for (setting, mark) in &self.copies {
            if setting.value_in(image).is_some_and(|it| LinkedSetting::of(&it) == *mark) {
                edit.records.push(MetadataRecord::put_row(&(name.clone(), setting.clone()), mark));
            }
        }
        additions.options = self.added_options.clone().unwrap_or(additions.options);
        // That option has a row of its own, so changing it must not rewrite the link's row.
        let syncs_roles = image.rows::<RoleSync>().get(name).is_some();
        link.options.added = AddedOptions { syncs_roles, ..additions.options.clone() };
        additions
            .truncates
            .retain(|it| link.pending.contains_key(it) && !self.starts.contains_key(it));
        additions.truncates.extend(self.truncates.iter().cloned());
        let is_deleted = matches!(self.change, LinkChange::Delete);
        let next = (!is_deleted).then_some(additions);
        match next {
            _ if image.rows().get(name) == next => {}
            Some(next) => edit.records.push(MetadataRecord::put_row(name, &next)),
            None => edit.records.push(MetadataRecord::remove_row::<LinkAdditions>(name)),
        }
        if is_deleted {
            edit.records.push(MetadataRecord::remove_row::<Link>(name));
        } else if before.as_ref() != Some(&link) {
            check_row(&link)?;
            edit.records.push(MetadataRecord::put_row(name, &link));
        }
        Ok(edit.records)
    }
}

pub fn unknown_link(name: &str) -> Refusal {
    Refusal::new(ErrorCode::ResourceNotFound, format!("there is no link {name:.100?}"))
}

/// The `--topic` flags that restrict a suggested command line to these topics or patterns.
pub fn topic_flags(topics: &[String]) -> String {
    let flag = |it: &String| {
        if it.ends_with('*') { format!(" --topic '{it}'") } else { format!(" --topic {it}") }
    };
    topics.iter().map(flag).collect()
}

pub fn check_link_name(name: &str) -> Result<(), Refusal> {
    let is_legal = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    let begins_well = name.starts_with(|it: char| it.is_ascii_alphanumeric());
    if name.len() <= NAME_SIZE_MAX && begins_well && name.chars().all(is_legal) {
        return Ok(());
    }
    invalid(format!(
        "invalid link name {name:.100?}: use up to {NAME_SIZE_MAX} ASCII letters, digits, '.', '_' and '-', \
         and begin with a letter or digit"
    ))
}

fn check_new(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    name: &String,
    link: &Link,
) -> Result<(), Refusal> {
    check_link_name(name)?;
    let links = image.rows::<Link>();
    if links.get(name).is_some() {
        return refuse(ErrorCode::DuplicateResource, format!("link {name} already exists"));
    }
    if links.len() >= LINKS_MAX {
        return refuse(
            ErrorCode::PolicyViolation,
            format!("a cluster has at most {LINKS_MAX} links"),
        );
    }
    if link.source_cluster_id == context.defaults.cluster_id.to_string() {
        let servers = link.access.servers();
        return invalid(format!(
            "{servers} is this cluster; give the address of the source cluster"
        ));
    }
    Ok(())
}

fn check_row(link: &Link) -> Result<(), Refusal> {
    link.options.check().or_else(|problem| refuse(ErrorCode::InvalidConfig, problem))?;
    if link.access.bootstrap.is_empty() {
        return invalid("a link needs the address of a source broker");
    }
    if codec::encode(&(link, &link.options.added)).len() > ROW_SIZE_MAX {
        let message = format!("the settings of a link take at most {} MiB", ROW_SIZE_MAX >> 20);
        return refuse(ErrorCode::PolicyViolation, message);
    }
    Ok(())
}

/// Collects the metadata records that one change of a cluster link makes to the link's mirror topics.
struct Edit<'a> {
    image: &'a MetadataImage,
    name: &'a String,
    starts: &'a BTreeMap<String, Start>,
    records: Vec<MetadataRecord>,
}

type Chosen<'a> = Vec<(&'a TopicImage, MirrorTopic)>;

impl<'a> Edit<'a> {
    fn apply(&mut self, change: &LinkChange, link: &mut Link) -> Result<(), Refusal> {
        match change {
            LinkChange::Create { .. } => {}
            LinkChange::Alter { access, options } => {
                link.access = access.clone().unwrap_or_else(|| link.access.clone());
                link.options = options.clone();
                link.pending.retain(|name, start| *start != Start::New || options.has_topic(name));
                for (topic, row) in self.choose(&[])? {
                    self.put(topic, MirrorTopic { follows_start: options.follows_start, ..row });
                }
            }
            LinkChange::Pause { .. } if link.is_cut_over => {
                return invalid(format!("link {} is cut over, and copies nothing", self.name));
            }
            LinkChange::Pause { topics } if topics.is_empty() => link.is_paused = true,
            LinkChange::Pause { topics } => {
                for (topic, row) in self.following(topics)? {
                    self.put(topic, MirrorTopic { intent: Intent::Pause, ..row });
                }
            }
            LinkChange::Resume { topics } => self.resume(topics, link)?,
            LinkChange::Stop { topics, ends_link } => self.stop(topics, *ends_link, link)?,
            LinkChange::RollBack { topics } => {
                for (topic, row) in self.stopped(topics)? {
                    self.put(topic, MirrorTopic { intent: Intent::RollBack, ..row });
                }
            }
            LinkChange::Resync { topics } => self.resync(topics, link)?,
            LinkChange::Delete => self.delete()?,
        }
        Ok(())
    }

    fn choose(&self, names: &[String]) -> Result<Chosen<'a>, Refusal> {
        let (image, link, rows) = (self.image, self.name, self.image.rows::<MirrorTopic>());
        let is_own = |row: &MirrorTopic| row.link.as_ref() == Some(link);
        if names.is_empty() {
            let own = rows.iter().filter(|(_, row)| is_own(row));
            return Ok(own
                .filter_map(|(id, row)| Some((&**image.topic_by_id(id)?, row)))
                .collect());
        }
        let find = |name: &String| {
            let found = image.topic(name).and_then(|it| Some((&**it, rows.get(&it.topic_id)?)));
            found.filter(|(_, row)| is_own(row)).ok_or_else(|| {
                let message = format!("link {link} has no mirror topic {name:.249?}");
                Refusal::new(ErrorCode::ResourceNotFound, message)
            })
        };
        BTreeSet::from_iter(names).into_iter().map(find).collect()
    }

    /// The named mirror topics (all, if `names` is empty) that are not cut over. Naming a topic that is cut over is an
    /// error.
    fn following(&self, names: &[String]) -> Result<Chosen<'a>, Refusal> {
        let (following, stopped): (Chosen<'a>, Chosen<'a>) =
            self.choose(names)?.into_iter().partition(|(_, row)| row.intent.follows());
        match stopped.first().filter(|_| !names.is_empty()) {
            Some((topic, _)) => invalid(format!("{} is cut over, and is no mirror", topic.name)),
            None => Ok(following),
        }
    }

    /// The named topics of the link (all, if `names` is empty). Fails if the cut-over of any of them is not complete.
    fn stopped(&self, names: &[String]) -> Result<Chosen<'a>, Refusal> {
        let (chosen, mirrors) = (self.choose(names)?, self.image.rows::<Mirror>());
        let is_running = |id| mirrors.get(&id).is_some_and(|it| it.own_from().is_none());
        let only = topic_flags(names);
        match chosen.iter().find(|(topic, _)| topic.partition_ids().any(is_running)) {
            Some((topic, _)) => invalid(format!(
                "{} is still a mirror; first run `kontiki link promote {1}{only}` or `kontiki link failover {1}{only}`",
                topic.name, self.name
            )),
            None => Ok(chosen),
        }
    }

    fn put(&mut self, topic: &TopicImage, row: MirrorTopic) {
        let old = self.image.rows::<MirrorTopic>().get(&topic.topic_id);
        if old.as_ref() != Some(&row) {
            self.records.push(MetadataRecord::put_row(&topic.topic_id, &row));
        }
        // Its clients used the source until now, so the observation of its use begins again.
        if old.is_some_and(|it| it.intent.follows()) && !row.intent.follows() {
            self.records.extend(self.image.row_removal::<TopicUse>(&topic.topic_id));
        }
    }

    fn resume(&mut self, names: &[String], link: &mut Link) -> Result<(), Refusal> {
        if link.is_paused && !names.is_empty() {
            return invalid(format!(
                "all of link {} is paused; resume it without topics",
                self.name
            ));
        }
        link.is_paused = false;
        let mirrors = self.image.rows::<Mirror>();
        for (topic, row) in self.following(names)? {
            self.put(topic, MirrorTopic { intent: Intent::Follow, ..row });
            for id in topic.partition_ids() {
                if let Some(mirror) = mirrors.get(&id).filter(|it| it.failure.is_some()) {
                    let retried = Mirror { failure: None, ..mirror.next() };
                    self.records.push(MetadataRecord::put_row(&id, &retried));
                }
            }
        }
        Ok(())
    }

    fn stop(&mut self, names: &[String], ends_link: bool, link: &mut Link) -> Result<(), Refusal> {
        let chosen = self.choose(names)?;
        if ends_link {
            let ids: BTreeSet<_> = chosen.iter().map(|(topic, _)| topic.topic_id).gather();
            let following = self.following(&[])?;
            if let Some((new, _)) = following.iter().find(|(it, _)| !ids.contains(&it.topic_id)) {
                return invalid(format!("{} has just become a mirror; try again", new.name));
            }
            (link.is_cut_over, link.is_paused, link.pending) = (true, false, BTreeMap::new());
        }
        for (topic, row) in chosen {
            link.pending.remove(&*topic.name);
            link.released.insert(topic.name.to_string());
            self.put(topic, MirrorTopic { intent: Intent::Stop, ..row });
        }
        Ok(())
    }

    fn resync(&mut self, names: &[String], link: &mut Link) -> Result<(), Refusal> {
        if names.is_empty() {
            return invalid("name the topics to copy again");
        }
        for (topic, row) in self.choose(&[])? {
            // Another command may have made it a mirror since this one looked.
            if let Some(Start::Adopt { ends, .. }) = self.starts.get(&*topic.name) {
                let cut_at = |id| Some(self.image.rows::<Mirror>().get(&id)?.cut_over?.offset);
                if !topic.partition_ids().map(cut_at).eq(ends.iter().copied().map(Some)) {
                    return invalid(format!("{} has changed meanwhile; try again", topic.name));
                }
            }
            // It is read-only from now on, because further writes would be set aside too.
            if row.intent == Intent::Stop && self.starts.contains_key(&*topic.name) {
                self.put(topic, MirrorTopic { intent: Intent::RollBack, ..row });
            }
        }
        let mut replaced = names.to_vec();
        replaced.retain(|it| !self.starts.contains_key(it));
        if replaced.is_empty() {
            return Ok(());
        }
        for (topic, row) in self.choose(&replaced)? {
            if row.intent == Intent::Stop {
                return invalid(format!(
                    "{} is cut over, and clients write to it; stop them, and pass --truncate to set aside what they wrote",
                    topic.name
                ));
            }
            link.is_cut_over = false;
            link.released.remove(&*topic.name);
            link.pending
                .insert(topic.name.to_string(), Start::Replace { topic_id: topic.topic_id });
        }
        Ok(())
    }

    /// Detaches the topics, ACLs and settings from a link that is being deleted. They all stay in the cluster.
    fn delete(&mut self) -> Result<(), Refusal> {
        for (topic, row) in self.stopped(&[])? {
            self.put(topic, MirrorTopic { link: None, intent: Intent::Stop, ..row });
        }
        let syncs_roles = self.image.rows::<RoleSync>().get(self.name);
        self.records.extend(syncs_roles.map(|_| MetadataRecord::remove_row::<RoleSync>(self.name)));
        let roles = self.image.rows::<LinkedRole>();
        let roles = roles.keys().filter(|(link, _)| link == self.name);
        let roles = roles.map(|key| MetadataRecord::remove_row::<LinkedRole>(&key));
        let marks = self.image.rows::<LinkedAcl>();
        let own = marks.keys().filter(|(link, _)| link == self.name);
        // A mark that is left behind only lets a later link of this name remove its ACL.
        let room = (RECORDS_MAX - 2).saturating_sub(self.records.len());
        let settings = self.image.rows::<LinkedSetting>();
        let settings = settings
            .keys()
            .filter(|(link, _)| link == self.name)
            .map(|key| MetadataRecord::remove_row::<LinkedSetting>(&key));
        let acls = own.map(|key| MetadataRecord::remove_row::<LinkedAcl>(&key));
        self.records.extend(roles.chain(settings).chain(acls).take(room));
        Ok(())
    }
}
