//! The `Manifest`: a `kontiki apply` file with its values validated and normalized to the form that
//! the cluster stores.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::{Path, PathBuf};

use kontiki_control::controller::{check_acl, check_user_name};

use super::file::{self, At, File, Line, suggestion};
use super::plan::Acls;
use super::roles::WantedRole;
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
use crate::metadata::topic_limits::Limits;
use crate::types::text_file::read_text;
use crate::types::units::without_unit;

/// The validated entries of one section of the file, or `None` if the file omits the section.
type Section<K, V> = Option<BTreeMap<K, At<V>>>;

#[derive(Default)]
pub(in crate::cli) struct Manifest {
    pub(super) paths: Vec<PathBuf>,
    pub(super) topics: Section<String, WantedTopic>,
    pub(super) subjects: Option<Subjects>,
    pub(super) roles: Section<String, WantedRole>,
    pub(super) acls: Option<Acls>,
    pub(super) users: Section<String, file::User>,
    pub(super) quotas: Section<QuotaEntity, Vec<NewQuota>>,
    pub(super) protections: Section<Scope, ()>,
    pub(super) limits: Section<Scope, Limits>,
}

pub(super) struct WantedTopic {
    /// The topic, with its configs in the form that the cluster stores.
    pub(super) topic: NewTopic,
    /// The same configs with the units that the file gives them, for the review.
    pub(super) typed: Vec<(String, String)>,
}

pub(super) fn at(line: Line, problem: impl Display) -> String {
    format!("{line}: {problem}")
}

/// Names the files.
impl Display for Manifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.paths[..] {
            [path] => write!(f, "{}", path.display()),
            paths => write!(f, "the {} files", paths.len()),
        }
    }
}

impl Manifest {
    /// The roles that list the user `name` as a member.
    pub(super) fn roles_of(&self, name: &str) -> Vec<String> {
        let member = format!("User:{name}");
        let roles =
            self.roles.iter().flatten().filter(|(_, role)| role.value.members.contains(&member));
        roles.map(|(name, _)| name.clone()).collect()
    }

    /// Reads the files, and joins their sections.
    pub(super) fn read(paths: &[PathBuf]) -> Result<Self, Failure> {
        let mut all = Self { paths: paths.to_vec(), ..Self::default() };
        for (index, path) in paths.iter().enumerate() {
            let text = read_text(path).map_err(Failure::usage)?;
            // A command reads its files once, and needs their names until it ends.
            let name = (paths.len() > 1).then(|| &*Box::leak(Box::<Path>::from(path.as_path())));
            match paths[..index].contains(path) {
                true => Err("it is given twice".to_owned()),
                false => File::parse(&text).and_then(|file| all.add(path, name, file)),
            }
            .map_err(|problem| Failure::usage(escape(&format!("{}: {problem}", path.display()))))?;
        }
        Ok(all)
    }

    /// Adds the entries of the file at `path`. Later messages about them name `file`.
    fn add(
        &mut self,
        path: &Path,
        file: Option<&'static Path>,
        File { topics, subjects, roles, acls, users, quotas, protections, limits, schema: _ }: File,
    ) -> Result<(), String> {
        if topics.is_none()
            && subjects.is_none()
            && roles.is_none()
            && acls.is_none()
            && users.is_none()
            && quotas.is_none()
            && protections.is_none()
            && limits.is_none()
        {
            return Err(
                "it has no topics, subjects, roles, acls, users, quotas, protections or limits"
                    .to_owned(),
            );
        }
        if let Some(entries) = acls {
            let all = self.acls.get_or_insert_default();
            for entry in entries {
                for (acl, line) in bindings(entry)? {
                    // The entries of one file may overlap.
                    let first = all.insert(acl, Line { file, ..line });
                    if let Some(first) = first.filter(|it| it.file != file) {
                        return Err(repetition(line, first, file));
                    }
                }
            }
        }
        extend(&mut self.topics, file, topics, topic)?;
        extend(&mut self.subjects, file, subjects, |line, it| subjects::read(path, line, it))?;
        extend(&mut self.roles, file, roles, super::roles::read)?;
        extend(&mut self.users, file, users, |line, it| user(path, line, it))?;
        extend(&mut self.quotas, file, quotas, quota)?;
        extend(&mut self.protections, file, protections, super::protections::read)?;
        extend(&mut self.limits, file, limits, super::limits::read)
    }
}

fn extend<T, K: Ord, V>(
    section: &mut Section<K, V>,
    file: Option<&'static Path>,
    entries: Option<Vec<At<T>>>,
    check: impl Fn(Line, T) -> Result<(K, V), String>,
) -> Result<(), String> {
    let Some(entries) = entries else { return Ok(()) };
    let checked = section.get_or_insert_default();
    for At { line, value } in entries {
        let (key, value) = check(line, value)?;
        if let Some(first) = checked.insert(key, At { line: Line { file, ..line }, value }) {
            return Err(repetition(line, first.line, file));
        }
    }
    Ok(())
}

/// The error for a `line` of `file` that defines what `first` has defined.
fn repetition(line: Line, first: Line, file: Option<&Path>) -> String {
    let other = first.file.filter(|it| Some(*it) != file).map(|it| format!(" of {}", it.display()));
    at(
        line,
        format!("this repeats the entry of line {}{}", first.number, other.unwrap_or_default()),
    )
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

fn topic(line: Line, topic: file::Topic) -> Result<(String, WantedTopic), String> {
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
    line: Line,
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

fn bindings(At { line, value: acl }: At<file::Acl>) -> Result<Vec<(AclBinding, Line)>, String> {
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

fn user(path: &Path, line: Line, mut user: file::User) -> Result<(String, file::User), String> {
    check_user_name(&user.name).map_err(|it| at(line, it.message))?;
    if user.password_env.is_some() && user.password_file.is_some() {
        return Err(at(line, "give either password_env or password_file"));
    }
    user.password_file = user.password_file.map(|it| path.parent().unwrap_or(path).join(it));
    Ok((user.name.clone(), user))
}

fn quota(line: Line, quota: file::Quota) -> Result<(QuotaEntity, Vec<NewQuota>), String> {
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
