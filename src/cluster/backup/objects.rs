//! Reads tiered storage objects directly from the bucket, without a cluster. Every call blocks.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::medium::Location;
use super::{Error, Result};
use crate::broker::tier::{self, bucket::Bucket};
use crate::metadata::tier::Part;
use crate::net::BoxFuture;
use crate::net::bucket::{self, Interrupt, Runner};

/// The most concurrent requests that list the bucket, or that read the objects which index a partition's data objects.
pub(super) const REQUESTS_MAX: usize = 32;

pub(super) struct Objects {
    runner: Runner,
    bucket: Arc<Bucket>,
    url: String,
}

impl std::fmt::Debug for Objects {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.url)
    }
}

impl Objects {
    pub(super) fn open(location: &Location) -> Result<Self> {
        let (location, interrupt) = match location.clone() {
            Location::Directory(path) | Location::Marked(path, _) => {
                (bucket::Location::Directory(path), Interrupt::default())
            }
            Location::Bucket(settings, interrupt) => {
                (bucket::Location::Bucket(settings), interrupt)
            }
        };
        Ok(Self {
            runner: Runner::new(interrupt).map_err(Error::Refused)?,
            bucket: Arc::new(Bucket::open(&location).map_err(Error::Refused)?),
            url: location.to_string(),
        })
    }

    pub(super) fn run<T: Send + 'static>(
        &self,
        requests: impl FnOnce(Arc<Bucket>) -> BoxFuture<'static, tier::Result<T>>,
    ) -> Result<T> {
        let requests = requests(self.bucket.clone());
        let done = self.runner.start(Box::pin(async { Ok(requests.await) })).wait();
        done.map_err(|error| Error::Refused(error.to_string()))?.map_err(|error| self.error(error))
    }

    fn error(&self, error: tier::Error) -> Error {
        let url = &self.url;
        match error {
            tier::Error::Missing(name) => Error::Damaged(format!("{url}/{name}: it is missing")),
            tier::Error::Corrupt { name, reason } => {
                Error::Damaged(format!("{url}/{name}: {reason}"))
            }
            other => Error::Refused(other.to_string()),
        }
    }

    /// For each partition number and root object (the top-level list of its tiered objects), returns the data objects
    /// in order, or an error unless all exist with the expected sizes. The contents of the data objects are not read.
    pub(super) fn find(&self, roots: Vec<(i32, Part)>) -> Result<Vec<Result<Vec<Part>>>> {
        let found: Vec<_> = self.run(|bucket| {
            let find = move |(number, root): (i32, Part)| {
                let bucket = bucket.clone();
                async move { bucket.find_objects(&root, number).await }
            };
            Box::pin(async {
                Ok(stream::iter(roots).map(find).buffered(REQUESTS_MAX).collect().await)
            })
        })?;
        Ok(found.into_iter().map(|it| it.map_err(|error| self.error(error))).collect())
    }

    /// Reads and verifies a data object of partition `number`, and returns its record batches.
    pub(super) fn read(&self, part: Part, number: i32) -> Result<Bytes> {
        self.run(|bucket| {
            Box::pin(async move { Ok(bucket.read_object(&part, number).await?.batches()) })
        })
    }
}

/// The bytes of the object at `location`.
pub fn read_object(location: &Location) -> Result<Bytes> {
    let Some((folder, name)) = location.parent() else {
        return Err(Error::Refused("the URL names no object".to_owned()));
    };
    match Objects::open(&folder)?
        .run(|bucket| Box::pin(async move { bucket.get(&name, None).await }))
    {
        Err(Error::Damaged(problem)) => Err(Error::Refused(problem)),
        read => read,
    }
}
