//! The Linux calls that the standard library lacks.

#![expect(unsafe_code, reason = "the system calls under test")]

use std::ffi::{c_int, c_long, c_uint, c_void};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

pub(crate) const PAGE: usize = 4096;
pub(crate) const O_DSYNC: c_int = 0o10_000;
pub(crate) const O_DIRECT: c_int = if cfg!(target_arch = "aarch64") { 0o200_000 } else { 0o40_000 };

// SAFETY: These are their signatures in glibc and musl. They take no pointer and change no descriptor.
unsafe extern "C" {
    pub(crate) safe fn sync_file_range(fd: c_int, offset: i64, size: i64, flags: c_uint) -> c_int;
    pub(crate) safe fn syncfs(fd: c_int) -> c_int;
    pub(crate) safe fn fallocate(fd: c_int, mode: c_int, offset: i64, size: i64) -> c_int;
}

unsafe extern "C" {
    fn epoll_create1(flags: c_int) -> c_int;
    fn epoll_ctl(epoll: c_int, operation: c_int, fd: c_int, event: &Event) -> c_int;
    fn epoll_pwait2(
        epoll: c_int,
        events: *mut Event,
        count: c_int,
        timeout: Option<&[c_long; 2]>,
        signals: Option<&c_void>,
    ) -> c_int;
}

pub(crate) fn check(result: c_int) -> io::Result<()> {
    if result >= 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Runs `work` with a temporary directory `root`, then removes the directory and syncs the file
/// system so that the disk is idle.
pub(crate) fn in_directory<T>(root: &Path, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    fs::create_dir(root)?;
    let result = work();
    fs::remove_dir_all(root)?;
    check(syncfs(File::open(std::env::temp_dir())?.as_raw_fd()))?;
    result
}

/// The CPU time of the calling thread.
pub(crate) fn thread_cpu() -> io::Result<Duration> {
    let stat = fs::read_to_string("/proc/thread-self/schedstat")?;
    stat.split(' ')
        .next()
        .unwrap_or_default()
        .parse()
        .map(Duration::from_nanos)
        .map_err(io::Error::other)
}

#[derive(Clone, Copy, Default)]
#[repr(C)]
#[cfg_attr(target_arch = "x86_64", repr(packed))]
struct Event {
    kinds: u32,
    index: usize,
}

pub(crate) struct Epoll(OwnedFd);

impl Epoll {
    pub(crate) fn new(sockets: impl Iterator<Item = c_int>) -> io::Result<Self> {
        const ADD: c_int = 1;
        const READABLE: u32 = 1;
        // SAFETY: The new descriptor has no other owner, and the kernel copies each event.
        unsafe {
            let fd = epoll_create1(0);
            check(fd)?;
            let epoll = Self(OwnedFd::from_raw_fd(fd));
            for (index, socket) in sockets.enumerate() {
                check(epoll_ctl(fd, ADD, socket, &Event { kinds: READABLE, index }))?;
            }
            Ok(epoll)
        }
    }

    /// Waits until sockets are readable or the timeout expires, and returns the indexes of the
    /// readable sockets.
    pub(crate) fn wait(
        &self,
        timeout: Option<Duration>,
    ) -> io::Result<impl Iterator<Item = usize> + use<>> {
        let mut events = [Event::default(); 256];
        let timeout = timeout.map(|it| [it.as_secs().cast_signed(), it.subsec_nanos().into()]);
        // SAFETY: `events` has room for the given count.
        let count = unsafe {
            epoll_pwait2(self.0.as_raw_fd(), events.as_mut_ptr(), 256, timeout.as_ref(), None)
        };
        check(count)?;
        Ok(events.into_iter().take(count.unsigned_abs() as usize).map(|it| it.index))
    }
}
