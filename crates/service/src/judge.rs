//! Judges the quarantines and void times that nodes write, wherever they come from.
//!
//! Every door, every list and the import into a group ask [`judge`]. See
//! `docs/adr/0017-limit-node-authority-to-its-accounts.md`.

use std::sync::Arc;

use tidegate_model::{
    AccountState, Resolved,
    region::{Claim, Quarantine, ROOT_ENTITY, Target, may_quarantine, target_kind},
};
use tidegate_policy::{AccountId, Action, Arn, Context, PrincipalKind, Request};

use crate::{View, contain::operator};

/// Says of each claim about `account` if it counts in this view.
///
/// Nothing of a distrusted node counts. A node that speaks for the account is believed. For any other
/// writer the issuer and the target are looked up.
pub fn judge(view: &View, account: &AccountState) -> impl Fn(Claim<'_>) -> bool {
    move |claim| {
        let writer = match claim {
            Claim::Quarantine(quarantine) | Claim::Imported(quarantine) => quarantine.node,
            Claim::Void(writer, _) => writer.0,
        };
        let speaks = || view.directory.speaks_for(writer, account.id());
        let is_operators = account.id().as_u64() == operator(view);
        match claim {
            _ if view.directory.is_distrusted(writer) => false,
            // Nobody could lift it.
            Claim::Quarantine(q) | Claim::Imported(q) if is_operators && q.is_of_account() => false,
            Claim::Imported(_) => true,
            Claim::Quarantine(quarantine) => speaks() || is_borne_out(view, account, quarantine),
            Claim::Void(_, void) => {
                let may = |of: AccountId| of == account.id() || of.as_u64() == operator(view);
                account.has_role(&void.role)
                    && (speaks()
                        || entitled(view, &void.issuer, "tidegate:VoidSessions").is_some_and(may))
            }
        }
    }
}

fn is_borne_out(view: &View, account: &AccountState, quarantine: &Quarantine) -> bool {
    let Some(target) = &quarantine.target else { return false };
    let (of_root, operator) = (reaches_root(account, target), operator(view));
    // The operator's root user is the way back from a node that was taken.
    if of_root && quarantine.account == operator {
        return false;
    }
    entitled(view, &quarantine.issuer_principal, "tidegate:Quarantine").is_some_and(|issuer| {
        may_quarantine(issuer.as_u64(), quarantine.account, target, of_root, operator).is_ok()
    })
}

/// True if a target covers the root user or one of its keys, whatever kind it says that it is.
fn reaches_root(account: &AccountState, target: &Target) -> bool {
    target.kind == target_kind::ROOT
        || target.id == ROOT_ENTITY
        || account.access_key(&target.id).is_some_and(|key| key.user.is_empty())
}

fn principal(state: &AccountState, arn: &Arn) -> Option<Arc<Resolved>> {
    match arn.resource().split('/').collect::<Vec<_>>().as_slice() {
        ["root"] => Some(state.root()),
        ["user", .., name] => state.user_resolved(&name.to_ascii_lowercase()),
        ["role", .., name] | ["assumed-role", name, _] => {
            state.role_resolved(&state.role(name)?.value.id, "issuer")
        }
        _ => None,
    }
}

/// The account of an issuer who exists and has an allow for the action. Conditions are not asked: only
/// the writer saw the call.
fn entitled(view: &View, issuer: &str, action: &str) -> Option<AccountId> {
    let arn = Arn::parse(issuer).ok()?;
    let state = view.account(arn.account_id()?).ok()?;
    let found = principal(state, &arn)?;
    let (action, context) = (Action::parse(action).ok()?, Context::default());
    let request = Request::new(&found.principal, &action, "*", &context);
    let may = found.principal.kind == PrincipalKind::Root
        || found.policies.identity.iter().any(|policy| policy.may_allow(&request));
    may.then(|| state.id())
}
