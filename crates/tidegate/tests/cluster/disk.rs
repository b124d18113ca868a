//! Per-test file systems on loop devices. Requires root and e2fsprogs.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

/// Runs a program and returns its stdout.
fn run(program: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(program).args(arguments).output();
    let output = output.map_err(|e| format!("failed to run {program}: {e}"))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    } else {
        Err(format!("{program} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr).trim()))
    }
}

fn requirements(error: &str) -> String {
    format!(
        "{error} (this test needs root, a free loop device and e2fsprogs; \
         leave it out with `--skip privileged::`)"
    )
}

fn path_str(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// A mounted image. Dropping it unmounts the image and releases the loop device.
#[derive(Debug)]
pub(crate) struct Mounted {
    pub(crate) path: PathBuf,
}

impl Drop for Mounted {
    fn drop(&mut self) {
        if run("umount", &[path_str(&self.path)]).is_err() {
            // A process may still be exiting.
            let _best_effort = run("umount", &["--lazy", path_str(&self.path)]);
        }
    }
}

/// Creates an empty ext4 image.
pub(crate) fn make_image(image: &Path, bytes: u64) -> Result<(), String> {
    let file = fs::File::create(image).map_err(|e| e.to_string())?;
    file.set_len(bytes).map_err(|e| e.to_string())?;
    run("mkfs.ext4", &["-q", "-F", path_str(image)]).map(drop).map_err(|e| requirements(&e))
}

/// Mounts an image with direct I/O, so that data in the page cache is absent from the image, as on
/// a real disk.
pub(crate) fn mount(image: &Path, mount_point: &Path, options: &str) -> Result<Mounted, String> {
    fs::create_dir_all(mount_point).map_err(|e| e.to_string())?;
    let device = run("losetup", &["--find", "--show", "--direct-io=on", path_str(image)])
        .map_err(|e| requirements(&e))?;
    let mounted = run("mount", &["-t", "ext4", "-o", options, &device, path_str(mount_point)]);
    // The device is now released automatically on unmount.
    run("losetup", &["--detach", &device])?;
    mounted.map(|_| Mounted { path: mount_point.to_path_buf() }).map_err(|e| requirements(&e))
}

/// Runs `work` while the file system is frozen.
pub(crate) fn while_frozen(file_system: &Mounted, work: impl FnOnce()) {
    struct Thaw<'a>(&'a Path);
    impl Drop for Thaw<'_> {
        fn drop(&mut self) {
            run("fsfreeze", &["--unfreeze", path_str(self.0)]).unwrap();
        }
    }
    // Guard against freezing the parent file system.
    let device = |path: &Path| fs::metadata(path).unwrap().dev();
    assert_ne!(device(&file_system.path), device(file_system.path.parent().unwrap()));
    run("fsfreeze", &["--freeze", path_str(&file_system.path)]).unwrap();
    let _thaw = Thaw(&file_system.path);
    work();
}

/// Aborts the file system, as ext4 does after a disk error. All later writes fail.
pub(crate) fn abort(file_system: &Mounted) {
    run("mount", &["-o", "remount,abort", path_str(&file_system.path)]).unwrap();
}

/// Copies an image, keeping it sparse.
pub(crate) fn copy(from: &Path, to: &Path) {
    run("cp", &["--sparse=always", path_str(from), path_str(to)]).unwrap();
}

/// Creates an ext4 image and mounts it. Fails the test on a machine that cannot do so.
pub(crate) fn create(image: &Path, bytes: u64, mount_point: &Path, options: &str) -> Mounted {
    make_image(image, bytes).unwrap();
    mount(image, mount_point, options).unwrap()
}
