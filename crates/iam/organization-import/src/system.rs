//! The caller of an import's commands.

use tidegate_model::{CallerRef, Command, Envelope, command::caller_kind};

/// Wraps a command of the cluster itself. `account` is 0 for the directory.
pub fn envelope(account: u64, command: Command) -> Envelope {
    let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
    Envelope { account, caller, command: Some(command), ..Envelope::default() }
}
