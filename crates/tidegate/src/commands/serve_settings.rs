//! Passes the settings of `tidegate serve` through a backup, as environment variables.
//!
//! A flag is included as soon as it has a variable. If its value is a `FILE` that `serve` reads,
//! the backup also has the file's contents.

use std::{
    env,
    ffi::{OsStr, OsString},
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::Command,
};

use clap::{Arg, ArgMatches, Args as _, parser::ValueSource};
use tidegate_cli::{
    BoxError,
    commands::upstream::{KEY_ID_VARIABLE, SECRET_VARIABLE},
    standalone::saved::{self, BUCKET_VARIABLES, is_setting},
};
use tidegate_cluster::config::ServeSettings;

use super::serve::ServeArgs;

fn serve_command() -> clap::Command {
    ServeArgs::augment_args(clap::Command::new("serve"))
}

/// Returns the variable under which a backup has this argument.
fn variable(arg: &Arg) -> Option<&str> {
    arg.get_env()?.to_str().filter(|name| is_setting(name))
}

fn is_input_file(arg: &Arg) -> bool {
    arg.get_value_names().is_some_and(|names| names == ["FILE"]) && arg.get_id() != "access_log"
}

/// Returns the settings that the user has chosen. `matches` are those of the whole command line.
pub(super) fn capture(matches: &ArgMatches) -> ServeSettings {
    let mut settings = ServeSettings::default();
    let Some(matches) = matches.subcommand_matches("serve") else { return settings };
    for arg in serve_command().get_arguments() {
        let id = arg.get_id().as_str();
        let (Some(name), Some(values)) = (variable(arg), matches.get_raw(id)) else { continue };
        if matches.value_source(id) == Some(ValueSource::DefaultValue) {
            continue;
        }
        let value = values.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(",");
        if is_input_file(arg) {
            settings.files.insert(name.to_owned(), value.into());
        } else {
            settings.values.insert(name.to_owned(), value);
        }
    }
    let mut names = vec![KEY_ID_VARIABLE, SECRET_VARIABLE];
    if settings.values.values().any(|value| value.starts_with("s3://")) {
        names.extend(BUCKET_VARIABLES);
    }
    for name in names {
        if let Ok(value) = env::var(name) {
            settings.values.insert(name.to_owned(), value);
        }
    }
    settings
}

/// Runs this program again with the settings that a restore has saved, if the command is
/// `tidegate serve DIR` without an upstream. Returns if there are none to add.
///
/// Otherwise the saved settings are ignored, so that removing a flag always turns it off.
pub(super) fn restart_with_saved(root: clap::Command) -> Result<(), BoxError> {
    let Ok(matches) = root.ignore_errors(true).try_get_matches() else { return Ok(()) };
    let Some(matches) = matches.subcommand_matches("serve") else { return Ok(()) };
    let Some(dir) = matches.get_one::<PathBuf>("dir") else { return Ok(()) };
    let command = serve_command();
    let mut upstream = command.get_arguments().filter(|arg| arg.get_long() == Some("upstream"));
    if upstream.any(|arg| matches.contains_id(arg.get_id().as_str())) {
        return Ok(());
    }
    let mut added: Vec<(String, OsString)> = Vec::new();
    for (name, value) in saved::read(dir)? {
        if env::var_os(&name).is_some() {
            continue;
        }
        let arg = command.get_arguments().find(|arg| variable(arg) == Some(name.as_str()));
        let value =
            if arg.is_some_and(is_input_file) { dir.join(value).into() } else { value.into() };
        added.push((name, value));
    }
    if added.is_empty() {
        return Ok(());
    }
    Err(Command::new(env::current_exe()?).args(env::args_os().skip(1)).envs(added).exec().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_has_every_flag_that_a_later_start_uses() {
        let command = serve_command();
        let omitted = command.get_arguments().filter(|arg| variable(arg).is_none());
        let omitted: Vec<&str> = omitted.map(|arg| arg.get_id().as_str()).collect();
        assert_eq!(omitted, ["dir", "base_port"], "give the flag a TIDEGATE_SERVE_ variable");
    }

    #[test]
    fn captures_lists_switches_and_files_but_no_defaults() {
        let line = "tidegate serve dir --upstream=http://store --url=https://s3 --domain=a \
                    --domain=b --ignore-acls --upstream-ca=ca.pem --access-log=log";
        let root = clap::Command::new("tidegate").subcommand(serve_command());
        let settings = capture(&root.try_get_matches_from(line.split(' ')).unwrap());
        assert_eq!(settings.values["TIDEGATE_GATEWAY_DOMAIN"], "a,b");
        assert_eq!(settings.values["TIDEGATE_GATEWAY_IGNORE_ACLS"], "true");
        assert!(!settings.values.contains_key("TIDEGATE_GATEWAY_LISTEN"));
        assert_eq!(settings.files.keys().collect::<Vec<_>>(), ["TIDEGATE_GATEWAY_UPSTREAM_CA"]);
    }
}
