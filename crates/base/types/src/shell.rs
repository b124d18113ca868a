//! Builds the shell commands that Tidegate suggests to people.
//!
//! A value in a command may have been chosen by an attacker, and the reader may be an operator.
//! Three programs interpret it: the terminal that shows it, the shell, and the program that it is
//! passed to. Never put a value into a command with `format!`.

use core::fmt::{self, Write as _};

use crate::text::is_unprintable;

/// Replaces a value that cannot be passed safely. The shell refuses to run the command.
const PLACEHOLDER: &str = "\"${VALUE:?type it yourself}\"";

fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_@+=:,./-".contains(c)
}

/// Returns a printable word that a POSIX shell expands to exactly `value`. Use it for a
/// path. For an argument, use [`Command`] or [`argument`].
pub fn quote(value: &str) -> String {
    // zsh expands a leading equals sign.
    if !value.is_empty() && !value.starts_with('=') && value.chars().all(is_plain) {
        return value.to_owned();
    }
    // In fish, a backslash can escape the closing quote.
    if !value.contains(|c| is_unprintable(c) || c == '\\') {
        return format!("'{}'", value.replace('\'', r"'\''"));
    }
    // Command substitution drops these.
    if value.contains('\0') || value.ends_with('\n') {
        return PLACEHOLDER.to_owned();
    }
    let mut word = String::from("\"$(printf '");
    for (at, byte) in value.bytes().enumerate() {
        if is_plain(char::from(byte)) && (at, byte) != (0, b'-') {
            word.push(char::from(byte));
        } else {
            let _ = write!(word, "\\{byte:03o}");
        }
    }
    word + "')\""
}

/// Returns the command that sets an environment variable. The value is always in quotes.
pub fn export(name: &'static str, value: &str) -> String {
    let word = quote(value);
    if word == value { format!("export {name}='{word}'") } else { format!("export {name}={word}") }
}

/// Quotes `value`, unless the AWS CLI would send the contents of a local file in its place.
fn quote_unless_file(value: &str) -> String {
    // The shorthand syntax loads a file with `Key@=file://path`.
    let is_file = |text: &str| {
        let text = text.trim_start_matches(|c: char| c.is_whitespace() || "'\"[".contains(c));
        text.starts_with("file://") || text.starts_with("fileb://")
    };
    let is_unsafe = is_file(value) || (value.contains('@') && value.split('=').any(is_file));
    if is_unsafe { PLACEHOLDER.to_owned() } else { quote(value) }
}

/// Quotes an argument that is safe at any position. A value that the program would take for an
/// option or a file to read becomes a placeholder. [`Command`] can pass more values.
pub fn argument(value: &str) -> String {
    if value.starts_with('-') { PLACEHOLDER.to_owned() } else { quote_unless_file(value) }
}

/// A command line for `tidegate` or the AWS CLI. Its text is safe to print and to run, whatever the
/// values are.
#[derive(Clone, Debug)]
#[must_use]
pub struct Command {
    program: &'static str,
    operands: String,
    options: String,
    /// True if an operand starts with a hyphen, and so has to follow `--`.
    needs_separator: bool,
}

impl Command {
    /// Starts a command with a program and its subcommands, such as `tidegate key set`.
    pub fn new(program: &'static str) -> Self {
        Self { program, operands: String::new(), options: String::new(), needs_separator: false }
    }

    /// Appends a positional argument.
    pub fn arg(mut self, value: &str) -> Self {
        self.needs_separator |= value.starts_with('-');
        self.operands.extend([" ", &quote_unless_file(value)]);
        self
    }

    /// Appends an option such as `--user-name`, unless `value` is empty.
    pub fn option(mut self, name: &'static str, value: &str) -> Self {
        if !value.is_empty() {
            let separator = if value.starts_with('-') { "=" } else { " " };
            self.options.extend([" ", name, separator, &quote_unless_file(value)]);
        }
        self
    }

    /// Appends fixed options, such as `--yes`, without quoting them.
    pub fn flag(mut self, text: &'static str) -> Self {
        self.options.extend([" ", text]);
        self
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { program, operands, options, needs_separator } = self;
        if *needs_separator {
            write!(f, "{program}{options} --{operands}")
        } else {
            write!(f, "{program}{operands}{options}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_expands_a_quoted_value_to_itself() {
        let values = ["", "a b", "$(id)`id`", "a';id #", "\\';id #", "-\u{1b}%s\n1\u{202e}!", "~"];
        for value in values {
            let word = quote(value);
            assert!(!word.contains(is_unprintable), "{word}");
            let script = format!("printf %s {word}");
            let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(output.stdout, value.as_bytes(), "{word}");
        }
    }

    #[test]
    fn a_value_is_never_an_option_or_a_file() {
        let command = |id, user| Command::new("t").arg(id).option("--user", user).to_string();
        assert_eq!(command("arn:a/b", "ada"), "t arn:a/b --user ada");
        assert_eq!(command("-a", "--at=b"), "t --user=--at=b -- -a");
        assert_eq!(command("a", ""), "t a");
        assert_eq!(command("a", "file://x"), format!("t a --user {PLACEHOLDER}"));
        for value in ["-a", "fileb://x", "Key=a,Value@= 'file://x'", "a\n", "a\0b"] {
            assert_eq!(argument(value), PLACEHOLDER);
        }
    }
}
