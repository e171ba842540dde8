//! Controls when written bytes reach the disk. None of this makes them durable, and all of it is optional.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

use super::super::{Error, Result};

/// Turns direct I/O, which bypasses the page cache, on or off for `file`. Returns false if the file system does not
/// support it.
#[cfg(all(target_os = "linux", not(feature = "portable"), not(feature = "simulation")))]
pub(in super::super) fn set_direct(file: &File, is_direct: bool) -> bool {
    use rustix::fs::{OFlags, fcntl_setfl};
    fcntl_setfl(file, if is_direct { OFlags::DIRECT } else { OFlags::empty() }).is_ok()
}

#[cfg(not(all(target_os = "linux", not(feature = "portable"), not(feature = "simulation"))))]
pub(in super::super) fn set_direct(_file: &File, _is_direct: bool) -> bool {
    false
}

/// Sets `O_NOATIME` on `file`, so that reads do not dirty its inode. Even with `relatime`, the first read after each
/// append would.
pub(in super::super) fn skip_access_times(file: File) -> File {
    // Only the file's owner may ask for this.
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    let _ = rustix::fs::fcntl_setfl(&file, rustix::fs::OFlags::NOATIME);
    file
}

/// Starts writing the dirty pages in `range`, or in the whole file if `range` is empty. Errors are left for the next
/// sync to report.
pub(in super::super) fn start_write_back(file: &File, range: Range<u64>) {
    let _ = sync_range(file, range, false);
}

/// Writes the dirty pages in `range` and waits for them. An error must be treated as a failed sync, because no later
/// sync reports it again.
pub(in super::super) fn write_back(file: &File, path: &Path, range: Range<u64>) -> Result<()> {
    use io::ErrorKind::{Interrupted, InvalidInput, PermissionDenied, Unsupported};
    match sync_range(file, range, true) {
        // A sandbox may lack the call, or forbid it.
        Err(error)
            if matches!(
                error.kind(),
                Unsupported | PermissionDenied | InvalidInput | Interrupted
            ) =>
        {
            Ok(())
        }
        written => written.map_err(Error::io("sync", path)),
    }
}

/// Calls `sync_file_range` on `range`, or on the whole file if `range` is empty.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[expect(unsafe_code, reason = "rustix has no sync_file_range")]
fn sync_range(file: &File, range: Range<u64>, waits: bool) -> io::Result<()> {
    use std::ffi::{c_int, c_uint};
    use std::os::fd::AsRawFd;

    const WRITE: c_uint = 2;
    const WAIT_AFTER: c_uint = 4;
    // SAFETY: This is its signature in glibc and musl. It takes no pointer and changes no descriptor.
    unsafe extern "C" {
        safe fn sync_file_range(fd: c_int, offset: i64, size: i64, flags: c_uint) -> c_int;
    }
    let (offset, size) = (range.start.cast_signed(), (range.end - range.start).cast_signed());
    let flags = if waits { WRITE | WAIT_AFTER } else { WRITE };
    match sync_file_range(file.as_raw_fd(), offset, size, flags) {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
fn sync_range(_file: &File, _range: Range<u64>, _waits: bool) -> io::Result<()> {
    Ok(())
}
