//! Reads and writes in a directory that an attacker has prepared.

use std::{
    fs,
    io::ErrorKind,
    os::unix::fs::{MetadataExt as _, symlink},
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

use super::*;

/// Returns a directory with the file `secret`, and the path of its hostile subdirectory.
fn hostile() -> (TempDir, PathBuf) {
    let outer = tempfile::tempdir().unwrap();
    let dir = outer.path().join("dir");
    fs::create_dir_all(dir.join("..2027")).unwrap();
    for name in ["../secret", "../other", ".env", "..2027/mounted"] {
        fs::write(dir.join(name), "text").unwrap();
    }
    for (name, target) in [
        ("link", "../secret"),
        ("broken", "../missing"),
        ("up", ".."),
        ("loop", "loop"),
        ("hidden", ".env"),
        ("..data", "..2027"),
        ("mounted", "..data/mounted"),
    ] {
        symlink(target, dir.join(name)).unwrap();
    }
    fs::hard_link(dir.join("../other"), dir.join("hard")).unwrap();
    assert!(Command::new("mkfifo").arg(dir.join("pipe")).status().unwrap().success());
    (outer, dir)
}

fn assert_unchanged(outer: &TempDir) {
    for name in ["secret", "other"] {
        assert_eq!(read_text(&outer.path().join(name)).unwrap(), "text");
    }
    assert_eq!(fs::read_dir(outer).unwrap().count(), 3);
}

#[test]
fn reads_stay_in_the_directory() {
    let (_outer, dir) = hostile();
    let input = InputDir::open(&dir).unwrap();
    for name in ["link", "broken", "up/secret", "../secret", "/dev/zero", "loop", "hidden", "pipe"]
    {
        let error = input.read(&dir.join(name)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData, "{name}");
    }
    input.entries(&dir.join("up")).unwrap_err();
    assert_eq!(input.read_text(&dir.join("mounted")).unwrap(), "text");
    assert_eq!(read_text(&dir.join("link")).unwrap(), "text");
}

#[test]
fn reads_are_limited() {
    let (_outer, dir) = hostile();
    let limits = Limits { file_bytes: 4, total_bytes: 8, entries: 2 };
    let input = InputDir::with_limits(&dir, limits).unwrap();
    fs::write(dir.join("large"), "12345").unwrap();
    input.read(&dir.join("large")).unwrap_err();
    for is_allowed in [true, true, false] {
        assert_eq!(input.read(&dir.join("mounted")).is_ok(), is_allowed);
        assert_eq!(input.entries(&dir.join("..data")).is_ok(), is_allowed);
    }
}

#[test]
fn writes_stay_in_the_directory() {
    let (outer, dir) = hostile();
    let output = OutputDir::open(&dir, Access::Private).unwrap();
    for name in [Path::new("up/secret"), Path::new("../new"), &outer.path().join("new")] {
        output.replace(name, b"new").unwrap_err();
    }
    symlink("../secret", dir.join("link.part")).unwrap();
    for name in ["link", "broken", "hard", "loop", "pipe"] {
        output.create(name).unwrap_err();
        output.append(name).unwrap_err();
        open_lock(&dir.join(name)).unwrap_err();
        output.replace(name, b"new").unwrap();
    }
    assert_unchanged(&outer);
}

#[test]
fn a_named_output_replaces_the_link() {
    for access in [Access::Private, Access::Shared] {
        let (outer, dir) = hostile();
        for path in ["link", "broken", "hard"].map(|name| dir.join(name)) {
            open_log(&path).unwrap_err();
            write(&path, b"longer", Access::Shared).unwrap();
            write(&path, b"new", access).unwrap();
            assert_eq!(read_text(&path).unwrap(), "new");
            assert!(access == Access::Shared || path.metadata().unwrap().mode() & 0o777 == 0o600);
        }
        assert_unchanged(&outer);
    }
}

#[test]
fn a_private_output_can_be_discarded() {
    write(Path::new("/dev/null"), b"secret", Access::Private).unwrap();
    write(Path::new("/dev/zero"), b"secret", Access::Private).unwrap_err();
}
