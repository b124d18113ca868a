//! Checks that everything derived from `proto/` is current: the code in `crates/base/proto`, the
//! action catalog, the permissions reference and the list of stability levels. With
//! `cargo xtask generate`, writes them instead.
//!
//! The code is checked in so that building Tidegate does not build a protobuf compiler. This test
//! belongs to `xtask`, not `crates/base/proto`, because it must run even when the generated code
//! does not compile.

#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

mod actions;
mod declarations;
mod rust;
mod stability;
mod validation;

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use prost::Message;
use protox::Compiler;

use crate::declarations::Api;

/// Set by `cargo xtask generate` to write the files instead of checking them.
const WRITE: &str = "TIDEGATE_GENERATE";

const CODE: &str = "crates/base/proto/src/generated";
const CATALOG: &str = "crates/policy/engine/data/tidegate.txt";
const REFERENCE: &str = "docs/reference/permissions.md";
const POLICY: &str = "docs/reference/compatibility.md";

/// The files that only define options. prost drops custom options from descriptors, so neither the
/// generated code nor server reflection needs them.
const OPTION_FILES: [&str; 2] =
    ["tidegate/options/v1/options.proto", "google/protobuf/descriptor.proto"];

/// Messages that contain signatures, secrets or signing keys. They get no derived `Debug`, so that
/// they cannot be logged.
const SECRET_MESSAGES: [&str; 21] = [
    ".tidegate.change.v1.Step",
    ".tidegate.change.v1.StepResult",
    ".tidegate.gateway.v1.Credential",
    ".tidegate.gateway.v1.MultiplexRequest",
    ".tidegate.gateway.v1.SignedString",
    ".tidegate.iam.v1.CreatedAccessKey",
    ".tidegate.iam.v1.PutSignInProviderRequest",
    ".tidegate.iam.v1.SetRootPasswordRequest",
    ".tidegate.audit.v1.CreateSinkRequest",
    ".tidegate.iam.v1.ImportAccessKeyRequest",
    ".tidegate.iam.v1.ImportHardwareTokenRequest",
    ".tidegate.peer.v1.Fragment",
    ".tidegate.peer.v1.MethodCall",
    ".tidegate.peer.v1.Answer",
    ".tidegate.peer.v1.Header",
    ".tidegate.peer.v1.ForwardedCall",
    ".tidegate.peer.v1.ForwardCallRequest",
    ".tidegate.peer.v1.ForwardCallResponse",
    ".tidegate.peer.v1.GrantRequest",
    ".tidegate.peer.v1.GrantResponse",
    ".tidegate.peer.v1.DayKey",
];

/// The packages that get server stubs. A node serves the public API from its operation registry and
/// needs only `peer`. The agent implements `decision`, and the client's tests mock the others.
const SERVER_PACKAGES: [&str; 6] = ["change", "cluster", "decision", "peer", "propagation", "sts"];

/// Recursively lists the `.proto` files in a directory, sorted.
fn proto_files(dir: &Path) -> Vec<PathBuf> {
    let mut entries: Vec<PathBuf> =
        fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    entries.sort();
    let expand = |path: PathBuf| if path.is_dir() { proto_files(&path) } else { vec![path] };
    entries
        .into_iter()
        .flat_map(expand)
        .filter(|p| p.extension() == Some("proto".as_ref()))
        .collect()
}

/// Generates the code and the descriptors into a directory.
fn generate(compiler: &Compiler, api: &Api, out_dir: &Path) {
    fs::write(out_dir.join("operations.rs"), rust::operations(api)).unwrap();
    let mut descriptors = compiler.file_descriptor_set();
    descriptors.file.retain(|file| !OPTION_FILES.contains(&file.name()));
    for file in &mut descriptors.file {
        file.dependency.retain(|name| !OPTION_FILES.contains(&name.as_str()));
    }
    fs::write(out_dir.join("descriptors.bin"), descriptors.encode_to_vec()).unwrap();
    let compile = |out_dir: &Path, with_servers| {
        tonic_prost_build::configure()
            .out_dir(out_dir)
            .bytes(".")
            .btree_map(".")
            .build_server(with_servers)
            .build_transport(true)
            .skip_debug(SECRET_MESSAGES)
            .compile_fds(descriptors.clone())
            .unwrap();
    };
    // The generator builds servers for all packages or for none.
    let with_servers = tempfile::tempdir().unwrap();
    compile(with_servers.path(), true);
    compile(out_dir, false);
    for name in SERVER_PACKAGES.map(|package| format!("tidegate.{package}.v1.rs")) {
        fs::copy(with_servers.path().join(&name), out_dir.join(name)).unwrap();
    }
}

/// Returns the names and contents of a directory's files.
fn contents(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap());
    let mut all: Vec<_> = entries
        .map(|e| (e.file_name().into_string().unwrap(), fs::read(e.path()).unwrap()))
        .collect();
    all.sort();
    all
}

#[test]
fn generated_code_is_up_to_date() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let (protos, checked_in) = (root.join("proto"), root.join(CODE));
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap();
    let mut compiler = Compiler::new([&protos]).unwrap();
    compiler.include_source_info(true).include_imports(true);
    compiler.open_files(proto_files(&protos)).unwrap();
    let api = Api::read(&compiler.descriptor_pool()).unwrap();
    let texts = [
        (CATALOG, actions::catalog(&api).unwrap()),
        (REFERENCE, actions::reference(&api, &read(REFERENCE)).unwrap()),
        (POLICY, stability::policy(&compiler.descriptor_pool(), &read(POLICY)).unwrap()),
    ];
    if env::var_os(WRITE).is_some() {
        for (name, _) in contents(&checked_in) {
            fs::remove_file(checked_in.join(name)).unwrap();
        }
        generate(&compiler, &api, &checked_in);
        for (path, text) in &texts {
            fs::write(root.join(path), text).unwrap();
        }
        return;
    }
    let fresh = tempfile::tempdir().unwrap();
    generate(&compiler, &api, fresh.path());
    let (old, new) = (contents(&checked_in), contents(fresh.path()));
    let changed: Vec<&str> = new
        .iter()
        .filter(|file| !old.contains(file))
        .chain(old.iter().filter(|(name, _)| new.iter().all(|(other, _)| other != name)))
        .map(|(name, _)| name.as_str())
        .chain(texts.iter().filter(|(path, text)| read(path) != *text).map(|(path, _)| *path))
        .collect();
    assert!(changed.is_empty(), "run `cargo xtask generate`; out of date: {changed:?}");
}
