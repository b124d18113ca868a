//! Recognizes the commands whose output a shell evaluates, even if they cannot be parsed.

use std::ffi::OsString;

use clap::ArgMatches;

/// Returns the command, and its subcommand if it has one.
fn names(matches: &ArgMatches) -> Option<(&str, Option<&str>)> {
    matches.subcommand().map(|(name, args)| (name, args.subcommand_name()))
}

/// Returns true for `env` and `dev env`.
pub(super) fn is_env(matches: &ArgMatches) -> bool {
    matches!(names(matches), Some(("env", _) | ("dev", Some("env"))))
}

/// Returns true if invalid `args` can have been meant as `env` or `dev env`.
pub(super) fn may_be_env(command: clap::Command, args: &[OsString]) -> bool {
    let partial = command.ignore_errors(true).try_get_matches_from(args).unwrap_or_default();
    match names(&partial) {
        // The error precedes the subcommand, or an option without a value has consumed it.
        None | Some(("dev", None)) => args.iter().any(|arg| arg == "env"),
        Some(_) => is_env(&partial),
    }
}
