//! Compares the generated code in `crates/proto` with `proto/`; for `cargo xtask generate` it
//! writes the code instead.
//!
//! The code is checked in so that building Tidegate does not compile a protocol compiler. This is
//! a test of `xtask`, not of `crates/proto`: it must run while the generated code does not compile.

#![expect(clippy::unwrap_used, reason = "a test may stop where it stands")]

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use prost::Message;

/// Set by `cargo xtask generate`: the test then writes the files that it otherwise checks.
const WRITE: &str = "TIDEGATE_GENERATE";

/// Messages that no log may show. They hold signatures, new secrets, and keys to sign with.
const SECRET: [&str; 12] = [
    ".tidegate.iam.v1.CreatedAccessKey",
    ".tidegate.iam.v1.PutSignInProviderRequest",
    ".tidegate.iam.v1.SetRootPasswordRequest",
    ".tidegate.audit.v1.CreateSinkRequest",
    ".tidegate.iam.v1.ImportHardwareTokenRequest",
    ".tidegate.peer.v1.Header",
    ".tidegate.peer.v1.CarriedCall",
    ".tidegate.peer.v1.CarryRequest",
    ".tidegate.peer.v1.CarryResponse",
    ".tidegate.peer.v1.GrantRequest",
    ".tidegate.peer.v1.GrantResponse",
    ".tidegate.peer.v1.DayKey",
];

/// All protocol files below a folder, in the order of their names.
fn protocols(folder: &Path) -> Vec<PathBuf> {
    let mut entries: Vec<PathBuf> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    entries.sort();
    let below = |path: PathBuf| if path.is_dir() { protocols(&path) } else { vec![path] };
    entries
        .into_iter()
        .flat_map(below)
        .filter(|p| p.extension() == Some("proto".as_ref()))
        .collect()
}

/// Generates the code and the descriptors into a folder.
fn generate(into: &Path) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto");
    let descriptors = protox::compile(protocols(&root), [&root]).unwrap();
    fs::write(into.join("descriptors.bin"), descriptors.encode_to_vec()).unwrap();
    tonic_prost_build::configure()
        .out_dir(into)
        .bytes(".")
        .btree_map(".")
        .build_transport(true)
        .skip_debug(SECRET)
        .compile_fds(descriptors)
        .unwrap();
}

/// The names and contents of the files in a folder.
fn contents(folder: &Path) -> Vec<(String, Vec<u8>)> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap());
    let mut all: Vec<_> = entries
        .map(|e| (e.file_name().into_string().unwrap(), fs::read(e.path()).unwrap()))
        .collect();
    all.sort();
    all
}

#[test]
fn the_generated_code_is_that_of_the_protocol_files() {
    let checked_in = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/proto/src/generated");
    if env::var_os(WRITE).is_some() {
        for (name, _) in contents(&checked_in) {
            fs::remove_file(checked_in.join(name)).unwrap();
        }
        generate(&checked_in);
        return;
    }
    let fresh = tempfile::tempdir().unwrap();
    generate(fresh.path());
    let (old, new) = (contents(&checked_in), contents(fresh.path()));
    let changed: Vec<&str> = new
        .iter()
        .filter(|file| !old.contains(file))
        .chain(old.iter().filter(|(name, _)| new.iter().all(|(other, _)| other != name)))
        .map(|(name, _)| name.as_str())
        .collect();
    assert!(changed.is_empty(), "run `cargo xtask generate`: out of date are {changed:?}");
}
