//! The state of one seed: its random numbers, its files and the commands that it ran.

use std::{fs, process::Command};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::Value;
use tempfile::TempDir;

pub(super) const DENIED: i32 = 2;
pub(super) const FINDING: i32 = 5;
pub(super) const UNKNOWN: i32 = 6;
pub(super) const USAGE: i32 = 64;

pub(super) const ALLOW_UNKNOWN: &str = "--allow-unknown-actions";

const SERVICE: &str = r#"{"prefix": "docs", "description": "Documents",
  "resourceTypes": {"document": {"arn": "arn:aws:docs::${Account}:document/${Id}"}},
  "actions": {"Read": {"accessLevel": "Read", "resourceTypes": ["document"]}}}"#;
const DENY_ONLY: &str = r#"{"Statement": {"Effect": "Deny", "Action": "sns:*", "Resource": "*"}}"#;

/// Returns the command `tidegate policy` with the words in `args`.
pub(super) fn command(args: &str) -> Command {
    let built = || env!("CARGO_BIN_EXE_tidegate").into();
    let mut command = Command::new(std::env::var_os("TIDEGATE_PROGRAM").unwrap_or_else(built));
    command.arg("policy").args(args.split_whitespace());
    command
}

pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

pub(super) struct Output {
    pub(super) code: i32,
    /// `Null` if the command printed no result.
    pub(super) json: Value,
    pub(super) stderr: String,
}

pub(super) struct Run {
    rng: StdRng,
    dir: TempDir,
    pub(super) round: usize,
    /// The arguments of each command so far.
    pub(super) commands: Vec<String>,
    /// The name of a command, and a kind of result that was checked for it.
    pub(super) results: Vec<(String, &'static str)>,
}

impl Run {
    pub(super) fn new(seed: usize, round: usize) -> Self {
        let (rng, dir) = (StdRng::seed_from_u64(seed as u64), tempfile::tempdir().unwrap());
        let run = Self { rng, dir, round, commands: Vec::new(), results: Vec::new() };
        run.write("service.json", SERVICE);
        run.write("deny-only.json", DENY_ONLY);
        run
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.rng.random_range(0..limit)
    }

    pub(super) fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    /// Decides whether to use an optional flag. The first round uses all of them.
    pub(super) fn uses_flag(&mut self) -> bool {
        self.round == 0 || self.chance(50)
    }

    /// Returns `flag` or an empty string.
    pub(super) fn optional(&mut self, flag: &str) -> String {
        if self.uses_flag() { flag.to_owned() } else { String::new() }
    }

    pub(super) fn write(&self, name: &str, contents: &str) {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, contents).unwrap();
    }

    /// Runs a command that may fail.
    pub(super) fn execute(&mut self, args: &str) -> Output {
        let needs_service = args.contains("docs:") && !args.contains(ALLOW_UNKNOWN);
        let takes_service = !args.starts_with("review") && !args.contains("--service");
        let has_service = takes_service && (self.round.is_multiple_of(2) || needs_service);
        let args =
            format!("{args} -o json{}", if has_service { " --service service.json" } else { "" });
        let output = command(&args).current_dir(self.dir.path()).output().unwrap();
        self.commands.push(args);
        Output {
            code: output.status.code().unwrap(),
            json: serde_json::from_slice(&output.stdout).unwrap_or_default(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// Runs a command that must print a result.
    pub(super) fn analyze(&mut self, args: &str) -> Output {
        let output = self.execute(args);
        assert!(!output.json.is_null(), "exit code {}: {}", output.code, output.stderr);
        output
    }

    /// Checks that a command that takes SCPs rejects a level under which every claim would hold.
    pub(super) fn check_deny_only_level(&mut self, args: &str) {
        if args.contains("--scp") {
            let Output { code, stderr, .. } = self.execute(&format!("{args} --scp deny-only.json"));
            let is_rejected = matches!(code, 1 | USAGE) && stderr.contains("FullAWSAccess");
            assert!(is_rejected, "an SCP level without an allow: exit code {code}: {stderr}");
        }
    }

    /// Removes `account` from the organization export at `path`, and checks that no command passes.
    pub(super) fn check_unread(&mut self, path: &str, account: &str, commands: &[String]) {
        fs::remove_file(self.dir.path().join(format!("{path}/accounts/{account}.json"))).unwrap();
        self.write(&format!("{path}/unread.txt"), &format!("{account} AccessDenied\n"));
        for args in commands {
            let Output { code, stderr, .. } = self.execute(args);
            assert!(matches!(code, FINDING | UNKNOWN), "unread account: code {code}: {stderr}");
        }
    }

    /// Counts a result of the latest command.
    pub(super) fn count(&mut self, result: &'static str) {
        let name = self.commands.last().unwrap().split(' ').next().unwrap();
        self.results.push((name.to_owned(), result));
    }

    /// Checks the result for a claim that there is no request of some kind.
    pub(super) fn check_claim(&mut self, result: &Value, counterexample: Option<&String>) {
        match text(result) {
            "proved" => {
                assert!(counterexample.is_none(), "false proof: {counterexample:?}");
                self.count("proof");
            }
            "refuted" => self.count("finding"),
            other => assert_eq!(other, "unknown"),
        }
    }

    /// Keeps the directory, and returns the shell commands that ran in it.
    pub(super) fn keep_files(self) -> String {
        let mut lines = vec![format!("  cd {}", self.dir.keep().display())];
        lines.extend(self.commands.iter().map(|args| format!("  tidegate policy {args}")));
        lines.join("\n")
    }
}

/// Checks an exit code against the results of the claims that `--fail-on` selects, out of `all`.
pub(super) fn check_exit_code(code: i32, selected: &[&str], all: &[&str]) {
    let expected: &[i32] = match selected {
        [] if all.contains(&"unknown") => &[UNKNOWN],
        // A refuted claim can have unknown parts.
        [] if all.contains(&"refuted") => &[0, UNKNOWN],
        _ if selected.contains(&"refuted") => &[FINDING],
        _ if selected.contains(&"unknown") => &[UNKNOWN],
        _ => &[0],
    };
    assert!(expected.contains(&code), "exit code {code} for {selected:?} of {all:?}");
}
