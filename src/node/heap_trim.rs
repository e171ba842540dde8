//! Returns freed heap memory to the operating system after metadata changes in a large cluster, and after
//! uploads to tiered storage.
//!
//! A failover of 100,000 partitions uses tens of megabytes for a few seconds, on several threads. glibc keeps freed pages in
//! the arena of each thread, where no other thread can reuse them.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::metadata::MetadataImage;
use crate::metadata::tier::Tier;

/// The partition count from which the heap is trimmed after metadata changes. Smaller clusters free too little memory.
const PARTITIONS_MIN: usize = 10_000;
/// A burst of metadata changes has ended after this long without a change.
const QUIET: Duration = Duration::from_secs(1);
/// The number of metadata changes after which the heap is trimmed even if the burst continues.
const BURST_MAX: usize = 200;

/// Trims the heap after each burst of metadata changes. Runs until the quorum stops.
pub(super) async fn run(mut images: watch::Receiver<Arc<MetadataImage>>) {
    while is_due(&mut images, QUIET).await {
        // It fails only when the runtime shuts down.
        let _ = tokio::task::spawn_blocking(trim).await;
    }
}

/// Waits for the end of a burst of metadata changes in a large or tiered cluster. Returns false once the quorum has stopped.
async fn is_due(images: &mut watch::Receiver<Arc<MetadataImage>>, quiet: Duration) -> bool {
    while images.changed().await.is_ok() {
        let image = images.borrow().clone();
        let quiet = match image.user_partition_count() >= PARTITIONS_MIN {
            true => quiet,
            false if image.rows::<Tier>().is_empty() => continue,
            // Each upload is a change, and the next one reuses its memory.
            false => quiet.saturating_mul(10),
        };
        drop(image);
        for _ in 0..BURST_MAX {
            if !matches!(timeout(quiet, images.changed()).await, Ok(Ok(()))) {
                break;
            }
        }
        return true;
    }
    false
}

#[cfg(all(target_os = "linux", not(feature = "portable"), target_env = "gnu"))]
#[expect(unsafe_code, reason = "no dependency wraps malloc_trim")]
fn trim() {
    // SAFETY: This is glibc's signature. The function is thread-safe, accepts any argument and touches only free memory.
    unsafe extern "C" {
        safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    }
    malloc_trim(0);
}

/// Does nothing: only glibc has `malloc_trim`.
#[cfg(not(all(target_os = "linux", not(feature = "portable"), target_env = "gnu")))]
fn trim() {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::image_with_topic;

    #[tokio::test]
    async fn a_burst_is_followed_by_one_trim_and_only_in_a_large_cluster() {
        for (partitions, expected) in [(PARTITIONS_MIN - 1, false), (PARTITIONS_MIN, true)] {
            let (sender, mut images) = watch::channel(Arc::default());
            sender.send_replace(Arc::new(image_with_topic("t", partitions)));
            drop(sender);
            assert_eq!(is_due(&mut images, Duration::MAX).await, expected);
            assert!(!is_due(&mut images, Duration::MAX).await);
        }
    }
}
