//! What was done below a directory, in order; the directory as a crash at any moment leaves it; failures on demand.
//!
//! The model is the one that POSIX promises and no more: content is safe once the file was synced, a name once its
//! directory was. Of what was not synced, names come in the order in which they were changed, and of the content any
//! part.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use rustix::io::Errno;

use super::Op;
use crate::types::random::Seeded;

/// Records until it is dropped.
pub struct Tape {
    shared: Arc<Shared>,
}

struct Shared {
    root: PathBuf,
    reel: Mutex<Reel>,
}

#[derive(Default)]
struct Reel {
    steps: Vec<Step>,
    /// The disk at the last restore. The next one usually continues from there.
    disk: Model,
    /// Which file an inode is: the number is used again after a removal.
    by_inode: BTreeMap<u64, usize>,
    files: usize,
    fault: Option<Fault>,
    /// Becomes the fault when something is renamed to a name with this end.
    trap: Option<(&'static str, Fault)>,
    /// How the next sync of a segment fails.
    segment_sync_error: Option<Errno>,
    /// No file or directory can be added.
    is_exhausted: bool,
    /// These kinds of operations find no room.
    without_room: &'static [Kind],
}

/// Makes the one operation of the kind fail that comes after so many others of it.
#[derive(Debug, Clone, Copy)]
pub struct Fault {
    pub kind: Kind,
    pub after: usize,
    pub errno: Errno,
    /// A failed write leaves its first half.
    pub is_partial: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Create,
    Write,
    Truncate,
    Sync,
    Rename,
    Remove,
}

/// How the machine stopped.
#[derive(Debug, Clone, Copy)]
pub enum Crash {
    /// The process ended; everything it did is there.
    Killed,
    /// As that, but so many thousandths of the last write are missing.
    Torn(usize),
    /// Only what was synced is there.
    PowerLost,
    /// What was not synced is there in part, by this seed.
    Reordered(u64),
}

#[derive(Clone)]
enum Step {
    CreateDir(PathBuf),
    Link {
        path: PathBuf,
        file: usize,
    },
    Content {
        file: usize,
        change: Change,
    },
    Sync {
        file: usize,
    },
    /// What was to be synced is in the page cache, and will never be on the disk.
    SyncFailed {
        file: usize,
    },
    SyncDir(PathBuf),
    SyncAll,
    Rename {
        from: PathBuf,
        to: PathBuf,
    },
    Exchange(PathBuf, PathBuf),
    Remove(PathBuf),
}

#[derive(Clone)]
enum Change {
    Write { position: usize, bytes: Vec<u8> },
    Truncate(usize),
}

static TAPES: Mutex<Vec<Arc<Shared>>> = Mutex::new(Vec::new());
/// The paths of operations that began without a tape and have not ended.
static UNRECORDED: Mutex<Vec<Weak<Path>>> = Mutex::new(Vec::new());

impl Tape {
    /// Records what happens below `root`. What is there already is on disk.
    pub fn record(root: &Path) -> Self {
        let shared = Arc::new(Shared { root: root.to_owned(), reel: Mutex::default() });
        // Background threads may be writing there. New operations wait for this lock, and earlier ones must end first.
        let mut reel = shared.reel.lock();
        TAPES.lock().push(shared.clone());
        while UNRECORDED.lock().iter().filter_map(Weak::upgrade).any(|it| it.starts_with(root)) {
            std::thread::yield_now();
        }
        reel.import(root, Path::new(""));
        drop(reel);
        Self { shared }
    }

    /// Operations so far: a crash may happen after any number of them.
    pub fn len(&self) -> usize {
        self.shared.reel.lock().steps.len()
    }

    pub fn fail(&self, fault: Fault) {
        self.shared.reel.lock().fault = Some(fault);
    }

    /// As [`Tape::fail`], beginning after something was renamed to a name that ends like this.
    pub fn fail_once_renamed(&self, end: &'static str, fault: Fault) {
        self.shared.reel.lock().trap = Some((end, fault));
    }

    /// Makes the next sync of a `.log` file fail. [`Tape::fail`] mostly hits the journal, which is synced far more often.
    pub fn fail_segment_sync(&self, errno: Errno) {
        self.shared.reel.lock().segment_sync_error = Some(errno);
    }

    /// From now on every operation of these kinds finds no room, as on a full copy-on-write file system.
    pub fn fill(&self, kinds: &'static [Kind]) {
        self.shared.reel.lock().without_room = kinds;
    }

    /// Whether new files and directories find no room, as on a file system without inodes.
    pub fn set_exhausted(&self, is_exhausted: bool) {
        self.shared.reel.lock().is_exhausted = is_exhausted;
    }

    /// What has not failed yet will not.
    pub fn mend(&self) {
        let reel = &mut *self.shared.reel.lock();
        (reel.fault, reel.segment_sync_error) = (None, None);
    }

    /// Writes the directory as it is after a crash after `len` operations into `target`, which is empty.
    pub fn restore(&self, len: usize, crash: Crash, target: &Path) {
        self.shared.reel.lock().disk_after(len).write(0, crash, &mut Seeded(crash.seed()), target);
    }

    /// Restores a kill after `len` operations into `target`, and records there. What was not synced by then still is not.
    pub fn resume(&self, len: usize, target: &Path) -> Self {
        self.restore(len, Crash::Killed, target);
        let (steps, disk) = {
            let mut reel = self.shared.reel.lock();
            (reel.steps[..len].to_vec(), std::mem::take(reel.disk_after(len)))
        };
        let mut by_inode = BTreeMap::new();
        let mut left = vec![(0, target.to_owned())];
        while let Some((node, path)) = left.pop() {
            if let Node::Dir { live, .. } = &disk.nodes[node] {
                left.extend(live.iter().map(|(name, &node)| (node, path.join(name))));
            } else {
                let file = disk.files.binary_search(&node).unwrap();
                by_inode.insert(path.metadata().unwrap().ino(), file);
            }
        }
        let files = disk.files.len();
        let reel = Mutex::new(Reel { steps, disk, by_inode, files, ..Reel::default() });
        let shared = Arc::new(Shared { root: target.to_owned(), reel });
        TAPES.lock().push(shared.clone());
        Self { shared }
    }
}

impl std::fmt::Debug for Tape {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tape").field("root", &self.shared.root).finish_non_exhaustive()
    }
}

impl Drop for Tape {
    fn drop(&mut self) {
        TAPES.lock().retain(|other| !Arc::ptr_eq(other, &self.shared));
    }
}

impl Crash {
    fn seed(self) -> u64 {
        if let Self::Reordered(seed) = self { seed } else { 0 }
    }
}

/// Does `op` on `path`, and records it if a tape runs there.
pub(super) fn door<T>(
    path: &Path,
    op: Op<'_>,
    act: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let tapes = TAPES.lock();
    let Some(tape) = tapes.iter().find(|tape| path.starts_with(&tape.root)).cloned() else {
        let (under_way, mut unrecorded) = (Arc::<Path>::from(path), UNRECORDED.lock());
        unrecorded.retain(|it| it.strong_count() > 0);
        unrecorded.push(Arc::downgrade(&under_way));
        drop((unrecorded, tapes));
        return act();
    };
    drop(tapes);
    let mut reel = tape.reel.lock();
    let relative = |path: &Path| path.strip_prefix(&tape.root).unwrap_or(path).to_owned();
    if let Some(errno) = reel.next_fault(&op) {
        return Err(errno.into());
    }
    let existed = path.exists();
    if reel.is_exhausted && !existed && op.kind() == Kind::Create {
        return Err(Errno::NOSPC.into());
    }
    let done = act()?;
    let path = relative(path);
    let step = match op {
        Op::CreateDir => Step::CreateDir(path),
        Op::OpenOrCreate if existed => return Ok(done),
        Op::Create if existed => {
            let inode = std::fs::metadata(tape.root.join(&path))?.ino();
            Step::Content { file: reel.by_inode[&inode], change: Change::Truncate(0) }
        }
        Op::Create | Op::OpenOrCreate => {
            let file = reel.files;
            reel.files += 1;
            let inode = std::fs::metadata(tape.root.join(&path))?.ino();
            reel.by_inode.insert(inode, file);
            Step::Link { path, file }
        }
        Op::Write { bytes: [], .. } => return Ok(done),
        Op::Write { file, bytes, position } => {
            let position = usize::try_from(position).unwrap();
            Step::Content {
                file: reel.find(file),
                change: Change::Write { position, bytes: bytes.to_vec() },
            }
        }
        Op::Truncate { file, size } => Step::Content {
            file: reel.find(file),
            change: Change::Truncate(usize::try_from(size).unwrap()),
        },
        Op::Sync(file) => Step::Sync { file: reel.find(file) },
        Op::SyncDir => Step::SyncDir(path),
        Op::SyncFileSystem => Step::SyncAll,
        Op::Rename { to } => {
            let is_meant = |trap: &mut (&str, _)| to.to_string_lossy().ends_with(trap.0);
            let sprung = reel.trap.take_if(is_meant).map(|(_, fault)| fault);
            reel.fault = sprung.or(reel.fault);
            Step::Rename { from: path, to: relative(to) }
        }
        Op::Exchange { with } => Step::Exchange(path, relative(with)),
        Op::Remove | Op::RemoveTree => Step::Remove(path),
    };
    reel.steps.push(step);
    Ok(done)
}

impl Op<'_> {
    fn kind(&self) -> Kind {
        match self {
            Self::CreateDir | Self::Create | Self::OpenOrCreate => Kind::Create,
            Self::Write { .. } => Kind::Write,
            Self::Truncate { .. } => Kind::Truncate,
            Self::Sync(_) | Self::SyncDir | Self::SyncFileSystem => Kind::Sync,
            Self::Rename { .. } | Self::Exchange { .. } => Kind::Rename,
            Self::Remove | Self::RemoveTree => Kind::Remove,
        }
    }
}

impl Reel {
    fn disk_after(&mut self, len: usize) -> &mut Model {
        if len < self.disk.steps {
            self.disk = Model::default();
        }
        for step in &self.steps[self.disk.steps..len] {
            self.disk.apply(step);
        }
        &mut self.disk
    }

    fn import(&mut self, root: &Path, below: &Path) {
        let mut names: Vec<_> =
            std::fs::read_dir(root.join(below)).unwrap().map(|entry| entry.unwrap()).collect();
        names.sort_by_key(|entry| entry.file_name());
        for entry in names {
            let path = below.join(entry.file_name());
            if entry.path().is_dir() {
                self.steps.push(Step::CreateDir(path.clone()));
                self.import(root, &path);
                continue;
            }
            let (file, bytes) = (self.files, std::fs::read(entry.path()).unwrap());
            self.files += 1;
            self.by_inode.insert(entry.metadata().unwrap().ino(), file);
            self.steps.push(Step::Link { path, file });
            self.steps.push(Step::Content { file, change: Change::Write { position: 0, bytes } });
        }
        if below == Path::new("") && !self.steps.is_empty() {
            self.steps.push(Step::SyncAll);
        }
    }

    fn find(&self, file: &File) -> usize {
        self.by_inode[&file.metadata().unwrap().ino()]
    }

    fn is_segment(&self, wanted: usize) -> bool {
        let is_log = |path: &Path| path.extension().is_some_and(|it| it == "log");
        let mut steps = self.steps.iter();
        steps.any(|it| matches!(it, Step::Link { path, file } if *file == wanted && is_log(path)))
    }

    fn next_fault(&mut self, op: &Op<'_>) -> Option<Errno> {
        if self.without_room.contains(&op.kind()) {
            return Some(Errno::NOSPC);
        }
        if let (Op::Sync(file), Some(_)) = (op, self.segment_sync_error)
            && self.is_segment(self.find(file))
        {
            self.steps.push(Step::SyncFailed { file: self.find(file) });
            return self.segment_sync_error.take();
        }
        let fault = self.fault.as_mut().filter(|fault| fault.kind == op.kind())?;
        if fault.after > 0 {
            fault.after -= 1;
            return None;
        }
        let Fault { errno, is_partial, .. } = *fault;
        self.fault = None;
        if let Op::Sync(file) = op {
            let file = self.find(file);
            self.steps.push(Step::SyncFailed { file });
        }
        if let Op::Write { file, bytes, position } = op
            && is_partial
        {
            use std::os::unix::fs::FileExt;
            let half = &bytes[..bytes.len() / 2];
            file.write_all_at(half, *position).unwrap();
            let position = usize::try_from(*position).unwrap();
            let change = Change::Write { position, bytes: half.to_vec() };
            self.steps.push(Step::Content { file: self.find(file), change });
        }
        Some(errno)
    }
}

/// A file system: node 0 is the root.
struct Model {
    nodes: Vec<Node>,
    /// Nodes of the tape's files.
    files: Vec<usize>,
    /// How many steps were applied.
    steps: usize,
    /// The node whose content the last step changed.
    last_changed: Option<usize>,
}

enum Node {
    Dir {
        durable: BTreeMap<OsString, usize>,
        live: BTreeMap<OsString, usize>,
        /// Since the last sync: the directory after each change.
        pending: Vec<BTreeMap<OsString, usize>>,
    },
    File {
        durable: Vec<u8>,
        /// Whose sync failed.
        lost: Vec<Change>,
        pending: Vec<Change>,
    },
}

impl Default for Model {
    fn default() -> Self {
        Self { nodes: vec![Node::new_dir()], files: Vec::new(), steps: 0, last_changed: None }
    }
}

impl Node {
    fn new_dir() -> Self {
        Self::Dir { durable: BTreeMap::new(), live: BTreeMap::new(), pending: Vec::new() }
    }

    fn sync(&mut self) {
        match self {
            Self::Dir { durable, live, pending } => {
                pending.clear();
                durable.clone_from(live);
            }
            Self::File { durable, pending, .. } => {
                pending.drain(..).for_each(|change| change.apply(durable, usize::MAX));
            }
        }
    }
}

impl Change {
    /// Without so many thousandths of the bytes at the end.
    fn torn(&self, missing: usize) -> Self {
        match self {
            Self::Truncate(size) => Self::Truncate(*size),
            Self::Write { position, bytes } => {
                let kept = bytes.len() - bytes.len() * missing / 1000;
                Self::Write { position: *position, bytes: bytes[..kept].to_vec() }
            }
        }
    }

    /// Applies it; of a write only so many bytes.
    fn apply(&self, content: &mut Vec<u8>, written: usize) {
        match self {
            Self::Truncate(size) => content.resize(*size, 0),
            Self::Write { position, bytes } => {
                let bytes = &bytes[..bytes.len().min(written)];
                content.resize(content.len().max(position + bytes.len()), 0);
                content[*position..position + bytes.len()].copy_from_slice(bytes);
            }
        }
    }
}

impl Model {
    fn live(&mut self, dir: usize) -> Option<&mut BTreeMap<OsString, usize>> {
        match self.nodes.get_mut(dir)? {
            Node::Dir { live, .. } => Some(live),
            Node::File { .. } => None,
        }
    }

    fn find(&mut self, path: &Path) -> Option<usize> {
        path.iter().try_fold(0, |dir, name| self.live(dir)?.get(name).copied())
    }

    fn change_names(&mut self, dir: &Path, change: impl FnOnce(&mut BTreeMap<OsString, usize>)) {
        let Some(dir) = self.find(dir) else {
            return;
        };
        if let Some(Node::Dir { live, pending, .. }) = self.nodes.get_mut(dir) {
            change(live);
            pending.push(live.clone());
        }
    }

    fn link(&mut self, path: &Path, node: Node) {
        let index = self.nodes.len();
        if matches!(node, Node::File { .. }) {
            self.files.push(index);
        }
        self.nodes.push(node);
        self.change_names(parent(path), |names| {
            names.insert(name(path), index);
        });
    }

    fn apply(&mut self, step: &Step) {
        self.steps += 1;
        self.last_changed = None;
        match step {
            Step::CreateDir(path) => self.link(path, Node::new_dir()),
            Step::Link { path, file } => {
                assert_eq!(*file, self.files.len());
                self.link(
                    path,
                    Node::File { durable: Vec::new(), lost: Vec::new(), pending: Vec::new() },
                );
            }
            Step::Content { file, change } => {
                if let Node::File { pending, .. } = &mut self.nodes[self.files[*file]] {
                    pending.push(change.clone());
                    self.last_changed = Some(self.files[*file]);
                }
            }
            Step::Sync { file } => self.nodes[self.files[*file]].sync(),
            Step::SyncFailed { file } => {
                if let Node::File { lost, pending, .. } = &mut self.nodes[self.files[*file]] {
                    lost.append(pending);
                }
            }
            Step::SyncDir(path) => {
                if let Some(dir) = self.find(path) {
                    self.nodes[dir].sync();
                }
            }
            Step::SyncAll => self.nodes.iter_mut().for_each(Node::sync),
            Step::Rename { from, to } => {
                let Some(node) = self.find(from) else {
                    return;
                };
                if parent(from) == parent(to) {
                    self.change_names(parent(from), |names| {
                        names.remove(&name(from));
                        names.insert(name(to), node);
                    });
                } else {
                    // The new name first: a crash in between leaves both, as a journal would leave neither lost.
                    self.change_names(parent(to), |names| {
                        names.insert(name(to), node);
                    });
                    self.change_names(parent(from), |names| {
                        names.remove(&name(from));
                    });
                }
            }
            Step::Exchange(one, other) => {
                let Some((first, second)) = self.find(one).zip(self.find(other)) else { return };
                self.change_names(parent(one), |names| {
                    names.extend([(name(one), second), (name(other), first)]);
                });
            }
            Step::Remove(path) => self.change_names(parent(path), |names| {
                names.remove(&name(path));
            }),
        }
    }

    fn write(&self, node: usize, crash: Crash, random: &mut Seeded, target: &Path) {
        match &self.nodes[node] {
            Node::Dir { durable, live, pending } => {
                let names = match crash {
                    Crash::Killed | Crash::Torn(_) => live,
                    Crash::PowerLost => durable,
                    Crash::Reordered(_) => match random.below(pending.len() + 1) {
                        0 => durable,
                        kept => &pending[kept - 1],
                    },
                };
                std::fs::create_dir_all(target).unwrap();
                for (name, node) in names {
                    self.write(*node, crash, random, &target.join(name));
                }
            }
            Node::File { durable, lost, pending } => {
                let mut content = durable.clone();
                match crash {
                    Crash::PowerLost => {}
                    Crash::Torn(missing) if self.last_changed == Some(node) => {
                        let (last, earlier) = pending.split_last().unwrap();
                        let torn = last.torn(missing);
                        let all = lost.iter().chain(earlier).chain([&torn]);
                        all.for_each(|change| change.apply(&mut content, usize::MAX));
                    }
                    Crash::Killed | Crash::Torn(_) => {
                        let all = lost.iter().chain(pending);
                        all.for_each(|change| change.apply(&mut content, usize::MAX));
                    }
                    Crash::Reordered(_) => {
                        let kept = random.below(pending.len() + 1);
                        for change in &pending[..kept] {
                            change.apply_in_part(&mut content, random);
                        }
                    }
                }
                std::fs::write(target, content).unwrap();
            }
        }
    }
}

impl Change {
    /// The size changes, but of the bytes some may be missing.
    fn apply_in_part(&self, content: &mut Vec<u8>, random: &mut Seeded) {
        let Self::Write { position, bytes } = self else {
            return self.apply(content, 0);
        };
        match random.below(4) {
            0 => content.resize(content.len().max(position + bytes.len()), 0),
            1 => {
                let written = random.below(bytes.len() + 1);
                self.apply(content, written);
                content.resize(content.len().max(position + bytes.len()), 0);
            }
            _ => self.apply(content, usize::MAX),
        }
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or_else(|| Path::new(""))
}

fn name(path: &Path) -> OsString {
    path.file_name().map(OsStr::to_owned).unwrap_or_default()
}

#[cfg(test)]
#[path = "tape_test.rs"]
mod tests;
