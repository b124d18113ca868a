//! Fails if the test misses a command or a flag in `--help`, or has checked no results of one.

use std::collections::{BTreeMap, BTreeSet};

use super::run::{Run, command};

/// The analysis commands, and the kinds of results that each must have produced.
const ANALYSES: &[(&str, &[&str])] = &[
    ("compare", &["proof", "finding", "witness"]),
    ("who-can", &["proof", "finding", "witness"]),
    ("what-can", &["proof", "finding"]),
    ("external", &["proof", "finding", "witness"]),
    ("escalation", &["proof", "finding", "witness"]),
    ("review", &["proof", "finding", "trusted"]),
    ("explain", &["allowed", "denied"]),
    ("test", &["allowed", "denied"]),
    ("simulate", &["allowed", "denied"]),
];

/// The commands that claim nothing about who has access.
const OTHER_COMMANDS: &[&str] = &[
    "create",
    "get",
    "delete",
    "list",
    "add-version",
    "get-version",
    "versions",
    "set-default",
    "delete-version",
    "entities",
    "check",
    "lint",
    "context-keys",
    "export-script",
    "generate",
    "help",
];

/// The flags that run Terraform. `release/test_review_terraform.py` covers them.
const TERRAFORM_FLAGS: &[&str] = &["--resolve", "--var-file", "--terraform"];

/// The flags that change only how a result is shown.
const PRESENTATION_FLAGS: &[&str] = &[
    "what-can --expand",
    "escalation --all",
    "escalation --format",
    "review --format",
    "test --all",
    "test --junit",
];

/// The flags that read from a cluster. `test_explain.py` checks `--registry` against a gateway, and
/// `test_service_definitions.py` covers `--online`.
const CLUSTER_FLAGS: &[&str] = &["--registry", "--online"];

/// The flags that read logs. `test_trail.py` covers them.
const LOG_FLAGS: &[&str] = &["--trail"];

#[derive(Default)]
pub(super) struct Coverage {
    /// Entries such as `compare --kind`.
    flags: BTreeSet<String>,
    results: BTreeMap<(String, &'static str), usize>,
}

impl Coverage {
    pub(super) fn add(&mut self, run: &Run) {
        for args in &run.commands {
            let (name, rest) = args.split_once(' ').unwrap();
            let flags = rest.split(' ').filter(|word| word.starts_with("--"));
            self.flags.extend(flags.map(|flag| format!("{name} {flag}")));
        }
        for result in &run.results {
            *self.results.entry(result.clone()).or_default() += 1;
        }
    }

    pub(super) fn check(&self) {
        println!("checked: {:?}", self.results);
        let mut missing = subcommands();
        assert!(missing.len() > ANALYSES.len(), "failed to parse the help: {missing:?}");
        missing.retain(|name| !OTHER_COMMANDS.contains(&name.as_str()));

        for &(name, results) in ANALYSES {
            missing.retain(|other| other != name);
            for flag in flags(name) {
                let entry = format!("{name} {flag}");
                let is_exempt = flag == "--help"
                    || CLUSTER_FLAGS.contains(&flag.as_str())
                    || TERRAFORM_FLAGS.contains(&flag.as_str())
                    || LOG_FLAGS.contains(&flag.as_str())
                    || PRESENTATION_FLAGS.contains(&entry.as_str());
                if !is_exempt && !self.flags.contains(&entry) {
                    missing.push(entry);
                }
            }
            for &result in results {
                if !self.results.contains_key(&(name.to_owned(), result)) {
                    missing.push(format!("{name}: {result}"));
                }
            }
        }
        assert!(missing.is_empty(), "the random test does not cover {missing:?}");
    }
}

fn help(name: &str) -> String {
    String::from_utf8(command(name).arg("--help").env("NO_COLOR", "1").output().unwrap().stdout)
        .unwrap()
}

fn subcommands() -> Vec<String> {
    let help = help("");
    let section = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let names = section.map_while(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

fn flags(name: &str) -> Vec<String> {
    let help = help(name);
    let lines = help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
    let flags = lines.filter_map(|line| line.split([' ', '[', '=']).find(|w| w.starts_with("--")));
    let flags: Vec<String> = flags.map(str::to_owned).collect();
    assert!(flags.len() > 1, "failed to parse the help: {help}");
    flags
}
