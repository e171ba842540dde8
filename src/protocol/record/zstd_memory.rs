//! Bounds the memory used for zstd decompression. Even a tiny frame can request a 128 MiB window.

use std::cell::Cell;

use parking_lot::Mutex;
use zstd::zstd_safe::{DCtx, find_frame_compressed_size, get_frame_content_size};

/// The largest window that zstd compression levels up to 19 use.
const ORDINARY_WINDOW_MAX: u64 = 8 << 20;
/// The largest decompression context that a thread keeps for reuse. It is enough for every client's
/// default compression level.
const KEPT_SIZE_MAX: usize = 5 << 20;

/// A lock held while a frame with a window above `ORDINARY_WINDOW_MAX` is decompressed, so that
/// peak memory does not grow with the number of threads.
static LARGE_WINDOW: Mutex<()> = Mutex::new(());

thread_local! {
    /// This thread's cached decompression context. Creating a context costs as much as
    /// decompressing a small batch.
    static KEPT: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
}

/// Calls `run` with a zstd context for decompressing `frames`. Not reentrant.
pub(super) fn with_context<T>(frames: &[u8], run: impl FnOnce(&mut DCtx<'static>) -> T) -> T {
    let _exclusive = has_large_window(frames).then(|| LARGE_WINDOW.lock());
    let mut context = KEPT.take().unwrap_or_else(DCtx::create);
    let result = run(&mut context);
    KEPT.set((context.sizeof() <= KEPT_SIZE_MAX).then_some(context));
    result
}

fn has_large_window(mut frames: &[u8]) -> bool {
    const SINGLE_SEGMENT: u8 = 0x20;
    // RFC 8878, 3.1.1.1: magic number, frame header descriptor, window descriptor.
    while let [_, _, _, _, flags, window, ..] = *frames {
        let base = 1_u64 << (10 + (window >> 3));
        let window = base + base / 8 * u64::from(window & 7);
        let content = get_frame_content_size(frames).ok().flatten().unwrap_or(u64::MAX);
        let needed = if flags & SINGLE_SEGMENT == 0 { content.min(window) } else { content };
        if needed > ORDINARY_WINDOW_MAX {
            return true;
        }
        let size = find_frame_compressed_size(frames).unwrap_or(frames.len());
        frames = frames.get(size..).unwrap_or_default();
    }
    false
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;
    use crate::record::Compression;
    use crate::record::decode::decompress;

    const SIZE: usize = 300_000;

    fn frame(window_log: u32) -> Vec<u8> {
        let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
        encoder.window_log(window_log).unwrap();
        encoder.write_all(&vec![7; SIZE]).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn a_large_window_is_freed_after_its_batch_and_an_ordinary_one_is_kept() {
        for (window_log, is_kept) in [(21, true), (27, false)] {
            let frame = frame(window_log);
            let body = decompress(Compression::Zstd as u8, &frame, SIZE).unwrap();
            assert!(*body == vec![7; SIZE]);
            assert_eq!(KEPT.take().is_some(), is_kept, "window log {window_log}");
        }
    }

    #[test]
    fn a_large_window_is_found_in_any_frame() {
        assert!(!has_large_window(&[frame(21), frame(23)].concat()));
        assert!(has_large_window(&[frame(21), frame(24)].concat()));
    }
}
