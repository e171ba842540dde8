//! Lowers the CPU priority of a background thread, so that it does not delay produce and fetch. Both functions
//! affect the calling thread until it ends.
//!
//! They do nothing outside Linux, where the priority would apply to the whole process. A failure to change the
//! priority is ignored.

/// Raises the calling thread's nice value by 10. The thread then gets about a tenth of a normal thread's CPU
/// time, but may finish its time slice while a normal thread waits.
pub(super) fn lower() {
    if cfg!(target_os = "linux") {
        let _ = rustix::process::nice(10);
    }
}

/// Moves the calling thread to `SCHED_IDLE`, so that any other thread that wakes preempts it at once. On a busy
/// machine, the thread hardly runs.
#[cfg(all(target_os = "linux", target_env = "gnu", not(feature = "portable")))]
#[expect(unsafe_code, reason = "rustix has no sched_setscheduler")]
pub fn use_only_idle_time() {
    use std::ffi::c_int;

    const SCHED_IDLE: c_int = 5;
    // SAFETY: This is glibc's signature, whose `sched_param` is one int. It only reads that, during the call.
    unsafe extern "C" {
        safe fn sched_setscheduler(thread: c_int, policy: c_int, priority: &c_int) -> c_int;
    }
    sched_setscheduler(0, SCHED_IDLE, &0);
}

#[cfg(not(all(target_os = "linux", target_env = "gnu", not(feature = "portable"))))]
pub fn use_only_idle_time() {}

#[cfg(test)]
#[cfg(all(target_os = "linux", target_env = "gnu", not(feature = "portable")))]
mod tests {
    use super::*;

    fn policy() -> String {
        let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
        // Field 41. The third follows the name.
        stat.rsplit_once(") ").unwrap().1.split(' ').nth(38).unwrap().to_owned()
    }

    #[test]
    fn only_the_calling_thread_becomes_idle() {
        let before = policy();
        let worker = std::thread::spawn(|| {
            use_only_idle_time();
            policy()
        });
        assert_eq!((worker.join().unwrap(), policy()), ("5".to_owned(), before));
    }
}
