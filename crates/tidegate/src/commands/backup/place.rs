//! Where backups are kept: a folder, or a bucket of an S3 store.

use std::{
    fs::{self, File},
    io::{ErrorKind, Read as _, Seek as _, Write as _},
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
    time::SystemTime,
};

use futures::StreamExt as _;
use object_store::{
    Attribute, ObjectStore, ObjectStoreExt as _, WriteMultipart, aws::AmazonS3Builder,
    path::Path as Key,
};
use tempfile::NamedTempFile;
use tidegate_audit::files::FILE_BYTES_MAX;

use super::{Failure, SUFFIX, cannot};

/// What an address in an S3 store begins with.
const S3: &str = "s3://";
/// A part of a backup on its way into a bucket. A store takes 10,000 of them, and none below 5 MiB but the last.
const PART_BYTES: usize = 16 << 20;
/// Parts that are on their way at once.
const PARTS_AT_ONCE: usize = 2;

/// Reads a file that anybody may have planted. A pipe, a device or a huge file reads as empty.
fn read_plain(path: &Path) -> Result<Vec<u8>, Failure> {
    let is_absent = |error: &std::io::Error| {
        matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidFilename)
    };
    let read = match fs::metadata(path) {
        Ok(about) if about.is_file() && about.len() <= FILE_BYTES_MAX => fs::read(path),
        // A failing disk is no sign that somebody has changed the file.
        Err(error) if !is_absent(&error) && !path.is_symlink() => Err(error),
        _ => Ok(Vec::new()),
    };
    read.map_err(unreadable(path))
}

/// A planted name must not steer the terminal.
fn unreadable(path: &Path) -> impl Fn(std::io::Error) -> Failure + use<> {
    let name = path.to_string_lossy().escape_debug().to_string();
    move |error| format!("`{name}` can't be read: {error}").into()
}

/// A backup that is kept.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kept {
    pub(super) written: SystemTime,
    /// Its name in the place.
    pub(super) name: String,
    pub(super) bytes: u64,
}

/// Why a store refused, in its own words where it has some.
fn why(error: &object_store::Error) -> String {
    let text = error.to_string();
    let said = text.split_once("<Message>").and_then(|(_, rest)| rest.split_once("</Message>"));
    said.map_or_else(|| text.lines().next().unwrap_or_default().to_owned(), |(m, _)| m.to_owned())
}

async fn send(upload: &mut WriteMultipart, file: &Path) -> Result<(), Failure> {
    let mut from = File::open(file)?;
    loop {
        let mut part = Vec::with_capacity(PART_BYTES);
        if (&mut from).take(PART_BYTES as u64).read_to_end(&mut part)? == 0 {
            return Ok(());
        }
        upload.wait_for_capacity(PARTS_AT_ONCE).await.map_err(|e| why(&e))?;
        upload.put(part.into());
    }
}

/// A folder, or `s3://BUCKET/PREFIX`.
#[derive(Clone, Debug)]
pub(crate) enum Place {
    /// A folder of this machine.
    Folder(PathBuf),
    /// Part of a bucket. The environment names the store and who asks, as for clients of AWS.
    Bucket { store: Arc<dyn ObjectStore>, bucket: String, prefix: Key },
}

impl FromStr for Place {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Self, Failure> {
        let Some(address) = text.strip_prefix(S3) else { return Ok(Self::Folder(text.into())) };
        let (bucket, prefix) = address.split_once('/').unwrap_or((address, ""));
        if bucket.is_empty() {
            return Err(format!("`{text}` names no bucket: s3://BUCKET/PREFIX").into());
        }
        // Plain HTTP is used where the endpoint says so: the backup itself is sealed.
        let store = AmazonS3Builder::from_env().with_bucket_name(bucket).with_allow_http(true);
        let prefix = Key::parse(prefix).map_err(|e| format!("`{text}`: {e}"))?;
        Ok(Self::Bucket { store: Arc::new(store.build()?), bucket: bucket.to_owned(), prefix })
    }
}

impl Place {
    /// The address of a backup that is kept here.
    pub(super) fn address(&self, name: &str) -> String {
        match self {
            Self::Folder(folder) => folder.join(name).display().to_string(),
            Self::Bucket { bucket, prefix, .. } => {
                format!("{S3}{bucket}/{}", prefix.clone().join(name))
            }
        }
    }

    /// Where a backup is written before it is kept: beside the others, or where this machine keeps what passes.
    pub(super) fn passing(&self) -> Result<PathBuf, Failure> {
        match self {
            Self::Folder(folder) => {
                fs::create_dir_all(folder).map_err(cannot("made", folder))?;
                Ok(folder.clone())
            }
            Self::Bucket { .. } => Ok(std::env::temp_dir()),
        }
    }

    /// Keeps a whole file under a name.
    pub(super) async fn keep(&self, file: NamedTempFile, name: &str) -> Result<(), Failure> {
        match self {
            Self::Folder(folder) => {
                let path = folder.join(name);
                file.persist(&path).map_err(|e| cannot("written", &path)(e.error))?;
                File::open(folder)?.sync_all()?;
            }
            Self::Bucket { store, prefix, .. } => {
                let key = prefix.clone().join(name);
                let cannot = |e| format!("`{}` can't be written: {}", self.address(name), why(&e));
                let upload = store.put_multipart(&key).await.map_err(cannot)?;
                let mut upload = WriteMultipart::new_with_chunk_size(upload, PART_BYTES);
                if let Err(error) = send(&mut upload, file.path()).await {
                    // Parts that nobody puts together would be paid for.
                    let _none = upload.abort().await;
                    return Err(error);
                }
                upload.finish().await.map_err(cannot)?;
            }
        }
        Ok(())
    }

    /// The backups that are kept here, the newest first.
    pub(super) async fn kept(&self) -> Result<Vec<Kept>, Failure> {
        let mut found = Vec::new();
        match self {
            Self::Folder(folder) => {
                for entry in fs::read_dir(folder).map_err(cannot("read", folder))? {
                    let entry = entry?;
                    let name = entry.file_name().to_string_lossy().into_owned();
                    if !name.starts_with('.') && name.ends_with(SUFFIX) {
                        let about = entry.metadata()?;
                        found.push(Kept { written: about.modified()?, name, bytes: about.len() });
                    }
                }
            }
            Self::Bucket { store, prefix, .. } => {
                let listed = store.list_with_delimiter(Some(prefix)).await;
                let listed = listed
                    .map_err(|e| format!("`{}` can't be read: {}", self.address(""), why(&e)))?;
                for object in listed.objects {
                    let name = object.location.filename().unwrap_or_default().to_owned();
                    if name.ends_with(SUFFIX) {
                        let written = object.last_modified.into();
                        found.push(Kept { written, name, bytes: object.size });
                    }
                }
            }
        }
        found.sort();
        found.reverse();
        Ok(found)
    }

    /// The paths of all files below a path of the place.
    pub(crate) async fn below(&self, path: &str) -> Result<Vec<String>, Failure> {
        let mut found = Vec::new();
        match self {
            Self::Folder(root) => {
                fs::read_dir(root).map_err(cannot("read", root))?;
                let mut open = Vec::from_iter(root.join(path).is_dir().then(|| path.to_owned()));
                while let Some(path) = open.pop() {
                    let whole = root.join(&path);
                    for entry in fs::read_dir(&whole).map_err(unreadable(&whole))? {
                        let (is_folder, name) =
                            entry.and_then(|e| Ok((e.file_type()?.is_dir(), e.file_name())))?;
                        // Links and names that are no text count as files, so nothing hides behind them.
                        let list = if is_folder && name.to_str().is_some() {
                            &mut open
                        } else {
                            &mut found
                        };
                        list.push(format!("{path}/{}", name.to_string_lossy()));
                    }
                }
            }
            Self::Bucket { store, prefix, .. } => {
                let mut objects = store.list(Some(&Key::from(format!("{prefix}/{path}"))));
                while let Some(object) = objects.next().await {
                    let key = object
                        .map_err(|e| format!("`{}` can't be read: {}", self.address(""), why(&e)))?
                        .location;
                    found.extend(
                        key.as_ref()
                            .strip_prefix(prefix.as_ref())
                            .map(|rest| rest.trim_start_matches('/').to_owned()),
                    );
                }
            }
        }
        Ok(found)
    }

    /// Reads a whole file by such a path, and the signature that a sink has put beside a digest.
    /// Each is empty if it is not there, or is no file that a node could have written.
    pub(crate) async fn read(&self, path: &str) -> Result<(Vec<u8>, String), Failure> {
        match self {
            Self::Folder(root) => {
                let signature = read_plain(&root.join(format!("{path}.signature")))?;
                Ok((
                    read_plain(&root.join(path))?,
                    String::from_utf8(signature).unwrap_or_default(),
                ))
            }
            Self::Bucket { store, prefix, .. } => {
                let cannot = |e| {
                    format!("`{path}` can't be read: {}", why(&e)).replace(char::is_control, " ")
                };
                let Ok(key) = Key::parse(format!("{prefix}/{path}")) else {
                    return Ok(Default::default());
                };
                let object = store.get(&key).await.map_err(cannot)?;
                if object.meta.size > FILE_BYTES_MAX {
                    return Ok(Default::default());
                }
                let signature = object.attributes.get(&Attribute::Metadata("signature".into()));
                let signature =
                    signature.map(|value| value.as_ref().to_owned()).unwrap_or_default();
                Ok((object.bytes().await.map_err(cannot)?.into(), signature))
            }
        }
    }

    /// Deletes a backup.
    pub(super) async fn delete(&self, name: &str) -> Result<(), Failure> {
        match self {
            Self::Folder(folder) => {
                let path = folder.join(name);
                fs::remove_file(&path).map_err(cannot("deleted", &path))?;
            }
            Self::Bucket { store, prefix, .. } => {
                let deleted = store.delete(&prefix.clone().join(name)).await;
                deleted.map_err(|e| {
                    format!("`{}` can't be deleted: {}", self.address(name), why(&e))
                })?;
            }
        }
        Ok(())
    }
}

/// Opens a backup at its address: a file, or `s3://BUCKET/PREFIX/NAME`, which is fetched first.
pub(super) async fn open(address: &str) -> Result<File, Failure> {
    let (store, key) = match Place::from_str(address)? {
        Place::Folder(path) => return File::open(&path).map_err(cannot("read", &path)),
        Place::Bucket { store, prefix, .. } => (store, prefix),
    };
    let missing = |e: object_store::Error| format!("`{address}` can't be read: {}", why(&e));
    let mut pieces = store.get(&key).await.map_err(missing)?.into_stream();
    let mut file = tempfile::tempfile()?;
    while let Some(piece) = pieces.next().await {
        file.write_all(&piece.map_err(missing)?)?;
    }
    file.rewind()?;
    Ok(file)
}
