//! `kontiki schema list` and `get`: print subjects, versions and schemas.

use std::collections::BTreeMap;

use kontiki_schemas::registry::Call;
use kontiki_server::schema::Selector;
use serde_json::{Value, json};

use super::remote::Remote;
use super::version::{Version, path};
use crate::cli::error::Failure;
use crate::cli::output::{Output, columns};

fn summary(it: &Version) -> Value {
    // An id alone has no subject.
    let placed = Some(it).filter(|it| it.version > 0);
    json!({
        "subject": placed.map(|it| &it.subject),
        "version": placed.map(|it| it.version),
        "deleted": placed.map(|it| it.deleted),
        "id": it.id,
        "guid": it.guid,
        "type": it.type_name(),
    })
}

pub(super) async fn list(
    remote: &Remote,
    output: Output,
    subject: Option<&str>,
    deleted: bool,
) -> Result<(), Failure> {
    let mut versions =
        Vec::from_iter(remote.versions(subject.unwrap_or_default(), deleted).await?.into_values());
    if let Some(name) = subject {
        // Fails for a subject that is unknown or hidden.
        let numbers = format!("{}/versions?deleted={deleted}", path("subjects", subject));
        remote.ask::<Value>(Call::get(numbers)).await?;
        let target = versions.iter().find(|it| it.aliases.iter().any(|it| it == name));
        let shown = target.map_or(name, |it| &it.subject).to_owned();
        versions.retain(|it| it.subject == shown);
    } else {
        versions.sort_by_key(|it| !it.deleted);
        let mut latest = BTreeMap::new();
        latest.extend(versions.into_iter().map(|it| (it.subject.clone(), it)));
        versions = latest.into_values().collect();
    }
    let rows = Vec::from_iter(versions.iter().map(summary));
    output.print(&rows, || match deleted {
        true => columns(&rows, ["subject", "version", "id", "type", "deleted"].map(|it| (it, it))),
        false => columns(&rows, ["subject", "version", "id", "type"].map(|it| (it, it))),
    })
}

pub(super) async fn get(
    remote: &Remote,
    output: Output,
    selector: Selector,
    deleted: bool,
) -> Result<(), Failure> {
    let found: Version = match selector {
        Selector::Id(id) => Version {
            id: id.cast_signed(),
            // Several subjects can have the id.
            version: 0,
            ..remote.ask(Call::get(format!("/schemas/ids/{id}"))).await?
        },
        Selector::Subject { name, version } => {
            let version = version.map_or("latest".to_owned(), |it| it.to_string());
            let subject = path("subjects", Some(&name));
            remote.ask(Call::get(format!("{subject}/versions/{version}?deleted={deleted}"))).await?
        }
    };
    let mut view = summary(&found);
    view["schema"] = json!(found.schema);
    view["references"] = json!(found.references.unwrap_or_default());
    view["metadata"] = json!(found.metadata);
    output.print_file(&view, &found.schema)
}
