//! Checks the CLI reference against the command definitions.

use std::fmt::Write as _;

use super::*;

#[test]
fn clap_definition_is_valid() {
    command().debug_assert();
}

/// Appends `text`, wrapped at 100 columns. The first line starts with `prefix`, and the others with
/// `indent`.
fn write_wrapped(page: &mut String, prefix: &str, indent: &str, text: &str) {
    const WIDTH: usize = 100;
    let mut words = text.split_whitespace();
    let mut line = format!("{prefix}{}", words.next().unwrap_or_default());
    for word in words {
        if line.chars().count() + 1 + word.chars().count() > WIDTH {
            writeln!(page, "{line}").unwrap();
            indent.clone_into(&mut line);
        } else {
            line.push(' ');
        }
        line.push_str(word);
    }
    writeln!(page, "{line}").unwrap();
}

fn write_reference(page: &mut String, path: &str, command: &mut clap::Command) {
    let arguments: Vec<_> = command
        .get_arguments()
        .filter(|a| !a.is_global_set() && !a.is_hide_set() && a.get_id() != "help")
        .cloned()
        .collect();
    if command.get_subcommands().next().is_none() || !arguments.is_empty() {
        writeln!(page, "\n## `{path}`\n").unwrap();
        let about = command.get_long_about().or(command.get_about());
        for line in about.map(ToString::to_string).unwrap_or_default().lines() {
            let text = line.trim_start();
            let indent = line.strip_suffix(text).unwrap_or_default();
            write_wrapped(page, indent, indent, text);
        }
        writeln!(page).unwrap();
        let usage = command.render_usage().to_string();
        for line in usage.trim_start_matches("Usage: ").lines() {
            write_wrapped(page, "    ", "        ", line);
        }
        if !arguments.is_empty() {
            writeln!(page).unwrap();
        }
        for a in &arguments {
            let name = a.get_long().map_or_else(|| format!("{}", a.get_id()), |l| format!("--{l}"));
            let help = argument_help(a);
            write_wrapped(page, "- ", "  ", &format!("`{name}`: {help}"));
        }
    }
    let names: Vec<String> = command
        .get_subcommands()
        .map(|c| c.get_name().to_owned())
        .filter(|n| n != "help")
        .collect();
    for name in names {
        let inner = command.find_subcommand_mut(&name).unwrap();
        write_reference(page, &format!("{path} {name}"), inner);
    }
}

/// Returns the full help of an argument on one line.
fn argument_help(arg: &clap::Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help());
    help.map(|help| help.to_string().replace("\n\n", ". ")).unwrap_or_default()
}

#[test]
fn cli_reference_is_up_to_date() {
    let mut root = command();
    root.build();
    let mut page = String::from(
        "# Command-line reference\n\n\
         This page is generated from the program's help. To update it, run\n\
         `TIDEGATE_UPDATE=1 cargo test -p tidegate --lib`.\n\n\
         Exit codes: 0 success or allowed, 1 error, 2 denied, 3 not yet propagated, 4 too stale,\n\
         5 check failed, 6 result unknown, 64 invalid usage.\n\
         Data goes to standard output; progress and errors go to standard error.\n\n\
         Global options:\n\n",
    );
    let globals = <GlobalOptions as clap::Args>::augment_args(clap::Command::new("x"));
    for a in globals.get_arguments() {
        let help = argument_help(a);
        let name = a.get_long().unwrap_or_default();
        write_wrapped(&mut page, "- ", "  ", &format!("`--{name}`: {help}"));
    }
    write_reference(&mut page, "tidegate", &mut root);
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/cli.md");
    if std::env::var_os("TIDEGATE_UPDATE").is_some() {
        std::fs::write(&path, &page).unwrap();
    }
    let on_disk = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        on_disk == page,
        "docs/reference/cli.md is stale: run this test with TIDEGATE_UPDATE=1"
    );
}

#[test]
fn dev_supports_a_dry_run_only_of_an_import() {
    for (line, expected) in [
        ("tidegate dev --seed a.toml --dry-run", true),
        ("tidegate --dry-run dev --import a", true),
        ("tidegate dev --dry-run", false),
        ("tidegate dev reset --dry-run", false),
    ] {
        let matches = command().try_get_matches_from(line.split(' ')).unwrap();
        assert_eq!(handles_dry_run(&matches), expected, "{line}");
    }
}
