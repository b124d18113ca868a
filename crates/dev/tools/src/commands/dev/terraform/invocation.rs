//! Finds the state that a Terraform command would use.

use std::path::PathBuf;

use serde_json::Value;

/// The subcommands that never write state. An unknown one is assumed to.
const STATELESS: [&str; 9] =
    ["", "fmt", "get", "login", "logout", "metadata", "modules", "validate", "version"];
/// The options that name a state file to write.
const FILE_OPTIONS: [&str; 4] = ["state", "state-out", "backup", "backup-out"];
/// The settings with which the S3 backend can reach something other than the mock.
const OWN_S3_SETTINGS: [&str; 6] = [
    "access_key",
    "endpoint",
    "endpoints",
    "shared_config_files",
    "shared_credentials_file",
    "shared_credentials_files",
];
const STATE_FILE: &str = "terraform.tfstate";

/// A command's use of Terraform's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Use {
    None,
    /// It sets up the backend.
    Initializes,
    /// It can move or delete the state of any workspace.
    Moves,
    /// It can change the state of the current workspace.
    Changes,
}

/// A command line of Terraform.
#[derive(Debug)]
pub(super) struct Invocation {
    /// The directory of the configuration.
    pub(super) dir: PathBuf,
    subcommand: String,
    /// The words after the subcommand, including those that variables add.
    arguments: Vec<String>,
}

/// Splits `-name=value` or `--name=value`. Returns `None` for a word that is not an option.
fn split_option(word: &str) -> Option<(&str, Option<&str>)> {
    let option = word.strip_prefix('-')?.trim_start_matches('-');
    Some(option.split_once('=').map_or((option, None), |(name, value)| (name, Some(value))))
}

fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Object(members) => members.values().any(is_set),
        other => other != "",
    }
}

impl Invocation {
    /// Parses the words after the program's name. `variable` reads the environment.
    pub(super) fn parse(words: &[String], variable: impl Fn(&str) -> Option<String>) -> Self {
        let count = words.iter().take_while(|word| word.starts_with('-')).count();
        let (options, rest) = words.split_at(count);
        let dir = options.iter().find_map(|word| word.strip_prefix("-chdir=")).unwrap_or(".");
        let subcommand = rest.first().cloned().unwrap_or_default();

        let mut arguments: Vec<_> = rest.iter().skip(1).cloned().collect();
        let own = format!("TF_CLI_ARGS_{}", subcommand.replace('-', "_"));
        let nested = format!("{own}_{}", arguments.first().map_or("", String::as_str));
        for name in ["TF_CLI_ARGS", &own, &nested.replace('-', "_")] {
            let text = variable(name).unwrap_or_default();
            arguments.extend(shlex::Shlex::new(&text));
        }
        Self { dir: dir.into(), subcommand, arguments }
    }

    fn has_option(&self, name: &str) -> bool {
        let mut options = self.arguments.iter().filter_map(|word| split_option(word));
        options.any(|(found, value)| found == name && value != Some("false"))
    }

    /// Returns the values of `-name=value` and `-name value`.
    fn values(&self, name: &str) -> Vec<&str> {
        let mut values = Vec::new();
        for (index, word) in self.arguments.iter().enumerate() {
            if let Some((found, value)) = split_option(word)
                && found == name
            {
                values.extend(value.or(self.arguments.get(index + 1).map(String::as_str)));
            }
        }
        values
    }

    pub(super) fn state_use(&self) -> Use {
        match self.subcommand.as_str() {
            "init" if self.has_option("migrate-state") || self.has_option("force-copy") => {
                Use::Moves
            }
            "init" => Use::Initializes,
            "env" | "workspace" if self.arguments.iter().any(|word| word == "delete") => Use::Moves,
            name if STATELESS.contains(&name) => Use::None,
            _ => Use::Changes,
        }
    }

    /// Returns the local files that the command can write state to. `settings` are those that
    /// `terraform init` saved. Terraform itself fails if the configuration has another backend.
    ///
    /// # Errors
    ///
    /// Fails if the state is neither in a file nor in the mock.
    pub(super) fn state_files(
        &self,
        settings: &Value,
        workspace: &str,
    ) -> Result<Vec<PathBuf>, String> {
        let text = |pointer: &str| settings.pointer(pointer)?.as_str().filter(|t| !t.is_empty());
        let has_setting =
            |name: &&str| settings.pointer(&format!("/backend/config/{name}")).is_some_and(is_set);
        let is_local = match text("/backend/type").or(text("/state_store/type")) {
            None | Some("local") => true,
            Some("s3") if !OWN_S3_SETTINGS.iter().any(has_setting) => false,
            Some(kind) => {
                return Err(format!(
                    "refusing to run Terraform on the `{kind}` backend, whose state can describe \
                     real resources. Use a copy of the configuration without its `backend` or \
                     `cloud` block, and without `.terraform`"
                ));
            }
        };
        let named = FILE_OPTIONS.iter().flat_map(|name| self.values(name));
        // `-backup=-` disables the backup.
        let mut files: Vec<_> = named.filter(|name| !matches!(*name, "" | "-")).collect();
        let workspaces = text("/backend/config/workspace_dir").unwrap_or("terraform.tfstate.d");
        let of_workspace = match workspace {
            "" | "default" => text("/backend/config/path").unwrap_or(STATE_FILE).to_owned(),
            name => format!("{workspaces}/{name}/{STATE_FILE}"),
        };
        let states = self.values("state");
        if is_local && (states.is_empty() || states.contains(&"")) {
            files.push(&of_workspace);
        }
        Ok(files.into_iter().map(|file| self.dir.join(file)).collect())
    }
}

#[cfg(test)]
mod tests;
