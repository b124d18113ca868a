//! Syntax rules for resource control policies (AWS, "RCP syntax").

use super::{SyntaxError, syntax_error};
use crate::{
    LintCode,
    document::{ActionBlock, PrincipalBlock, ResourceBlock, Statement, StatementEffect},
};

/// Rejects a statement that is invalid in an RCP. A statement must deny specific services' actions
/// to `"Principal": "*"`. The only valid allow is that of `RCPFullAWSAccess`.
pub(super) fn check(statement: &Statement) -> Result<(), SyntaxError> {
    let everyone = |list: &[(Box<str>, Box<str>)]| matches!(list, [(_, value)] if &**value == "*");
    let Statement { principals, actions, resources, .. } = statement;
    let reject = |code, expected: &str, found: &str| {
        let expected = format!("{expected} in a resource control policy");
        syntax_error(code, statement.span, expected, found)
    };
    if !matches!(principals, PrincipalBlock::Principal(list) if everyone(list)) {
        let expected = "`\"Principal\": \"*\"`";
        return reject(LintCode::RcpSyntaxErrorPrincipal, expected, "a different principal");
    }
    let ActionBlock::Action(actions) = actions else {
        return reject(LintCode::RcpSyntaxErrorNotAction, "`Action`", "`NotAction`");
    };
    let every_action = actions.iter().any(|action| action.bytes().all(|b| b == b'*'));
    if statement.effect == StatementEffect::Deny {
        return if every_action {
            reject(LintCode::RcpSyntaxErrorAction, "service-specific actions", "`*`")
        } else {
            Ok(())
        };
    }
    let every_resource =
        matches!(resources, ResourceBlock::Resource(list) if list.iter().all(|r| &**r == "*"));
    if every_action && every_resource && statement.conditions.is_empty() {
        return Ok(());
    }
    reject(LintCode::RcpSyntaxErrorAllow, "`Deny` (or a full-access `Allow`)", "`Allow`")
}
