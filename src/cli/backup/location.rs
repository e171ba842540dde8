//! Parses the location argument of `kontiki backup` and `kontiki restore`: a directory, or a bucket with
//! its credentials.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::{PathBufValueParser, TypedValueParser};

use crate::backup::Location;
use crate::cli::error::Failure;
use crate::cli::output::escape;
use crate::config::read_properties;
use crate::net::bucket::{BucketSettings, BucketUrl, CREDENTIALS, Interrupt};

#[derive(Debug, Clone)]
pub(in crate::cli) enum Place {
    Directory(PathBuf),
    /// A bucket URL. An invalid URL is reported after argument parsing, because clap would print it with
    /// any embedded access key.
    Bucket(Result<BucketUrl, &'static str>),
}

#[derive(Debug, Args)]
pub(in crate::cli) struct LocationArgs {
    /// The backup's directory, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(value_name = "DIR|URL", value_parser = PathBufValueParser::new().try_map(place))]
    place: Place,
    #[command(flatten)]
    bucket: BucketArgs,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct BucketArgs {
    /// Properties file with the bucket's endpoint, region and keys
    #[arg(long, value_name = "FILE")]
    bucket_config: Option<PathBuf>,
    /// Take the bucket's credentials from the provider's environment variables, or from the cloud instance
    #[arg(long, value_name = "SOURCE", value_parser = ["environment", "instance"])]
    bucket_credentials: Option<String>,
}

impl LocationArgs {
    pub(in crate::cli) fn read(self) -> Result<Location, Failure> {
        self.bucket.read(self.place)
    }
}

impl BucketArgs {
    pub(in crate::cli) fn is_given(&self) -> bool {
        self.bucket_config.is_some() || self.bucket_credentials.is_some()
    }

    pub(in crate::cli) fn read(&self, place: Place) -> Result<Location, Failure> {
        let has_options = self.is_given();
        let url = match place {
            Place::Bucket(Err(problem)) => {
                return Err(Failure::usage(format!("invalid bucket URL: {problem}")));
            }
            Place::Bucket(Ok(url)) if has_options => url,
            Place::Bucket(_) => {
                return Err(Failure::usage(
                    "a bucket needs credentials: pass --bucket-credentials environment or instance, or --bucket-config FILE with its keys",
                ));
            }
            Place::Directory(_) if has_options => {
                return Err(Failure::usage(
                    "--bucket-config and --bucket-credentials need an s3://, gs:// or az:// URL",
                ));
            }
            Place::Directory(dir) => return Ok(Location::Directory(dir)),
        };
        let invalid = |problem: String| Failure::usage(escape(&problem));
        let mut properties = match &self.bucket_config {
            Some(path) => read_properties(path).map_err(invalid)?,
            None => BTreeMap::new(),
        };
        properties.extend(self.bucket_credentials.clone().map(|it| (CREDENTIALS.to_owned(), it)));
        let settings = BucketSettings::read(url, &properties).map_err(invalid)?;
        Ok(Location::Bucket(Box::new(settings), Interrupt::default()))
    }
}

/// Parses a backup location. Rejects unsupported URLs, `host:path` and an unexpanded `~/x`, which would
/// otherwise be taken for relative directories.
pub(in crate::cli) fn place(path: PathBuf) -> Result<Place, String> {
    let text = path.to_string_lossy();
    if let Some(url) = path.to_str().and_then(BucketUrl::parse) {
        return Ok(Place::Bucket(url));
    }
    if text.starts_with("file://") {
        return crate::net::bucket::file_path(&text)
            .map(Place::Directory)
            .ok_or_else(|| "expected file:///PATH".to_owned());
    }
    match why_not_local(&text, |first| Path::new(first).is_dir()) {
        Some(why) => Err(format!("{why}; for a directory with this name, begin it with ./")),
        None => Ok(Place::Directory(path)),
    }
}

/// Returns why `path` does not look like a local path, or `None` if it does. `exists` is called with the
/// first path component.
fn why_not_local(path: &str, exists: impl Fn(&str) -> bool) -> Option<&'static str> {
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    let is_url = first.ends_with(':') && rest.starts_with('/');
    if !is_url && exists(first) {
        return None;
    }
    if first.starts_with('~') {
        return Some("the shell did not expand ~, so write the full path");
    }
    let names_host = first.split_once(':').is_some_and(|(before, after)| !is_time(before, after));
    (is_url || names_host || first.starts_with(r"\\")).then_some(
        "backups are in a local or mounted directory, or at an s3://, gs:// or az:// URL",
    )
}

/// Returns true if a colon between `before` and `after` separates hours from minutes, as in `12:30`.
fn is_time(before: &str, after: &str) -> bool {
    before.ends_with(|it: char| it.is_ascii_digit())
        && after.bytes().take_while(u8::is_ascii_digit).count() == 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_that_means_another_place_is_refused_unless_it_exists() {
        for path in [
            "nas:backups/prod",
            "s3:bucket/x",
            "nas1:2026/x",
            "host:/x",
            "me@host:x",
            "~/bk",
            "~me",
            r"\\nas\share",
            r"C:\bk",
        ] {
            assert!(why_not_local(path, |_| false).is_some(), "{path}");
            assert_eq!(why_not_local(path, |_| true), None, "{path}");
            assert_eq!(why_not_local(&format!("./{path}"), |_| false), None, "{path}");
        }
        for path in ["backup-10:30", "2026-03-14T15:09:26+01:00/x", "/mnt/a:b", "a/b:c", "bk~"] {
            assert_eq!(why_not_local(path, |_| false), None, "{path}");
        }
        assert!(why_not_local("s3://bucket/x", |_| true).is_some());
    }
}
