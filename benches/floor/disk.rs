//! Measures the disk performance of minimal programs that write as a broker does, with no network and no protocol.
//!
//! Large appends: three writers, and then a single one, append to their files in rounds and make every round durable.
//! Small appends: the latency and CPU time of one journal write.

use std::ffi::{c_int, c_uint};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::{Duration, Instant};

use crate::system::{
    O_DIRECT, O_DSYNC, PAGE, check, fallocate, in_directory, sync_file_range, syncfs,
};

const LENGTH: Duration = Duration::from_secs(2);
const SYNC_THREADS: usize = 12;
const WRITE: c_uint = 2;
const WRITE_AND_WAIT: c_uint = 7;
const KEEP_SIZE: c_int = 1;

#[derive(Clone, Copy, PartialEq)]
enum Way {
    /// Groups of 32 files: start their write-back, then sync them in parallel.
    Groups,
    /// Start the write-back of all files, then sync them all in parallel.
    Parallel,
    /// Start the write-back of all files, wait for it, then sync one file after the other.
    Serial,
    /// Like `Parallel`, but each append starts its own write-back.
    AtAppend,
    /// Like `Parallel`, but with two rounds of appends in flight.
    Overlapped,
    Preallocated,
    Direct,
    /// Sync all files with one `syncfs` call.
    FileSystem,
    /// Write the data back and flush once. Not durable, because file sizes are not synced; an upper bound for the other
    /// methods.
    DataOnly,
}

const WAYS: [(&str, Way); 9] = [
    ("groups of 32", Way::Groups),
    ("all in parallel", Way::Parallel),
    ("one by one", Way::Serial),
    ("write-back at append", Way::AtAppend),
    ("two rounds in flight", Way::Overlapped),
    ("fallocate", Way::Preallocated),
    ("direct I/O", Way::Direct),
    ("syncfs", Way::FileSystem),
    ("data only, not durable", Way::DataOnly),
];

/// The number of files, and the bytes appended to each per round. The first shape measures the disk's maximum throughput.
const SHAPES: [(usize, usize); 4] = [(1, 4 << 20), (1, 128_000), (12, 1_000_000), (100, 64_000)];

/// Runs and prints the benchmarks whose name contains `wanted`, and returns their number.
pub(crate) fn run(root: &Path, wanted: &str) -> io::Result<usize> {
    let mut rows = 0;
    for writers in [3, 1] {
        for (index, (files, size)) in SHAPES.into_iter().enumerate() {
            for (way_name, way) in WAYS.into_iter().take(if index == 0 { 1 } else { WAYS.len() }) {
                let name = format!("{writers} writers, {files} x {size} bytes, {way_name}");
                if name.contains(wanted) {
                    let (bytes, cpu) = measured(root, || large(root, writers, files, size, way))?;
                    let rate = bytes / 1e6 / LENGTH.as_secs_f64() / writers as f64;
                    println!("{name:58}{rate:6.0} MB/s each{:6.2} CPU-s/GB", cpu / bytes * 1e9);
                    rows += 1;
                }
            }
        }
    }
    let flags = [("page cache", 0), ("direct", O_DIRECT), ("direct, O_DSYNC", O_DIRECT | O_DSYNC)];
    for (name, flags) in flags.map(|(name, flags)| (format!("journal write, {name}"), flags)) {
        if name.contains(wanted) {
            let (count, cpu) = measured(root, || small(root, flags))?;
            let micros = LENGTH.as_secs_f64() * 1e6 / count;
            println!("{name:58}{micros:6.0} us each  {:6.1} us of CPU", cpu * 1e6 / count);
            rows += 1;
        }
    }
    Ok(rows)
}

/// Runs `work` in an empty directory. Returns its result and this process's CPU seconds.
fn measured(root: &Path, work: impl FnOnce() -> io::Result<f64>) -> io::Result<(f64, f64)> {
    in_directory(root, || {
        let before = cpu_seconds()?;
        Ok((work()?, cpu_seconds()? - before))
    })
}

fn cpu_seconds() -> io::Result<f64> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    Ok(fields.skip(11).take(2).filter_map(|it| it.parse::<f64>().ok()).sum::<f64>() / 100.0)
}

/// Returns a page-aligned slice of `size` bytes from `buffer`, as direct I/O requires.
fn aligned(buffer: &[u8], size: usize) -> &[u8] {
    &buffer[buffer.as_ptr().align_offset(PAGE)..][..size]
}

/// Runs the large-append benchmark, and returns the total bytes that the writers made durable.
fn large(root: &Path, writers: usize, files: usize, size: usize, way: Way) -> io::Result<f64> {
    let size = if way == Way::Direct { size.next_multiple_of(PAGE) } else { size };
    let buffer = vec![7; size + PAGE];
    let open = |number: usize| {
        let flags = if way == Way::Direct { O_DIRECT } else { 0 };
        let dir = root.join(number.to_string());
        fs::create_dir(&dir)?;
        let mut options = OpenOptions::new();
        let file =
            options.write(true).create_new(true).custom_flags(flags).open(dir.join("log"))?;
        if way == Way::Preallocated {
            let share = (2_usize << 30) / (writers * files);
            check(fallocate(file.as_raw_fd(), KEEP_SIZE, 0, (share as u64).cast_signed()))?;
        }
        file.sync_all().map(|()| file)
    };
    let all = (0..writers * files).map(open).collect::<io::Result<Vec<_>>>()?;
    let batch = aligned(&buffer, size);
    let rounds =
        in_parallel(writers, |writer| rounds(&all[writer * files..][..files], batch, way))?;
    Ok((rounds * files * size) as f64)
}

/// Runs `work` on `threads` threads, and returns the sum of the results.
fn in_parallel(
    threads: usize,
    work: impl Fn(usize) -> io::Result<usize> + Sync,
) -> io::Result<usize> {
    let work = &work;
    thread::scope(|scope| {
        let others: Vec<_> = (1..threads).map(|index| scope.spawn(move || work(index))).collect();
        let own = work(0);
        others.into_iter().map(|it| it.join().expect("no panic")).chain([own]).sum()
    })
}

/// Appends `batch` to the files in rounds until the benchmark ends, writing each round while the previous one is
/// synced. Returns the number of rounds that became durable in time.
fn rounds(files: &[File], batch: &[u8], way: Way) -> io::Result<usize> {
    let end = Instant::now() + LENGTH;
    let syncers = if way == Way::Overlapped { 2 } else { 1 };
    thread::scope(|scope| {
        let start = |_| {
            let (written, next) = sync_channel::<()>(0);
            let sync = move |()| sync(files, way).map(|()| usize::from(Instant::now() < end));
            (written, scope.spawn(move || next.into_iter().map(sync).sum::<io::Result<usize>>()))
        };
        let (queues, threads): (Vec<_>, Vec<_>) = (0..syncers).map(start).unzip();
        for round in (0..).take_while(|_| Instant::now() < end) {
            for file in files {
                file.write_all_at(batch, (round * batch.len()) as u64)?;
                if way == Way::AtAppend {
                    check(sync_file_range(file.as_raw_fd(), 0, 0, WRITE))?;
                }
            }
            if queues[round % syncers].send(()).is_err() {
                break;
            }
        }
        drop(queues);
        threads.into_iter().map(|it| it.join().expect("no panic")).sum()
    })
}

fn sync(files: &[File], way: Way) -> io::Result<()> {
    let write_back = |files: &[File], flags| {
        files.iter().try_for_each(|file| check(sync_file_range(file.as_raw_fd(), 0, 0, flags)))
    };
    match way {
        Way::FileSystem => check(syncfs(files[0].as_raw_fd())),
        Way::Serial | Way::DataOnly => {
            write_back(files, WRITE)?;
            write_back(files, WRITE_AND_WAIT)?;
            let count = if way == Way::DataOnly { 1 } else { files.len() };
            files[..count].iter().try_for_each(File::sync_data)
        }
        _ => {
            files.chunks(if way == Way::Groups { 32 } else { files.len() }).try_for_each(|group| {
                write_back(&group[1..], WRITE)?;
                let next = AtomicUsize::new(0);
                let work = |_| {
                    while let Some(file) = group.get(next.fetch_add(1, Ordering::Relaxed)) {
                        file.sync_data()?;
                    }
                    Ok(0)
                };
                in_parallel((group.len() / 2).min(SYNC_THREADS), work).map(drop)
            })
        }
    }
}

/// Overwrites single pages durably for the length of the run, and returns the number of writes.
fn small(root: &Path, flags: c_int) -> io::Result<f64> {
    const PAGES: usize = 1024;
    let (path, buffer) = (root.join("journal"), vec![7; 2 * PAGE]);
    fs::write(&path, vec![0; PAGES * PAGE])?;
    let file = OpenOptions::new().write(true).custom_flags(flags).open(&path)?;
    file.sync_all()?;
    let (end, mut count) = (Instant::now() + LENGTH, 0);
    while Instant::now() < end {
        file.write_all_at(aligned(&buffer, PAGE), (count % PAGES * PAGE) as u64)?;
        if flags & O_DSYNC == 0 {
            file.sync_data()?;
        }
        count += 1;
    }
    Ok(count as f64)
}
