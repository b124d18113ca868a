//! `tidegate sim`: launches the simulator. It is a separate binary because it replaces the
//! process's clock and random source, which the production binary must not be able to do.
//!
//! The command is deprecated, because no package contains that binary.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    process::ExitCode,
};

use tidegate_cli::BoxError;

/// Arguments of `tidegate sim`.
#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct SimArgs {
    /// Arguments passed to `tidegate-sim`; see `--help`
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGUMENTS")]
    arguments: Vec<OsString>,
}

/// The simulator binary is missing and cannot be built.
#[derive(Debug, thiserror::Error)]
#[error(
    "`{0}` not found and no source tree is available to build it: install it next to `tidegate`"
)]
struct SimulatorNotFound(String);

/// Returns the path of the simulator next to the current executable.
fn simulator_path(exe: &Path) -> PathBuf {
    exe.with_file_name(format!("tidegate-sim{}", std::env::consts::EXE_SUFFIX))
}

/// Returns the Cargo arguments that build the simulator next to `exe` with the same profile, or
/// `None` if `exe` is not in a Cargo target directory or the source tree is missing.
fn cargo_build_args(exe: &Path, source_tree: &Path) -> Option<Vec<OsString>> {
    let dir = exe.parent()?;
    let target = dir.parent()?;
    // Cargo writes `CACHEDIR.TAG` to every target directory.
    if !source_tree.join("Cargo.toml").is_file() || !target.join("CACHEDIR.TAG").is_file() {
        return None;
    }
    let profile = match dir.file_name()?.to_str()? {
        "debug" => "dev",
        profile => profile,
    };
    let cargo_args = ["build", "--quiet", "--package", "tidegate-sim", "--profile", profile];
    let mut cargo_args: Vec<OsString> = cargo_args.map(OsString::from).into();
    cargo_args.extend(["--manifest-path".into(), source_tree.join("Cargo.toml").into()]);
    cargo_args.extend(["--target-dir".into(), target.into()]);
    Some(cargo_args)
}

/// Runs the simulator and returns its exit code. Builds it on first use, since building `tidegate`
/// alone does not.
pub(crate) async fn run(args: SimArgs) -> Result<ExitCode, BoxError> {
    eprintln!(
        "warning: `tidegate sim` is deprecated; use `cargo xtask sim` in the source tree, or \
         `tidegate check --local 5` to test real nodes under faults"
    );
    let exe = std::env::current_exe()?;
    let simulator = simulator_path(&exe);
    if !simulator.is_file() {
        let source_tree = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let missing = || SimulatorNotFound(simulator.display().to_string());
        let cargo_args = cargo_build_args(&exe, &source_tree).ok_or_else(missing)?;
        eprintln!("Building the simulator (first use only).");
        let built = tokio::process::Command::new("cargo").args(cargo_args).status().await?;
        if !built.success() {
            return Err("failed to build the simulator".into());
        }
    }
    let status = tokio::process::Command::new(simulator).args(args.arguments).status().await?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builds_simulator_only_in_cargo_target_dir() {
        let dir = tempfile::tempdir().unwrap();
        let (source_tree, target) = (dir.path(), dir.path().join("target"));
        let exe = target.join("debug/tidegate");
        std::fs::create_dir(&target).unwrap();
        std::fs::write(source_tree.join("Cargo.toml"), "").unwrap();
        assert_eq!(cargo_build_args(&exe, source_tree), None, "not a Cargo target directory");
        std::fs::write(target.join("CACHEDIR.TAG"), "").unwrap();
        let cargo_args = cargo_build_args(&exe, source_tree).unwrap();
        assert!(
            cargo_args.contains(&"dev".into()) && cargo_args.contains(&target.into()),
            "{cargo_args:?}"
        );
        assert_eq!(
            cargo_build_args(Path::new("/usr/bin/tidegate"), source_tree),
            None,
            "an installed program"
        );
    }
}
