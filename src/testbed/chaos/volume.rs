//! A disk of its own for a node: ext4 on a loop device over a file, and what can go wrong with it.
//!
//! The file lies in memory where there is `/dev/shm`, so that a sync costs the path through ext4 and no real disk.
//! The tests of disks use this file as well, so it depends on nothing of this crate.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rustix::ioctl::{Opcode, Setter, ioctl};

const PREFIX: &str = "kontiki-disk-";
const FILLER: &str = "filler";
/// Of ext4: everything fails from now on, and what is not on the disk yet never gets there (`NOLOGFLUSH`).
const SHUTDOWN: Opcode = 0x8004_587d;
const NO_LOG_FLUSH: u32 = 2;
/// Of every file system: writes wait until the thaw.
const FREEZE: Opcode = 0xc004_5877;
const THAW: Opcode = 0xc004_5878;
const RELEASE_LOOKS: u32 = 100;
const RELEASE_PAUSE: Duration = Duration::from_millis(100);

/// Mounted, until it is dropped. Everything needs root and Linux; an error says what this machine cannot do.
#[derive(Debug)]
pub(crate) struct Volume {
    directory: PathBuf,
    options: &'static str,
    device: String,
    /// The file lies in a file system of its own, with so much room in MiB.
    room: Option<u64>,
}

impl Volume {
    /// With `room` (MiB), there is only so much below it, which can be taken away: then writing back fails at some time,
    /// and a sync tells.
    pub(crate) fn new(
        mebibytes: u64,
        options: &'static str,
        room: Option<u64>,
    ) -> io::Result<Self> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        if !rustix::process::geteuid().is_root() {
            return Err(io::Error::other("disk faults need root"));
        }
        let base = Path::new("/dev/shm");
        let base = if base.is_dir() { base.to_owned() } else { std::env::temp_dir() };
        let count = COUNT.fetch_add(1, Ordering::SeqCst);
        if count == 0 {
            sweep(&base)?;
        }
        let directory = base.join(format!("{PREFIX}{}-{count}", std::process::id()));
        fs::create_dir(&directory)?;
        // From here on, dropping it cleans up.
        let mut volume = Self { directory, options, device: String::new(), room };
        fs::create_dir_all(volume.path())?;
        if let Some(room) = room {
            let size = format!("size={room}m");
            fs::create_dir(volume.thin())?;
            run("mount", &["-t", "tmpfs", "-o", &size, "tmpfs", &text(&volume.thin())])?;
        }
        let image = volume.image();
        File::create(&image)?.set_len(mebibytes << 20)?;
        run("mkfs.ext4", &["-q", "-F", "-m", "0", &text(&image)])?;
        volume.device = run("losetup", &["--find", "--show", &text(&image)])?;
        volume.mount()?;
        Ok(volume)
    }

    /// Where it is mounted.
    pub(crate) fn path(&self) -> PathBuf {
        self.directory.join("mnt")
    }

    fn thin(&self) -> PathBuf {
        self.directory.join("thin")
    }

    pub(crate) fn image(&self) -> PathBuf {
        self.directory.join(if self.room.is_some() { "thin/image" } else { "image" })
    }

    /// A mount namespace made since the last mount keeps the file system alive. Mounting would bring it back as it failed.
    pub(crate) fn mount(&self) -> io::Result<()> {
        let is_held = || Path::new("/sys/fs/ext4").join(self.name()).exists();
        for _ in (0..RELEASE_LOOKS).take_while(|_| is_held()) {
            std::thread::sleep(RELEASE_PAUSE);
        }
        if is_held() {
            return Err(io::Error::other(format!(
                "{} is still mounted in another mount namespace; start no container or sandbox during disk faults",
                self.device
            )));
        }
        run("mount", &["-t", "ext4", "-o", self.options, &self.device, &text(&self.path())])?;
        Ok(())
    }

    /// Nobody may have a file open there.
    pub(crate) fn unmount(&self) -> io::Result<()> {
        run("umount", &[&text(&self.path())])?;
        Ok(())
    }

    /// What was not synced is gone. Everything fails until the volume was unmounted and mounted.
    pub(crate) fn power_off(&self) -> io::Result<()> {
        control::<SHUTDOWN>(&self.path(), NO_LOG_FLUSH)
    }

    /// Writes wait until [`Volume::thaw`].
    pub(crate) fn freeze(&self) -> io::Result<()> {
        control::<FREEZE>(&self.path(), 0)
    }

    pub(crate) fn thaw(&self) -> io::Result<()> {
        control::<THAW>(&self.path(), 0)
    }

    pub(crate) fn thaw_if_frozen(&self) {
        let _ = self.thaw();
    }

    /// What ext4 does when it meets an error of its own, with `errors=remount-ro`.
    pub(crate) fn make_read_only(&self) -> io::Result<()> {
        fs::write(format!("/sys/fs/ext4/{}/trigger_fs_error", self.name()), "1")
    }

    /// Somebody else takes what is free, but for so many bytes.
    pub(crate) fn fill(&self, left: u64) -> io::Result<()> {
        let free = || rustix::fs::statvfs(self.path()).map(|space| space.f_bavail * space.f_frsize);
        let path = self.path().join(FILLER);
        let mut filler = File::options().create(true).append(true).open(path)?;
        for piece in [1 << 20, 1 << 12] {
            let bytes = vec![1; piece];
            while free()? >= left + piece as u64 && filler.write_all(&bytes).is_ok() {}
        }
        filler.sync_all()
    }

    /// For good: a power loss would bring back what was removed just before.
    pub(crate) fn empty(&self) -> io::Result<()> {
        fs::remove_file(self.path().join(FILLER))?;
        File::open(self.path())?.sync_all()
    }

    /// Of an overcommitted one: takes away the room that is left.
    pub(crate) fn exhaust(&self) -> io::Result<()> {
        const TRIES: usize = 20;
        // A loop device takes a write of which only the first pages had room for done: the disk would lose what it said
        // was synced. Writes of one page have room or not.
        fs::write(self.queue("max_sectors_kb"), "4")?;
        let mut done = Ok(());
        // More may be used by then, which is refused.
        for _ in 0..TRIES {
            let space = rustix::fs::statvfs(self.thin())?;
            let used = (space.f_blocks - space.f_bfree) * space.f_frsize;
            done = self.resize(&format!("{used}"));
            if done.is_ok() {
                break;
            }
        }
        done
    }

    pub(crate) fn relieve(&self) -> io::Result<()> {
        self.resize(&format!("{}m", self.room.unwrap_or_default()))?;
        let longest = fs::read(self.queue("max_hw_sectors_kb"))?;
        fs::write(self.queue("max_sectors_kb"), longest)
    }

    /// What the kernel tells about how it writes to the device.
    fn queue(&self, name: &str) -> PathBuf {
        Path::new("/sys/block").join(self.name()).join("queue").join(name)
    }

    fn name(&self) -> &str {
        self.device.trim_start_matches("/dev/")
    }

    fn resize(&self, size: &str) -> io::Result<()> {
        run("mount", &["-o", &format!("remount,size={size}"), &text(&self.thin())])?;
        Ok(())
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        clean(&self.directory, &self.device);
    }
}

fn control<const CODE: Opcode>(mounted: &Path, argument: u32) -> io::Result<()> {
    let directory = File::open(mounted)?;
    #[expect(unsafe_code, reason = "these commands take a pointer to 32 bits, which they read")]
    let done = unsafe { ioctl(&directory, Setter::<CODE, u32>::new(argument)) };
    Ok(done?)
}

/// Whatever is there of it.
fn clean(directory: &Path, device: &str) {
    let quietly = |program: &str, arguments: &[&str]| {
        let _ = Command::new(program).args(arguments).output();
    };
    // Nobody can leave a frozen one.
    let _ = control::<THAW>(&directory.join("mnt"), 0);
    quietly("umount", &["-l", &text(&directory.join("mnt"))]);
    if !device.is_empty() {
        quietly("losetup", &["-d", device]);
    }
    quietly("umount", &["-l", &text(&directory.join("thin"))]);
    let _ = fs::remove_dir_all(directory);
}

/// Removes what killed runs left.
fn sweep(base: &Path) -> io::Result<()> {
    for entry in fs::read_dir(base)?.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let Some(rest) = name.strip_prefix(PREFIX) else { continue };
        let pid = rest.split('-').next().unwrap_or_default();
        if Path::new("/proc").join(pid).exists() {
            continue;
        }
        // The device is found by its file, which cleaning removes.
        let devices = ["image", "thin/image"].map(|image| {
            let image = text(&entry.path().join(image));
            run("losetup", &["--noheadings", "--output", "NAME", "--associated", &image])
        });
        clean(&entry.path(), &devices.into_iter().flatten().collect::<String>());
    }
    Ok(())
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

/// What the program printed.
fn run(program: &str, arguments: &[&str]) -> io::Result<String> {
    let output = Command::new(program).args(arguments).output().map_err(|error| {
        io::Error::other(format!("{program}: {error}; needs e2fsprogs, util-linux and mount"))
    })?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        let problem = format!("{program} {}: {}", arguments.join(" "), errors.trim());
        return Err(io::Error::other(problem));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
