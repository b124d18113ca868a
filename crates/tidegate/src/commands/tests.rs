//! Checks the command definitions, and the CLI reference against them.

use std::{any::TypeId, collections::BTreeMap, fmt::Write as _};

use tidegate_cli::names::Name;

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

/// The first command that has an argument, by the argument's name and help.
type FirstUses = BTreeMap<(String, String), String>;

/// Describes each argument once. Later commands refer to the first for an option, and show a
/// positional argument only in their usage.
fn write_arguments(page: &mut String, path: &str, arguments: &[clap::Arg], seen: &mut FirstUses) {
    let (mut list, mut shared) = (String::new(), BTreeMap::<String, Vec<String>>::new());
    for a in arguments {
        let name = a.get_long().map_or_else(|| format!("{}", a.get_id()), |l| format!("--{l}"));
        let help = argument_help(a);
        let first = seen.entry((name.clone(), help.clone())).or_insert_with(|| path.to_owned());
        if first == path {
            write_wrapped(&mut list, "- ", "  ", &format!("`{name}`: {help}"));
        } else if !a.is_positional() {
            shared.entry(first.replacen("tidegate ", "", 1)).or_default().push(format!("`{name}`"));
        }
    }
    for (first, names) in shared {
        let link = format!("[`{first}`](#tidegate-{})", first.replace(' ', "-"));
        write_wrapped(&mut list, "- ", "  ", &format!("{}: see {link}", names.join(", ")));
    }
    if !list.is_empty() {
        write!(page, "\n{list}").unwrap();
    }
}

fn write_reference(
    page: &mut String,
    path: &str,
    command: &mut clap::Command,
    seen: &mut FirstUses,
) {
    let arguments: Vec<_> = command
        .get_arguments()
        .filter(|a| !a.is_global_set() && !a.is_hide_set() && a.get_id() != "help")
        .cloned()
        .collect();
    if command.get_subcommands().next().is_none() || !arguments.is_empty() {
        writeln!(page, "\n## `{path}`\n").unwrap();
        let about = command.get_long_about().or(command.get_about());
        for line in about.map_or_default(ToString::to_string).lines() {
            let text = line.trim_start();
            let indent = line.strip_suffix(text).unwrap_or_default();
            write_wrapped(page, indent, indent, text);
        }
        writeln!(page).unwrap();
        let usage = command.render_usage().to_string();
        for line in usage.trim_start_matches("Usage: ").lines() {
            write_wrapped(page, "    ", "        ", line);
        }
        write_arguments(page, path, &arguments, seen);
    }
    let names: Vec<String> = command
        .get_subcommands()
        .filter(|c| !c.is_hide_set())
        .map(|c| c.get_name().to_owned())
        .filter(|n| n != "help")
        .collect();
    for name in names {
        let inner = command.find_subcommand_mut(&name).unwrap();
        write_reference(page, &format!("{path} {name}"), inner, seen);
    }
}

/// Returns the full help of an argument on one line.
fn argument_help(arg: &clap::Arg) -> String {
    let help = arg.get_long_help().or(arg.get_help());
    help.map_or_default(|help| help.to_string().replace("\n\n", ". "))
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
         Name a user, role, group or managed policy as `ada`, `user/ada`, `user/PATH/ada` or an\n\
         ARN. An ambiguous name is an error. A lookup uses your own `iam:Get*` and `iam:List*`\n\
         permissions. `--agent`, and commands on single policy files, need a principal's ARN.\n\n\
         Global options:\n\n",
    );
    let globals = <GlobalOptions as clap::Args>::augment_args(clap::Command::new("x"));
    for a in globals.get_arguments() {
        let help = argument_help(a);
        let name = a.get_long().unwrap_or_default();
        write_wrapped(&mut page, "- ", "  ", &format!("`--{name}`: {help}"));
    }
    write_reference(&mut page, "tidegate", &mut root, &mut FirstUses::new());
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
fn a_dry_run_reaches_only_the_commands_that_handle_it() {
    for (line, expected) in [
        ("tidegate dev --seed a.toml --dry-run", true),
        ("tidegate --dry-run dev --import a", true),
        ("tidegate changes apply a.yaml --dry-run", true),
        ("tidegate dev --dry-run", false),
        ("tidegate dev reset --dry-run", false),
    ] {
        let matches = command().try_get_matches_from(line.split(' ')).unwrap();
        assert_eq!(handles_dry_run(&matches), expected, "{line}");
    }
}

/// Words that suggest that an argument names a principal, a group or a managed policy.
const ENTITY_WORDS: &str = "principal principals user users role roles group groups policy \
    policies boundary reviewer reviewers identity identities caller";

/// The text arguments that mention such a word but name no such entity, as the end of
/// `command argument`.
const NOT_NAMES: &[&str] = &[
    // Inline policies.
    "put-policy POLICY",
    "get-policy POLICY",
    "delete-policy POLICY",
    // Attributes of a principal, or of a request.
    " subject",
    " attribute",
    " principal_id",
    "user set type",
    // Email addresses, services and access keys.
    "account create EMAIL",
    " operator_email",
    "dev env service",
    "gateway import exclude",
    // Others.
    "review items search",
    "review assign search",
    "review keep search",
    "review revoke search",
    "instance register profile-name",
    "quarantine add reason",
    "sign-in put-provider PROVIDER_ARN",
];

/// Collects the text arguments that mention one of [`ENTITY_WORDS`], and whether each is a `Name`.
fn entity_arguments(path: &str, command: &clap::Command, found: &mut Vec<(String, bool)>) {
    for arg in command.get_arguments() {
        let parsed = arg.get_value_parser().type_id();
        let is_name = parsed == TypeId::of::<Name>();
        let values =
            arg.get_value_names().unwrap_or_default().iter().map(clap::builder::Str::as_str);
        let values = values.collect::<Vec<_>>().join(" ");
        let is_text = parsed == TypeId::of::<String>()
            && arg.get_action().takes_values()
            && arg.get_possible_values().is_empty()
            && !["FILE", "FILE,FILE", "ACCOUNT"].contains(&values.as_str());
        let help = arg.get_help().map_or_default(ToString::to_string);
        let text = format!("{} {values} {help}", arg.get_id()).to_lowercase();
        // Raft groups are not IAM groups.
        let text =
            if path.starts_with("tidegate cluster") { text.replace("group", "") } else { text };
        let mut words = text.split(|c: char| !c.is_alphanumeric());
        if is_name || is_text && words.any(|word| ENTITY_WORDS.split(' ').any(|w| w == word)) {
            found.push((format!("{path} {}", arg.get_id()), is_name));
        }
    }
    for inner in command.get_subcommands() {
        entity_arguments(&format!("{path} {}", inner.get_name()), inner, found);
    }
}

#[test]
fn arguments_that_name_an_entity_have_the_shared_type() {
    let mut found = Vec::new();
    entity_arguments("tidegate", &command(), &mut found);
    assert!(found.contains(&("tidegate explain principal".to_owned(), true)));
    let plain = found.iter().filter(|(_, is_name)| !is_name).map(|(path, _)| path.as_str());
    let plain: Vec<&str> = plain.collect();
    let new = plain.iter().filter(|path| !NOT_NAMES.iter().any(|end| path.ends_with(end)));
    let new: Vec<_> = new.collect();
    assert!(new.is_empty(), "use `names::Name`, or add to NOT_NAMES: {new:#?}");
    for end in NOT_NAMES {
        assert!(plain.iter().any(|path| path.ends_with(end)), "remove `{end}` from NOT_NAMES");
    }
}
