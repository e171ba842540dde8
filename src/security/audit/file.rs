//! The audit file: private to its owner, rotated by size, and reopened after another program has moved it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileSettings {
    pub path: PathBuf,
    /// The size in bytes at which the file is rotated. If `None`, rotation is left to another program.
    pub size_max: Option<u64>,
    /// The number of rotated files to keep, at least 1.
    pub rotated_max: u32,
}

#[derive(Debug)]
pub(super) struct AuditFile {
    settings: FileSettings,
    /// The open file. `None` after a failed write, so that the next write reopens it.
    file: Option<File>,
}

impl AuditFile {
    pub(super) fn open(settings: FileSettings) -> io::Result<Self> {
        let file = open(&settings.path).map_err(|error| settings.explain(&error))?;
        Ok(Self { settings, file: Some(file) })
    }

    pub(super) fn append(&mut self, lines: &[String], sync: bool) -> io::Result<()> {
        self.write(lines, sync).map_err(|error| self.settings.explain(&error))
    }

    fn write(&mut self, lines: &[String], sync: bool) -> io::Result<()> {
        let path = &self.settings.path;
        let current = self.file.take().filter(|file| is_at(file, path));
        let mut file = current.map_or_else(|| open(path), Ok)?;
        // A link or a device, such as /dev/stdout, must keep its name.
        let is_regular = fs::symlink_metadata(path).is_ok_and(|it| it.is_file());
        let size_max = self.settings.size_max.filter(|_| is_regular).unwrap_or(u64::MAX);
        let metadata = file.metadata()?;
        let mut size = metadata.len();
        for line in lines {
            let line = format!("{line}\n");
            if size > 0 && size + line.len() as u64 > size_max {
                file.sync_data()?;
                self.settings.rotate()?;
                (file, size) = (open(path)?, 0);
                file.set_permissions(metadata.permissions())?;
            }
            file.write_all(line.as_bytes())?;
            size += line.len() as u64;
        }
        if sync && metadata.is_file() {
            file.sync_data()?;
        }
        self.file = Some(file);
        Ok(())
    }
}

impl FileSettings {
    /// Renames the audit file to `PATH.1`, shifting older files up. Only files below the first unused
    /// number are shifted, so a rotation that keeps failing deletes no further files.
    fn rotate(&self) -> io::Result<()> {
        let numbered = |number: u32| {
            let mut name = self.path.clone().into_os_string();
            name.push(format!(".{number}"));
            PathBuf::from(name)
        };
        let free = (1..self.rotated_max).find(|number| !numbered(*number).exists());
        for number in (1..free.unwrap_or(self.rotated_max)).rev() {
            fs::rename(numbered(number), numbered(number + 1))?;
        }
        fs::rename(&self.path, numbered(1))
    }

    fn explain(&self, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("audit.log.file={}: {error}", self.path.display()))
    }
}

fn open(path: &Path) -> io::Result<File> {
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    // A crash or a full disk may have left half a line.
    let (metadata, mut last) = (file.metadata()?, [0]);
    if let Some(at) = metadata.len().checked_sub(1).filter(|_| metadata.is_file())
        && File::open(path).and_then(|it| it.read_exact_at(&mut last, at)).is_ok()
        && last != *b"\n"
    {
        file.write_all(b"\n")?;
    }
    Ok(file)
}

fn is_at(file: &File, path: &Path) -> bool {
    let (Ok(open), Ok(named)) = (file.metadata(), fs::metadata(path)) else { return false };
    (open.dev(), open.ino()) == (named.dev(), named.ino())
}
