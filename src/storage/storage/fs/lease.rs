//! Finds out whether a file is open anywhere else, with a Linux file lease.

use std::fs::File;

/// Takes a write lease on `file`. Returns true if the file is not open anywhere else; other attempts to open it then
/// wait until `file` is closed.
#[cfg(all(
    target_os = "linux",
    not(feature = "portable"),
    any(target_arch = "x86_64", target_arch = "aarch64"),
    not(feature = "simulation")
))]
#[expect(unsafe_code, reason = "rustix has no leases")]
pub(in super::super) fn take_lease(file: &File) -> bool {
    use std::ffi::c_int;
    use std::os::fd::AsRawFd;

    const F_SETSIG: c_int = 10;
    const F_SETLEASE: c_int = 1024;
    const F_WRLCK: c_int = 1;
    /// The signal that the lease holder gets when the file is opened elsewhere. SIGURG is ignored by default, whereas
    /// the usual SIGIO would end the process.
    const SIGURG: c_int = 23;
    unsafe extern "C" {
        fn fcntl(fd: c_int, command: c_int, ...) -> c_int;
    }
    let fd = file.as_raw_fd();
    // SAFETY: This is its signature in glibc and musl. Both commands take one integer, and `file` keeps `fd` open.
    unsafe { fcntl(fd, F_SETSIG, SIGURG) == 0 && fcntl(fd, F_SETLEASE, F_WRLCK) == 0 }
}

#[cfg(not(all(
    target_os = "linux",
    not(feature = "portable"),
    any(target_arch = "x86_64", target_arch = "aarch64"),
    not(feature = "simulation")
)))]
pub(in super::super) fn take_lease(_file: &File) -> bool {
    false
}
