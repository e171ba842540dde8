//! The `kontiki schema` subcommands `register`, `check`, `delete`, `compatibility` and `mode`.

use std::path::PathBuf;

use clap::{Args, value_parser};
use kontiki_schemas::registry::{self, Call, Code};
use kontiki_server::schema::Selector;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::rehearsal::Rehearsal;
use super::remote::{ALIAS, LEVEL, Remote, refused};
use super::version::{
    LATEST, Reference, SchemaType, Version, deletion, level_reset, parse_subject, path, setting,
};
use crate::cli::error::Failure;
use crate::cli::output::{Output, escape};
use crate::cli::review::reviewed;
use crate::client::Error;
use crate::cluster::ClusterService;
use crate::service::review::Intent;

async fn change<T: DeserializeOwned>(
    remote: &Remote,
    subject: Option<&str>,
    call: Call,
    dry_run: bool,
) -> Result<Result<T, registry::Failure>, Error> {
    if !dry_run {
        return remote.answer(call).await;
    }
    remote.authorize(&call).await?;
    let mut rehearsal = Rehearsal::of(remote, &remote.versions("", true).await?).await?;
    rehearsal.load_settings(remote, subject).await?;
    match rehearsal.ask(&call) {
        Err(alias) if alias.is(Code::Alias) => {
            let request = call.redirected(&alias).map_err(refused)?;
            remote.authorize(&request.call).await?;
            rehearsal.load_settings(remote, request.subject()).await?;
            Ok(rehearsal.execute(&request))
        }
        answer => Ok(answer),
    }
}

/// Refuses to change an alias. A deletion would hit the other subject, and a level or mode would have no effect.
async fn refuse_alias(remote: &Remote, subject: &str) -> Result<(), Failure> {
    // The caller may be allowed to change a subject, but not to read its config.
    let config = remote.setting("config", Some(subject)).await.ok().flatten().unwrap_or_default();
    config[ALIAS].as_str().map_or(Ok(()), |target| {
        let (subject, target) = (escape(subject), escape(target));
        Err(Failure::refused(format!(
            "subject {subject} is an alias of {target}; name that subject, or first set the config `alias` of {subject} to null"
        )))
    })
}

#[derive(Debug, Args)]
pub(super) struct Candidate {
    /// TOPIC-value or TOPIC-key for the records of a topic
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// An .avsc, .proto or .json file
    file: PathBuf,
    /// The language of the file [default: by its extension]
    #[arg(long = "type", value_name = "TYPE", value_enum, ignore_case = true)]
    schema_type: Option<SchemaType>,
    /// The registered schema of an Avro type, a Protobuf import or a $ref; may be repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT[:VERSION]", value_parser = parse_reference)]
    references: Vec<Reference>,
    /// Ignore differences of spelling, such as the order of properties
    #[arg(long)]
    normalize: bool,
}

fn parse_reference(text: &str) -> Result<Reference, String> {
    match text.split_once('=').map(|(name, rest)| (name, rest.parse())) {
        Some((name, Ok(Selector::Subject { name: subject, version }))) if !name.is_empty() => {
            Ok(Reference {
                name: name.to_owned(),
                subject,
                version: version.map_or(LATEST, u32::cast_signed),
            })
        }
        _ => Err("expected NAME=SUBJECT or NAME=SUBJECT:VERSION".to_owned()),
    }
}

#[derive(Deserialize)]
struct Verdict {
    is_compatible: bool,
    messages: Vec<String>,
}

impl Candidate {
    fn read(&self) -> Result<Version, Failure> {
        let (schema, schema_type) = SchemaType::read(&self.file, self.schema_type)
            .map_err(|it| Failure::usage(escape(&it)))?;
        Ok(Version {
            subject: self.subject.clone(),
            schema_type: Some(schema_type.name().to_owned()),
            schema,
            references: Some(self.references.clone()),
            ..Version::default()
        })
    }

    pub(super) async fn register(
        self,
        remote: &Remote,
        output: Output,
        dry_run: bool,
    ) -> Result<(), Failure> {
        let (sent, query) = (self.read()?, format!("?normalize={}", self.normalize));
        let latest = Call::get(path("subjects", Some(&self.subject)) + "/versions/latest");
        let latest = remote.find::<Version>(latest).await?;
        let Version { subject, version, id, .. } =
            change(remote, Some(&self.subject), sent.post(&format!("/versions{query}")), dry_run)
                .await?
                .map_err(refused)?;
        // A look-up cannot tell: configured metadata makes a new version of a known schema.
        let is_new = latest.is_none_or(|it| it.version < version);
        let view = json!({
            "subject": subject,
            "version": version,
            "id": (!is_new || !dry_run).then_some(id),
            "new": is_new,
            "dry_run": dry_run,
        });
        let subject = escape(&subject);
        output.print(&view, || match (is_new, dry_run) {
            (false, _) => {
                format!("subject {subject} already has this schema: version {version}, id {id}")
            }
            (true, true) => format!("would register version {version} of subject {subject}"),
            (true, false) => {
                format!("registered version {version} of subject {subject}, with id {id}")
            }
        })
    }

    pub(super) async fn check(self, remote: &Remote, output: Output) -> Result<(), Failure> {
        let mut call =
            self.read()?.post(&format!("/versions?verbose=true&normalize={}", self.normalize));
        call.target.insert_str(0, "/compatibility");
        let Verdict { is_compatible, messages } = remote.ask(call).await?;
        let numbers = Call::get(path("subjects", Some(&self.subject)) + "/versions");
        let exists = remote.find::<Value>(numbers).await?.is_some();
        let config = remote.setting("config", Some(&self.subject)).await?.unwrap_or_default();
        let governing = config[ALIAS].as_str().unwrap_or(&self.subject);
        let (level, _) = Setting::Level.read(remote, Some(governing)).await?;
        let view = json!({
            "subject": self.subject,
            "subject_exists": exists,
            "compatibility": level,
            "compatible": is_compatible,
            "problems": messages,
        });
        let (file, subject) = (escape(&self.file.to_string_lossy()), escape(&self.subject));
        if is_compatible || output == Output::Json {
            output.print(&view, || match exists {
                true => format!("{file} is compatible with subject {subject} ({level})"),
                false => {
                    format!("{file} is valid; subject {subject} has no version to compare it with")
                }
            })?;
        }
        if is_compatible {
            return Ok(());
        }
        let lines = String::from_iter(messages.iter().map(|it| format!("\n  {}", escape(it))));
        Err(Failure::refused(format!("{file} is incompatible with subject {subject}:{lines}")))
    }
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// Subject name
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// Only this version [default: all]
    #[arg(value_name = "VERSION", value_parser = value_parser!(i32).range(1..))]
    number: Option<i32>,
    /// Remove what has been deleted before; its records can no longer be decoded
    #[arg(long)]
    permanent: bool,
    /// Show what would be deleted, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// On a terminal, do not ask before deleting a schema that a topic's validation needs
    #[arg(long)]
    yes: bool,
}

impl DeleteArgs {
    pub(super) async fn run(self, remote: &Remote, output: Output) -> Result<(), Failure> {
        let Self { subject, number, permanent, dry_run, yes } = self;
        let (service, context) = ClusterService::remote(remote.admin().clone());
        refuse_alias(remote, &subject).await?;
        let mut names = remote.aliases(&subject).await.unwrap_or_default();
        names.insert(0, subject.clone());
        let delete = async |intent: Intent| {
            let dry_run = intent.is_dry_run();
            let review = service.review_subject_deletion(&context, &names).await;
            match change(remote, Some(&subject), deletion(&subject, number, permanent), dry_run)
                .await?
            {
                Ok(Value::Array(all)) => Ok((all, review)),
                Ok(one) => Ok((vec![one], review)),
                Err(it) if it.is(Code::SubjectSoftDeleted) || it.is(Code::VersionSoftDeleted) => {
                    let version = number.map_or_else(String::new, |it| format!("version {it} of "));
                    let message = format!(
                        "{version}subject {subject} is deleted already; pass --permanent to remove it"
                    );
                    Err(refused(registry::Failure { message, ..it }))
                }
                Err(it) => Err(refused(it)),
            }
        };
        let versions = reviewed(dry_run, yes, delete).await?;
        let view = json!({ "subject": subject, "versions": versions, "permanent": permanent, "dry_run": dry_run });
        output.print(&view, || {
            format!(
                "{} version{} {} of subject {}{}",
                if dry_run { "would delete" } else { "deleted" },
                if versions.len() == 1 { "" } else { "s" },
                Vec::from_iter(versions.iter().map(Value::to_string)).join(", "),
                escape(&subject),
                if permanent { " permanently" } else { "; records stay readable" },
            )
        })
    }
}

#[derive(Clone, Copy)]
pub(super) enum Setting {
    Level,
    Mode,
}

impl Setting {
    /// Returns this setting's names in the REST API: in the URL path, in a request body and in a
    /// response body.
    fn names(self) -> [&'static str; 3] {
        match self {
            Self::Level => ["config", "compatibility", LEVEL],
            Self::Mode => ["mode"; 3],
        }
    }

    /// Returns the setting's effective value for `subject` or the registry, and whether the subject
    /// inherits it.
    async fn read(self, remote: &Remote, subject: Option<&str>) -> Result<(String, bool), Error> {
        let [root, _, field] = self.names();
        let (value, is_inherited) = match remote.setting(root, subject).await? {
            Some(own) => (own, false),
            None => (remote.ask(Call::get(path(root, None))).await?, true),
        };
        Ok((value[field].as_str().unwrap_or_default().to_owned(), is_inherited))
    }
}

#[derive(Debug, Args)]
pub(super) struct Scope {
    /// Subject name [default: the whole registry]
    #[arg(value_parser = parse_subject)]
    subject: Option<String>,
    /// Go back to the registry's value, or without a subject to the default
    #[arg(long, group = "change")]
    reset: bool,
    /// Show what would happen, and change nothing
    #[arg(long, requires = "change")]
    dry_run: bool,
}

impl Scope {
    pub(super) async fn run(
        self,
        remote: &Remote,
        output: Output,
        which: Setting,
        new: Option<String>,
    ) -> Result<(), Failure> {
        let ([root, name, _], subject) = (which.names(), self.subject.as_deref());
        let (old, is_inherited) = which.read(remote, subject).await?;
        if new.is_none() && !self.reset {
            let view = json!({ "subject": subject, name: old, "inherited": is_inherited });
            return output.print(&view, || old + if is_inherited { " (inherited)" } else { "" });
        }
        let new = new.map(|it| it.to_uppercase());
        if let Some(subject) = subject.filter(|_| new.is_some()) {
            refuse_alias(remote, subject).await?;
        }
        if new.is_some() || !is_inherited {
            let mut call = setting(root, subject, new.as_ref().map(|it| json!({ name: it })));
            if let (Setting::Level, None) = (which, &new) {
                call =
                    level_reset(subject, &remote.setting(root, subject).await?.unwrap_or_default());
            }
            // Import mode deletes nothing here, so existing subjects are no obstacle.
            call.target += if new.as_deref() == Some("IMPORT") { "?force=true" } else { "" };
            change::<Value>(remote, subject, call, self.dry_run).await?.map_err(refused)?;
        }
        let view =
            json!({ "subject": subject, name: new, "previous": old, "dry_run": self.dry_run });
        output.print(&view, || {
            format!(
                "{} the {name} of {}: {old} -> {}",
                if self.dry_run { "would set" } else { "set" },
                subject.map_or("the registry".to_owned(), |it| format!("subject {}", escape(it))),
                new.as_deref().unwrap_or(if subject.is_some() { "inherited" } else { "default" }),
            )
        })
    }
}
