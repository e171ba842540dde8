//! `kontiki log dump` for the objects of tiered storage, in a bucket or a directory.

use std::io::Write;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use serde_json::json;

use super::super::backup::{BucketArgs, place};
use super::super::error::Failure;
use super::dump::{Printer, batch_fields, damage};
use crate::backup::read_object;
use crate::record::batches;
use crate::storage::remote::{Index, List, object_name};
use crate::types::Offset;

pub(super) fn is_url(path: &Path) -> bool {
    let text = path.to_string_lossy();
    ["s3://", "gs://", "az://", "file://"].iter().any(|it| text.starts_with(it))
}

pub(super) fn is_object(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "data" || it == "page" || it == "root")
}

pub(super) fn check_options(bucket: &BucketArgs, paths: &[PathBuf]) -> Result<(), Failure> {
    if paths.iter().any(|it| is_url(it) && !is_object(it)) {
        return Err(Failure::usage(
            "a URL must name one object, which ends in .data, .page or .root",
        ));
    }
    if bucket.is_given() && !paths.iter().any(|it| is_url(it)) {
        return Err(Failure::usage(
            "--bucket-config and --bucket-credentials need an s3://, gs:// or az:// URL",
        ));
    }
    Ok(())
}

pub(super) fn read(path: &Path, bucket: &BucketArgs) -> Result<Bytes, Failure> {
    if is_url(path) {
        return Ok(read_object(&bucket.read(place(path.to_owned()).map_err(Failure::usage)?)?)?);
    }
    let read = std::fs::read(path).map(Bytes::from);
    read.map_err(|error| Failure::refused(format!("cannot read {}: {error}", path.display())))
}

impl<W: Write> Printer<W> {
    /// Prints the contents of a tiered storage object. Returns false if the object is damaged.
    pub(super) fn object(&mut self, path: &Path, bytes: &[u8]) -> Result<bool, Failure> {
        let printed = match path.extension().is_some_and(|it| it == "data") {
            true => Index::decode(bytes).map(|index| self.blocks(path, &index, bytes)),
            false => List::decode(bytes).map(|list| self.list(path, &list).map(|()| true)),
        };
        printed.unwrap_or_else(|reason| {
            Ok(self.line(path, damage(&reason.to_string()), "  ").map(|()| false)?)
        })
    }

    fn blocks(&mut self, path: &Path, index: &Index, bytes: &[u8]) -> Result<bool, Failure> {
        let mut is_whole = true;
        for (number, block) in index.blocks.iter().enumerate() {
            let (bytes, mut position) =
                (bytes.get(block.range()).unwrap_or_default(), block.range().start as u64);
            let problem = block.open(bytes).err().map(|it| it.to_string());
            is_whole &= problem.is_none();
            let aborted = block.aborted.within(0..Offset::MAX).into_iter();
            let aborted = aborted.map(|it| json!({ "producer_id": it.producer_id, "first_offset": it.first_offset, "last_offset": it.last_offset }));
            let aborted = Some(Vec::from_iter(aborted)).filter(|it| !it.is_empty());
            let fields = vec![
                ("block", json!(number)),
                ("end_offset", json!(block.end)),
                ("size", json!(block.size)),
                ("aborted", json!(aborted)),
                ("damage", json!(problem)),
            ];
            self.line(path, fields, "  ")?;
            for batch in batches(bytes).map_while(Result::ok) {
                self.line(path, batch_fields(position, &batch), "  ")?;
                is_whole &= !self.records || self.records(path, &batch)?;
                position += batch.bytes.len() as u64;
            }
        }
        Ok(is_whole)
    }

    fn list(&mut self, path: &Path, list: &List) -> Result<(), Failure> {
        self.line(
            path,
            vec![("topic", json!(list.topic)), ("start_offset", json!(list.start))],
            "  ",
        )?;
        // Only the folder tells the partition.
        let folder = path.ancestors().nth(2).and_then(Path::file_name);
        let partition = folder.and_then(|it| it.to_str()?.parse().ok());
        for part in &list.parts {
            let name = object_name(&part.id, partition.unwrap_or(0));
            let name =
                if partition.is_some() { &name } else { name.rsplit('/').next().unwrap_or(&name) };
            let fields = vec![
                ("object", json!(name)),
                ("base_offset", json!(part.base)),
                ("last_offset", json!(part.end - 1)),
                ("size", json!(part.size)),
                ("max_timestamp_ms", json!(part.max_timestamp_ms)),
            ];
            self.line(path, fields, "  ")?;
        }
        Ok(())
    }
}
