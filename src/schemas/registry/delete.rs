//! Soft deletion, after which a schema is still served by id, and permanent deletion.

use serde_json::json;

use super::call::LATEST;
use super::failure::no_subject;
use super::record::Key;
use super::{Code, Decision, Evaluation, Record, Result, Version};

impl Evaluation<'_> {
    pub(super) fn delete_subject(&self, subject: &str) -> Result<Decision> {
        let is_permanent = self.request.flag("permanent")?;
        let last = self.state.version(subject, LATEST, true).ok_or_else(|| no_subject(subject))?;
        match (is_permanent, self.state.version(subject, LATEST, false)) {
            (true, Some(_)) => {
                return Err(Code::SubjectNotSoftDeleted.because(format!(
                    "Subject '{subject}' was not deleted first before being permanently deleted"
                )));
            }
            (false, None) => {
                return Err(Code::SubjectSoftDeleted.because(format!(
                    "Subject '{subject}' was soft deleted.Set permanent=true to delete permanently"
                )));
            }
            _ => self.check_writable(Some(subject))?,
        }
        let versions = Vec::from_iter(self.state.of_subject(subject, is_permanent));
        for version in &versions {
            self.check_unreferenced(version, |it| {
                *it.subject != *subject && (is_permanent || !it.deleted)
            })?;
        }
        let records = if is_permanent {
            self.erase(subject, &versions)
        } else {
            let mark = json!({ "subject": subject, "version": last.version });
            vec![Key::DeleteSubject(subject.into()).record(&mark)]
        };
        Ok(Decision {
            records,
            ..json!(Vec::from_iter(versions.iter().map(|it| it.version))).into()
        })
    }

    pub(super) fn delete_version(&self, subject: &str, number: i32) -> Result<Decision> {
        let is_permanent = self.request.flag("permanent")?;
        let version = self.find_version(subject, number, is_permanent || number != LATEST)?;
        let name = format!("Subject '{subject}' Version {}", version.version);
        match (is_permanent, version.deleted) {
            (true, false) => {
                return Err(Code::VersionNotSoftDeleted.because(format!(
                    "{name} was not deleted first before being permanently deleted"
                )));
            }
            (false, true) => {
                return Err(Code::VersionSoftDeleted.because(format!(
                    "{name} was soft deleted. Set permanent=true to delete permanently"
                )));
            }
            _ => self.check_writable(Some(subject))?,
        }
        self.check_unreferenced(version, |it| is_permanent || !it.deleted)?;
        let records = if is_permanent {
            self.erase(subject, &[version])
        } else {
            // Of two imported schemas with one id, the served one must stay the later.
            let served = self.state.served(version.id).filter(|it| it.schema != version.schema);
            [&Version { deleted: true, ..version.clone() }]
                .into_iter()
                .chain(served)
                .map(Version::record)
                .collect()
        };
        Ok(Decision { records, ..json!(version.version).into() })
    }

    /// The records that delete `versions` of `subject` permanently. With the last version go its config and mode.
    fn erase(&self, subject: &str, versions: &[&Version]) -> Vec<Record> {
        let mut gone = Vec::new();
        let is_last = self.state.of_subject(subject, true).nth(versions.len()).is_none();
        if is_last {
            gone.extend([Key::Config(Some(subject.into())), Key::Mode(Some(subject.into()))]);
        }
        gone.extend(versions.iter().map(|it| it.key()));
        gone.extend(is_last.then(|| Key::DeleteSubject(subject.into())));
        let tombstones = gone.iter().flat_map(|key| self.state.tombstones(key));
        self.retire(versions).into_iter().chain(tombstones).collect()
    }

    fn check_unreferenced(&self, to: &Version, counts: impl Fn(&Version) -> bool) -> Result<()> {
        let Version { subject, version, .. } = to;
        if self.state.referrers(to).any(counts) {
            return Err(Code::Referenced.because(format!("One or more references exist to the schema {{magic=1,keytype=SCHEMA,subject={subject},version={version}}}.")));
        }
        Ok(())
    }
}
