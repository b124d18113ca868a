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
    let (span, Statement { principals, actions, resources, .. }) = (statement.span, statement);
    match principals {
        PrincipalBlock::Principal(list) if everyone(list) => {}
        _ => {
            return syntax_error(
                LintCode::RcpSyntaxErrorPrincipal,
                span,
                "`\"Principal\": \"*\"` in a resource control policy",
                "a different principal",
            );
        }
    }
    let ActionBlock::Action(actions) = actions else {
        return syntax_error(
            LintCode::RcpSyntaxErrorNotAction,
            span,
            "`Action` in a resource control policy",
            "`NotAction`",
        );
    };
    let every_action = actions.iter().any(|action| action.bytes().all(|b| b == b'*'));
    if statement.effect == StatementEffect::Deny {
        return if every_action {
            syntax_error(
                LintCode::RcpSyntaxErrorAction,
                span,
                "service-specific actions in a resource control policy",
                "`*`",
            )
        } else {
            Ok(())
        };
    }
    let every_resource =
        matches!(resources, ResourceBlock::Resource(list) if list.iter().all(|r| &**r == "*"));
    if every_action && every_resource && statement.conditions.is_empty() {
        return Ok(());
    }
    syntax_error(
        LintCode::RcpSyntaxErrorAllow,
        span,
        "`Deny` (or a full-access `Allow`) in a resource control policy",
        "`Allow`",
    )
}
