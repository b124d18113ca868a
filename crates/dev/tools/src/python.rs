//! Selection of the Python interpreter that runs moto and the SAM translator.

use std::env;
use std::path::{Path, PathBuf};

/// Returns `TIDEGATE_PYTHON`, the interpreter of the virtual environment that has this executable,
/// the interpreter of `moto_server` on `PATH`, or `python3`, in that order.
pub(crate) fn interpreter() -> PathBuf {
    let configured = env::var_os("TIDEGATE_PYTHON").filter(|path| !path.is_empty());
    configured
        .map(PathBuf::from)
        .or_else(|| in_environment_of(&env::current_exe().ok()?))
        .or_else(of_moto_server)
        .unwrap_or_else(|| "python3".into())
}

fn in_environment_of(program: &Path) -> Option<PathBuf> {
    let program = program.canonicalize().ok()?;
    let bin = program.parent()?;
    bin.with_file_name("pyvenv.cfg").is_file().then(|| bin.join("python"))
}

fn of_moto_server() -> Option<PathBuf> {
    let script = env::split_paths(&env::var_os("PATH")?)
        .map(|dir| dir.join("moto_server"))
        .find(|script| script.is_absolute() && script.is_file())?;
    in_environment_of(&script).or_else(|| {
        let text = std::fs::read_to_string(&script).ok()?;
        let mut shebang = text.lines().next()?.strip_prefix("#!")?.split_whitespace();
        shebang.find(|word| word.contains("python")).map(PathBuf::from)
    })
}
