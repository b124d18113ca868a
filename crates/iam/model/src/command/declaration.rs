//! The apply version and the [effects](Effect) of every command and sub-command.
//!
//! Security rules read these declarations instead of listing commands. There are no defaults and no
//! wildcard arms, so a new command, sub-command or resource kind does not compile without a row.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
#![expect(clippy::match_same_arms, reason = "each sub-command has its own row")]

/// Implements [`Declare`] for the command of each row.
macro_rules! declare {
    ($($command:ident($this:pat) => $declaration:expr,)*) => {
        $(impl super::Declare for crate::command::$command {
            fn declare(&self) -> Option<super::Declaration<'_>> {
                let $this = self;
                $declaration.into()
            }
        })*
    };
}

mod account;
mod cluster;

use super::Effect;
use crate::{Command, Envelope, Rejection};

/// The properties of a command that its safeguards depend on.
pub(crate) struct Declaration<'a> {
    /// The first [apply version](crate::version) that has the command.
    version: u32,
    effects: Vec<Effect<'a>>,
}

/// A command that has a [`Declaration`].
#[diagnostic::on_unimplemented(note = "add a row to a `declare!` table in `command/declaration/`")]
pub(crate) trait Declare {
    /// Returns `None` if the sub-command is missing, or unknown to this build.
    fn declare(&self) -> Option<Declaration<'_>>;
}

/// Declares a command that exists since apply version `version`.
fn since<const N: usize>(version: u32, effects: [Effect<'_>; N]) -> Declaration<'_> {
    Declaration { version, effects: effects.into() }
}

impl Declaration<'_> {
    /// Adds the declaration of an optional part of the same command.
    fn and(mut self, part: Option<Self>) -> Self {
        if let Some(part) = part {
            self.version = self.version.max(part.version);
            self.effects.extend(part.effects);
        }
        self
    }
}

impl Command {
    /// Returns the declared effects. An unknown sub-command has none, because it is never applied.
    pub fn effects(&self) -> Vec<Effect<'_>> {
        self.declare().map_or_else(Vec::new, |declaration| declaration.effects)
    }
}

impl Envelope {
    /// Returns the command if a Raft group at apply version `version` can apply it.
    ///
    /// # Errors
    ///
    /// A command that is too new gets the same error as one that this build cannot decode, so that
    /// voters with different builds agree on the outcome.
    pub fn supported_command(&self, version: u32) -> Result<&Command, Rejection> {
        let is_supported = |c: &&Command| c.declare().is_some_and(|d| d.version <= version);
        self.command.as_ref().filter(is_supported).ok_or_else(|| {
            Rejection::invalid(format!(
                "The request contains no command that apply version {version} supports. If an \
                 upgrade is in progress, try again when it has finished."
            ))
        })
    }
}
