//! Plans which SCRAM users, client quotas and group configs a cluster link copies.

use std::collections::BTreeMap;

use super::{Note, Plan, Subject, listed};
use crate::metadata::link::{AddedOptions, LinkedSetting, Setting, SettingValue};
use crate::types::gather::Gather;
use crate::types::text::count;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SettingKind {
    Users,
    Quotas,
    GroupConfigs,
}

impl SettingKind {
    pub const ALL: [Self; 3] = [Self::Users, Self::Quotas, Self::GroupConfigs];

    fn of(setting: &Setting) -> Self {
        match setting {
            Setting::User(_) => Self::Users,
            Setting::Quota(_) => Self::Quotas,
            Setting::GroupConfigs(_) => Self::GroupConfigs,
        }
    }

    pub fn is_copied(self, options: &AddedOptions) -> bool {
        match self {
            Self::Users => options.syncs_users,
            Self::Quotas => options.syncs_quotas,
            Self::GroupConfigs => options.syncs_group_configs,
        }
    }

    pub fn noun(self) -> &'static str {
        match self {
            Self::Users => "SCRAM user",
            Self::Quotas => "client quota",
            Self::GroupConfigs => "group config",
        }
    }

    fn remedy(self) -> &'static str {
        match self {
            Self::Users => {
                "set user.sync.enable=true for a Kontiki source, or create them with `kontiki user`"
            }
            Self::Quotas => "set quota.sync.enable=true, or set them with `kontiki quota`",
            Self::GroupConfigs => "set group.config.sync.enable=true",
        }
    }

    /// Adds "not copied" notes for `settings`. Each group gets a separate note, so that its name is
    /// visible only to users who may describe that group.
    fn remark(self, settings: &[Setting], text: &str, notes: &mut Vec<Note>) {
        let head = |number| format!("not copied: {}{text}", count(number, self.noun()));
        match self {
            Self::GroupConfigs => notes
                .extend(settings.iter().map(|it| Subject::Group(it.to_string()).remark(head(1)))),
            _ => {
                notes.extend(listed(settings).map(|names| {
                    Subject::Link.remark(format!("{}: {names}", head(settings.len())))
                }))
            }
        }
    }
}

impl Plan<'_> {
    /// Returns the settings of `kind` to write (`Some`) or remove (`None`) on this cluster.
    /// `of_source` contains credentials only if the link copies users.
    pub fn settings(
        &self,
        kind: SettingKind,
        of_source: BTreeMap<Setting, SettingValue>,
        notes: &mut Vec<Note>,
    ) -> Vec<(Setting, Option<SettingValue>)> {
        let options = &self.link.options;
        if !kind.is_copied(&options.added) {
            let differs = |(setting, value): &(Setting, SettingValue)| {
                setting
                    .value_in(self.here)
                    .is_none_or(|it| kind != SettingKind::Users && it != *value)
            };
            let missing = Vec::from_iter(of_source.into_iter().filter(differs).map(|it| it.0));
            kind.remark(&missing, &format!("; {}", kind.remedy()), notes);
            return Vec::new();
        }
        let is_selected = |it: &Setting| {
            SettingKind::of(it) == kind
                && !matches!(it, Setting::GroupConfigs(name) if !options.has_group(name))
        };
        let marks = self.here.rows::<LinkedSetting>();
        let copies = marks.keys().filter(|(link, it)| link == self.name && is_selected(it));
        let mut wanted = copies.map(|(_, setting)| (setting, None)).gather::<BTreeMap<_, _>>();
        wanted.extend(of_source.into_iter().map(|(setting, value)| (setting, Some(value))));
        let (moved, mut changes, mut own, mut kept) =
            (self.moved(), Vec::new(), Vec::new(), Vec::new());
        for (setting, value) in wanted {
            match (setting.value_in(self.here), setting.is_owned_by(self.name, self.here, &moved)) {
                (present @ Some(_), true) if present == value => {}
                // Equal values count as copied, so they follow after a reversal too.
                (present, _) if present == value => changes.push((setting, value)),
                (_, false) => own.push(setting),
                _ if value.is_none() && !moved.is_empty() => kept.push(setting),
                _ => changes.push((setting, value)),
            }
        }
        kind.remark(&own, " with another value here, which stays", notes);
        kind.remark(
            &kept,
            " that the source has removed, and that the clients of cut-over topics may need",
            notes,
        );
        changes
    }
}
