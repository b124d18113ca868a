//! Layout of `--help`: commands are grouped under headings, and global options are listed once.
//!
//! clap cannot group subcommands, so this module renders the top-level list itself.

use std::fmt::Write as _;

use clap::{Arg, Command, builder::StyledStr};

/// Headings of the top-level help, each with its commands in display order. The first three are the
/// main uses of Tidegate. A name with a space is a subcommand that is worth listing on its own.
const GROUPS: &[(&str, &[&str])] = &[
    (
        "Run a cluster",
        &[
            "demo",
            "dev",
            "init",
            "node",
            "bootstrap",
            "join",
            "invite",
            "cluster",
            "status",
            "health",
            "doctor",
            "backup",
            "restore",
        ],
    ),
    (
        "Request decisions",
        &["authorize", "can-i", "explain", "plan", "wait", "propagation", "agent", "protocol"],
    ),
    ("Test under faults", &["dev races", "check"]),
    ("Stores, mocks and policy review", &["serve", "gateway", "dev run", "policy", "service"]),
    (
        "Identities and credentials",
        &[
            "login",
            "whoami",
            "env",
            "account",
            "user",
            "group",
            "role",
            "key",
            "changes",
            "sign-in",
            "hardware-token",
            "instance",
            "metadata",
            "resource",
        ],
    ),
    ("Audit and incident response", &["audit", "sink", "compliance", "quarantine", "recover-root"]),
    ("Shell", &["completions"]),
];

/// Shown in a command's help in place of the global options.
const GLOBAL_OPTIONS_HINT: &str =
    "Global options such as --profile, --at and --output are listed in `tidegate --help`.";

/// Applies the help layout to the complete command tree. Parsing is not affected.
pub(super) fn layout(root: Command) -> Command {
    let heading = *root.get_styles().get_header();
    let literal = *root.get_styles().get_literal();
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);

    let mut template = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        let _ = writeln!(template, "\n{heading}{title}:{heading:#}");
        for name in *names {
            let Some(command) = find(&root, name) else { continue };
            let about = command.get_about().map_or_default(StyledStr::to_string);
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(template, "\n{}{{after-help}}", global_options(&root).ansi());

    root.help_template(template).mut_args(hide_if_global).mut_subcommands(add_hint)
}

/// Returns the command at a path such as `dev races`.
fn find<'a>(root: &'a Command, path: &str) -> Option<&'a Command> {
    path.split(' ').try_fold(root, |parent, name| parent.find_subcommand(name))
}

/// Renders the global options. They are hidden in the command tree, because clap would otherwise
/// repeat them in the help of every command.
fn global_options(root: &Command) -> StyledStr {
    let options = root.get_arguments().filter(|arg| arg.is_global_set());
    Command::new("tidegate")
        .disable_help_flag(true)
        .args(options.map(|arg| arg.clone().help_heading("Global options")))
        .help_template("{all-args}")
        .render_help()
}

fn hide_if_global(arg: Arg) -> Arg {
    if arg.is_global_set() { arg.hide(true) } else { arg }
}

fn add_hint(command: Command) -> Command {
    let footer = match command.get_after_help() {
        Some(existing) => format!("{existing}\n\n{GLOBAL_OPTIONS_HINT}"),
        None => GLOBAL_OPTIONS_HINT.to_owned(),
    };
    command.after_help(footer).mut_subcommands(add_hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::command;

    fn help(args: &[&str]) -> String {
        let args = ["tidegate"].iter().chain(args).chain(&["--help"]);
        layout(command()).try_get_matches_from(args).unwrap_err().to_string()
    }

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let root = command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut defined: Vec<&str> = visible.map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| *names).copied().collect();
        assert!(grouped.iter().all(|path| find(&root, path).is_some()), "{grouped:?}");
        grouped.retain(|path| !path.contains(' '));
        defined.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, defined);
    }

    #[test]
    fn top_level_help_fits_on_two_screens() {
        let help = help(&[]);
        assert!(help.lines().count() <= 90, "{help}");
        assert!(help.lines().all(|line| line.chars().count() <= 100), "{help}");
    }

    #[test]
    fn global_options_are_listed_only_at_the_top_level() {
        assert!(help(&[]).contains("--save-profile <FILE>"));
        let nested = help(&["user", "create"]);
        assert!(!nested.contains("--save-profile <FILE>"), "{nested}");
        assert!(nested.contains("tidegate --help"), "{nested}");
    }
}
