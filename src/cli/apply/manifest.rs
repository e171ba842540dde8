//! The `Manifest`: a `kontiki apply` file with its values validated and normalized to the form that
//! the cluster stores.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};

use kontiki_control::controller::{check_acl, check_user_name};

use super::file::{self, At, File, suggestion};
use super::subjects::{self, Subjects};
use crate::cli::error::Failure;
use crate::cli::output::escape;
use crate::client::NewTopic;
use crate::cluster::quotas::NewQuota;
use crate::metadata::InternalTopic;
use crate::metadata::config::validate_topic;
use crate::metadata::protection::Scope;
use crate::metadata::security::{
    AclBinding, AclOperation, AclPermission, PatternType, QuotaEntity, QuotaKey, QuotaName,
    ResourceType,
};
use crate::types::text_file::read_text;
use crate::types::units::without_unit;

/// The validated entries of one section of the file, or `None` if the file omits the section.
type Section<K, V> = Option<BTreeMap<K, At<V>>>;

pub(in crate::cli) struct Manifest {
    pub(super) path: PathBuf,
    pub(super) topics: Section<String, WantedTopic>,
    pub(super) subjects: Option<Subjects>,
    pub(super) acls: Option<BTreeMap<AclBinding, u64>>,
    pub(super) users: Section<String, file::User>,
    pub(super) quotas: Section<QuotaEntity, Vec<NewQuota>>,
    pub(super) protections: Section<Scope, ()>,
}

pub(super) struct WantedTopic {
    /// The topic, with its configs in the form that the cluster stores.
    pub(super) topic: NewTopic,
    /// The same configs with the units that the file gives them, for the review.
    pub(super) typed: Vec<(String, String)>,
}

pub(super) fn at(line: u64, problem: impl Display) -> String {
    format!("line {line}: {problem}")
}

impl Manifest {
    pub(in crate::cli) fn read(path: &Path) -> Result<Self, Failure> {
        let text = read_text(path).map_err(Failure::usage)?;
        File::parse(&text)
            .and_then(|file| Self::check(path, file))
            .map_err(|problem| Failure::usage(escape(&format!("{}: {problem}", path.display()))))
    }

    fn check(
        path: &Path,
        File { topics, subjects, acls, users, quotas, protections, .. }: File,
    ) -> Result<Self, String> {
        if topics.is_none()
            && subjects.is_none()
            && acls.is_none()
            && users.is_none()
            && quotas.is_none()
            && protections.is_none()
        {
            return Err("it has no topics, subjects, acls, users, quotas or protections".to_owned());
        }
        let acls = acls
            .map(|all| all.into_iter().map(bindings).collect::<Result<Vec<_>, _>>())
            .transpose()?;
        Ok(Self {
            path: path.to_owned(),
            topics: section(topics, topic)?,
            subjects: section(subjects, |line, it| subjects::read(path, line, it))?,
            acls: acls.map(|it| it.into_iter().flatten().collect()),
            users: section(users, user)?,
            quotas: section(quotas, quota)?,
            protections: section(protections, super::protections::read)?,
        })
    }
}

fn section<T, K: Ord, V>(
    entries: Option<Vec<At<T>>>,
    check: impl Fn(u64, T) -> Result<(K, V), String>,
) -> Result<Section<K, V>, String> {
    let (Some(entries), mut checked) = (entries, BTreeMap::new()) else { return Ok(None) };
    for At { line, value } in entries {
        let (key, value) = check(line, value)?;
        if let Some(first) = checked.insert(key, At { line, value }) {
            return Err(at(line, format!("this repeats the entry of line {}", first.line)));
        }
    }
    Ok(Some(checked))
}

pub(super) fn positive<T: Copy + Default + PartialEq + Display, U: TryFrom<T>>(
    number: Option<At<T>>,
) -> Result<Option<U>, String> {
    number
        .map(|At { line, value }| {
            U::try_from(value)
                .ok()
                .filter(|_| value != T::default())
                .ok_or_else(|| at(line, format!("{value} is out of range")))
        })
        .transpose()
}

fn topic(line: u64, topic: file::Topic) -> Result<(String, WantedTopic), String> {
    if InternalTopic::of_name(&topic.name).is_some() {
        return Err(at(line, "the cluster manages this topic itself"));
    }
    let mut new = NewTopic {
        partitions: positive(topic.partitions)?,
        replication_factor: positive(topic.replication_factor)?,
        ..NewTopic::new(&topic.name)
    };
    let mut typed = Vec::new();
    for (key, At { line, value }) in topic.configs {
        let plain = without_unit(&key, &value).map_err(|it| at(line, it))?;
        let plain = validate_topic(&key, &plain).map_err(|it| at(line, it))?;
        typed.push((key.clone(), value));
        new.configs.push((key, plain));
    }
    Ok((topic.name, WantedTopic { topic: new, typed }))
}

/// Returns the item of `all` whose name is `word`, ignoring case, hyphens and underscores.
pub(super) fn one_of<T: Copy>(
    line: u64,
    word: &str,
    all: &[T],
    name: fn(T) -> &'static str,
) -> Result<T, String> {
    let plain = |it: &str| it.replace(['-', '_'], "").to_lowercase();
    all.iter().copied().find(|it| plain(name(*it)) == plain(word)).ok_or_else(|| {
        let known = Vec::from_iter(all.iter().map(|it| name(*it).to_lowercase()));
        at(
            line,
            format!(
                "{word:?} is none of {}{}",
                known.join(", "),
                suggestion(word, known.iter().map(String::as_str))
            ),
        )
    })
}

fn bindings(At { line, value: acl }: At<file::Acl>) -> Result<Vec<(AclBinding, u64)>, String> {
    let resource_type = one_of(
        acl.resource_type.line,
        &acl.resource_type.value,
        ResourceType::VARIANTS,
        ResourceType::name,
    )?;
    let of_cluster = (resource_type == ResourceType::Cluster).then(|| "kafka-cluster".to_owned());
    let all = AclBinding {
        resource_type,
        resource_name: acl
            .resource_name
            .or(of_cluster)
            .ok_or_else(|| at(line, "missing field `resource_name`"))?,
        pattern_type: acl.pattern_type.map_or(Ok(PatternType::Literal), |it| {
            one_of(it.line, &it.value, PatternType::VARIANTS, PatternType::name)
        })?,
        principal: acl.principal,
        host: acl.host.unwrap_or_else(|| AclBinding::WILDCARD.to_owned()),
        operation: AclOperation::All,
        permission: acl.permission.map_or(Ok(AclPermission::Allow), |it| {
            one_of(it.line, &it.value, AclPermission::VARIANTS, AclPermission::name)
        })?,
    };
    check_acl(&all).map_err(|it| at(line, it.message))?;
    if acl.operations.is_empty() {
        return Err(at(line, "`operations` is empty"));
    }
    let binding = |it: &At<String>| {
        let binding = AclBinding {
            operation: one_of(it.line, &it.value, AclOperation::VARIANTS, AclOperation::name)?,
            ..all.clone()
        };
        Ok((binding, line))
    };
    acl.operations.iter().map(binding).collect()
}

fn user(line: u64, user: file::User) -> Result<(String, file::User), String> {
    check_user_name(&user.name).map_err(|it| at(line, it.message))?;
    if user.password_env.is_some() && user.password_file.is_some() {
        return Err(at(line, "give either password_env or password_file"));
    }
    Ok((user.name.clone(), user))
}

fn quota(line: u64, quota: file::Quota) -> Result<(QuotaEntity, Vec<NewQuota>), String> {
    let mut names = [quota.user, quota.client_id, quota.ip].map(|it| it.map(QuotaName::Named));
    for At { line, value } in quota.defaults {
        let index = one_of(line, &value, &[0, 1, 2], |it| ["user", "client_id", "ip"][it])?;
        if names[index].replace(QuotaName::Default).is_some() {
            return Err(at(line, format!("{value} is given twice")));
        }
    }
    if names.iter().all(Option::is_none) {
        return Err(at(line, "a quota needs user, client_id, ip or defaults"));
    }
    let ([user, client_id, ip], mut values) = (names, Vec::new());
    for (key, At { line, value }) in quota.configs {
        let key = one_of(line, &key, QuotaKey::VARIANTS, QuotaKey::name)?;
        values.push(NewQuota::parse(key, &value).map_err(|it| at(line, it))?);
    }
    Ok((QuotaEntity { user, client_id, ip }, values))
}
