//! A temporary copy of a release's files, and a platform whose clock starts at their time.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use serde_json::Value;
use tempfile::TempDir;
use tidegate_audit::files::gunzip;
use tidegate_base::UnixMillis;
use tidegate_cli::{
    commands::settings,
    profile::{self, Profile},
};
use tidegate_cluster::{Storage, config::NodeConfig};
use tidegate_net::platform::{BoxFuture, BoxedIo, Listener, Platform, TokioPlatform};

use crate::common;

/// The operator's account.
pub(super) const ACCOUNT: &str = "000000000001";

pub(super) fn release_dir(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/compatibility").join(release)
}

/// Returns the sorted, relative paths of the files under `root`, except hidden ones.
pub(super) fn files(root: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() {
            found.extend(files(&entry.path()).iter().map(|file| format!("{name}/{file}")));
        } else if !name.starts_with('.') {
            found.push(name);
        }
    }
    found.sort();
    found
}

pub(super) fn read_gzip(path: &Path) -> Vec<u8> {
    gunzip(&fs::read(path).unwrap()).unwrap()
}

pub(super) struct Fixture {
    pub(super) release: &'static str,
    /// The values that the release's API returned.
    pub(super) expected: Value,
    directory: TempDir,
}

impl Fixture {
    pub(super) fn copy(release: &'static str) -> Self {
        let (root, directory) = (release_dir(release).join("cluster"), TempDir::new().unwrap());
        for name in files(&root) {
            let (from, to) = (root.join(&name), directory.path().join(&name));
            fs::create_dir_all(to.parent().unwrap()).unwrap();
            if name.starts_with("n1/data/") {
                fs::write(to.with_extension(""), read_gzip(&from)).unwrap();
            } else {
                fs::copy(from, to).unwrap();
            }
        }
        let expected = serde_json::from_slice(&fs::read(root.join("expected.json")).unwrap());
        Self { release, expected: expected.unwrap(), directory }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn config(&self) -> NodeConfig {
        settings::load(Some(&self.path("n1/node.toml")), &[]).unwrap()
    }

    pub(super) fn profile(&self) -> Profile {
        profile::read(&self.path("admin/profile.toml")).unwrap()
    }

    /// Returns a platform whose clock starts a minute after the files were written.
    pub(super) fn platform(&self) -> FixedPlatform {
        let start = self.expected["time"].as_u64().unwrap() + 60_000;
        FixedPlatform { inner: TokioPlatform::new(), start, addresses: Arc::default() }
    }

    pub(super) async fn open(&self) -> Storage {
        Storage::open(self.config(), &self.platform(), None).await.unwrap()
    }

    /// Runs a command that must succeed, and returns its output.
    pub(super) fn run(&self, args: &str) -> Value {
        let (code, out, error) = common::run(self.directory.path(), &format!("{args} -o json"));
        assert_eq!(code, 0, "{out}{error}");
        serde_json::from_str(&out).unwrap()
    }

    /// Replaces the data directory with the contents of the backup.
    pub(super) fn restore(&self) {
        fs::remove_dir_all(self.path("n1/data")).unwrap();
        self.run("restore backup --config n1/node.toml");
    }
}

/// A platform with a fixed start time, free ports and no outbound connections. It has no TLS,
/// because certificates are checked against the system's clock.
#[derive(Debug)]
pub(super) struct FixedPlatform {
    inner: TokioPlatform,
    /// Milliseconds since the Unix epoch.
    start: u64,
    /// The bound address for each configured one.
    pub(super) addresses: Arc<Mutex<BTreeMap<String, String>>>,
}

impl Platform for FixedPlatform {
    fn bind(&self, address: &str) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        let (address, addresses) = (address.to_owned(), Arc::clone(&self.addresses));
        let binding = self.inner.bind("127.0.0.1:0");
        Box::pin(async move {
            let listener = binding.await?;
            addresses.lock().unwrap().insert(address, listener.local_address());
            Ok(listener)
        })
    }

    fn connect(&self, _: &str) -> BoxFuture<io::Result<BoxedIo>> {
        Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) })
    }

    fn wall(&self) -> UnixMillis {
        UnixMillis(self.start + u64::try_from(self.monotonic().as_millis()).unwrap())
    }

    fn monotonic(&self) -> Duration {
        self.inner.monotonic()
    }

    fn entropy(&self, buffer: &mut [u8]) {
        self.inner.entropy(buffer);
    }

    fn tls(&self) -> bool {
        false
    }

    fn has_threads(&self) -> bool {
        true
    }
}
