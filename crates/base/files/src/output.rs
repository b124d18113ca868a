//! Writes below a directory without following links.

use std::{
    fs::{DirBuilder, File},
    io::{self, Write as _},
    os::{
        fd::AsFd,
        unix::fs::{DirBuilderExt as _, MetadataExt as _},
    },
    path::{Component, Path},
};

use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags, mkdirat, openat, renameat, statat, unlinkat},
    io::Errno,
};

/// Creates a file, and fails if anything has its name.
pub(crate) const EXCLUSIVE: OFlags = OFlags::WRONLY.union(OFlags::CREATE).union(OFlags::EXCL);
/// Appends to a file, and creates it if necessary.
pub(crate) const APPEND: OFlags = OFlags::WRONLY.union(OFlags::CREATE).union(OFlags::APPEND);

/// Who may read a new file or directory. The umask also applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Only the owner.
    Private,
    /// Anyone may read a file, and the owner's group may enter a directory.
    Shared,
}

impl Access {
    fn directory_mode(self) -> u16 {
        if self == Self::Private { 0o700 } else { 0o750 }
    }
}

/// Opens `name` in `dir`, unless its last component is a symbolic link.
pub(crate) fn open(dir: impl AsFd, name: &Path, flags: OFlags, access: Access) -> io::Result<File> {
    let mode = Mode::from_raw_mode(if access == Access::Private { 0o600 } else { 0o666 });
    let is_link = || {
        statat(&dir, name, AtFlags::SYMLINK_NOFOLLOW)
            .is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Symlink)
    };
    match openat(&dir, name, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, mode) {
        Err(Errno::LOOP | Errno::NOTDIR) if is_link() => {
            Err(io::Error::other("refusing to write through a symbolic link"))
        }
        opened => Ok(opened?.into()),
    }
}

/// Like [`open`], but accepts only a regular file that has no other name.
pub(crate) fn open_regular(
    dir: impl AsFd,
    name: &Path,
    flags: OFlags,
    access: Access,
) -> io::Result<File> {
    let file = open(dir, name, flags | OFlags::NONBLOCK, access)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.nlink() > 1 {
        return Err(io::Error::other("refusing to write to a hard link or a special file"));
    }
    Ok(file)
}

/// A directory in which the program chooses the file names.
///
/// Methods take relative paths without `..`, and create the missing directories in them. They
/// follow no link in any component.
#[derive(Debug)]
pub struct OutputDir {
    dir: File,
    access: Access,
}

impl OutputDir {
    /// Opens or creates a directory that the user named. `path` may be a link.
    pub fn open(path: &Path, access: Access) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(access.directory_mode().into()).create(path)?;
        Ok(Self { dir: File::open(Path::new(".").join(path))?, access })
    }

    /// Creates a file. Fails if anything has its name, even a broken link.
    pub fn create(&self, path: impl AsRef<Path>) -> io::Result<File> {
        let (dir, name) = self.parent(path.as_ref())?;
        open(dir, name, EXCLUSIVE, self.access)
    }

    /// Opens or creates a regular file for appending.
    pub fn append(&self, path: impl AsRef<Path>) -> io::Result<File> {
        let (dir, name) = self.parent(path.as_ref())?;
        open_regular(dir, name, APPEND, self.access)
    }

    /// Opens or creates a regular file for writing at any offset. Keeps its contents.
    pub fn update(&self, path: impl AsRef<Path>) -> io::Result<File> {
        let (dir, name) = self.parent(path.as_ref())?;
        open_regular(dir, name, OFlags::WRONLY | OFlags::CREATE, self.access)
    }

    /// Creates or replaces one of the program's own files, atomically and durably.
    ///
    /// The temporary file has the extension `part`. A retry removes the one that a crash left.
    pub fn replace(&self, path: impl AsRef<Path>, contents: &[u8]) -> io::Result<()> {
        let (dir, name) = self.parent(path.as_ref())?;
        let temporary = name.with_extension("part");
        let _removed = unlinkat(&dir, &temporary, AtFlags::empty());
        let mut file = open(&dir, &temporary, EXCLUSIVE, self.access)?;
        file.write_all(contents)?;
        file.sync_all()?;
        renameat(&dir, &temporary, &dir, name)?;
        dir.sync_all()
    }

    /// Opens the directory that contains `path`, and returns it with the file name.
    fn parent<'a>(&self, path: &'a Path) -> io::Result<(File, &'a Path)> {
        let is_below = path.components().all(|part| matches!(part, Component::Normal(_)));
        let mut names = path.iter().map(Path::new);
        let Some(file_name) = names.next_back().filter(|_| is_below) else {
            return Err(io::Error::other("the path leads outside the output directory"));
        };
        let mut dir = self.dir.try_clone()?;
        for name in names {
            match mkdirat(&dir, name, Mode::from_raw_mode(self.access.directory_mode().into())) {
                // An earlier attempt may have created the entry without making it durable.
                Ok(()) | Err(Errno::EXIST) => dir.sync_all()?,
                Err(error) => return Err(error.into()),
            }
            dir = open(&dir, name, OFlags::RDONLY | OFlags::DIRECTORY, self.access)?;
        }
        Ok((dir, file_name))
    }
}
