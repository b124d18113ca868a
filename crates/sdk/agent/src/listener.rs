//! Listens on TCP or on a Unix socket, and manages the socket's file.

use std::{
    fs::{self, DirBuilder, File, Permissions, TryLockError},
    io::ErrorKind,
    net::{Ipv4Addr, SocketAddr},
    os::unix::fs::{DirBuilderExt as _, FileTypeExt as _, MetadataExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use tidegate_net::{
    dual_stack,
    platform::{AcceptFuture, BoxedIo, Listener},
};
use tokio::net::{UnixListener, UnixSocket, UnixStream};

use crate::config::StartError;

const BACKLOG: u32 = 1_024;
const WRITABLE_BY_OTHERS: u32 = 0o002;
const STICKY: u32 = 0o1000;

/// A listening Unix socket.
struct SocketListener {
    listener: UnixListener,
    file: SocketFile,
}

impl Listener for SocketListener {
    fn accept(&mut self) -> AcceptFuture<'_> {
        Box::pin(async move {
            let (stream, _) = self.listener.accept().await?;
            Ok((Box::new(stream) as BoxedIo, Ipv4Addr::LOCALHOST.into()))
        })
    }

    fn local_address(&self) -> String {
        self.file.path.display().to_string()
    }
}

/// Exclusive ownership of a socket's path. Dropping it removes the socket.
struct SocketFile {
    path: PathBuf,
    _lock: File,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // The next agent removes a socket that is left behind.
        let _ = fs::remove_file(&self.path);
    }
}

/// Listens on `address`, and returns the address with the port that was assigned.
pub(crate) async fn tcp(
    address: SocketAddr,
) -> Result<(Box<dyn Listener>, SocketAddr), StartError> {
    let fail = |source| StartError::Io { action: format!("listen on {address}"), source };
    let listener = dual_stack::bind(&address.to_string()).await.map_err(fail)?;
    let bound = listener.local_addr().map_err(fail)?;
    Ok((Box::new(listener), bound))
}

/// Listens on a socket with the permissions `mode`, replacing one that no process serves.
pub(crate) async fn unix(path: &Path, mode: u32) -> Result<Box<dyn Listener>, StartError> {
    prepare_directory(path)?;
    let lock = lock(path)?;
    remove_stale(path).await?;
    let socket = UnixSocket::new_stream().map_err(StartError::file("create", path))?;
    socket.bind(path).map_err(StartError::file("create", path))?;
    let file = SocketFile { path: path.to_owned(), _lock: lock };
    // Connections are refused until `listen`, so none is made under the default permissions.
    fs::set_permissions(path, Permissions::from_mode(mode))
        .map_err(StartError::file("set the permissions of", path))?;
    let listener = socket.listen(BACKLOG).map_err(StartError::file("listen on", path))?;
    Ok(Box::new(SocketListener { listener, file }))
}

/// Creates the socket's directory if necessary, and checks its permissions. A user who can replace
/// the socket can answer in the agent's place.
fn prepare_directory(socket: &Path) -> Result<(), StartError> {
    let parent = socket.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = parent.unwrap_or(Path::new("."));
    let created = DirBuilder::new().recursive(true).mode(0o755).create(directory);
    created.map_err(StartError::file("create", directory))?;
    let mode = fs::metadata(directory).map_err(StartError::file("inspect", directory))?.mode();
    if mode & WRITABLE_BY_OTHERS == 0 {
        return Ok(());
    }
    let problem = format!("every user can create a socket in `{}`", directory.display());
    if mode & STICKY == 0 {
        return Err(StartError::Invalid(format!("{problem}: use a private directory")));
    }
    tracing::warn!("{problem}, and impersonate the agent while it is stopped");
    Ok(())
}

/// Locks the file next to the socket, so that two agents cannot both replace a stale one. The file
/// is never removed, because that would let them lock different files.
fn lock(socket: &Path) -> Result<File, StartError> {
    let mut path = socket.as_os_str().to_owned();
    path.push(".lock");
    let path = Path::new(&path);
    let file = tidegate_files::open_lock(path).map_err(StartError::file("open", path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(in_use(socket)),
        Err(TryLockError::Error(error)) => Err(StartError::file("lock", path)(error)),
    }
}

fn in_use(socket: &Path) -> StartError {
    StartError::Invalid(format!("another process is listening on `{}`", socket.display()))
}

async fn remove_stale(path: &Path) -> Result<(), StartError> {
    let metadata = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        result => result.map_err(StartError::file("inspect", path))?,
    };
    if !metadata.file_type().is_socket() {
        let message = format!("`{}` exists and is not a socket", path.display());
        return Err(StartError::Invalid(message));
    }
    match UnixStream::connect(path).await {
        Ok(_) => Err(in_use(path)),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            fs::remove_file(path).map_err(StartError::file("remove the stale socket", path))
        }
        Err(error) => Err(StartError::file("check the existing socket", path)(error)),
    }
}
