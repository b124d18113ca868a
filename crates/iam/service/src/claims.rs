//! Validates the quarantines and session revocations that nodes write, regardless of their origin.
//!
//! Authentication, listing and the import into a Raft group all use [`claim_validator`]. See
//! `docs/adr/0017-limit-node-authority-to-its-accounts.md`.

use std::sync::Arc;

use tidegate_base::{AccountId, Arn};
use tidegate_model::{
    AccountState, ResolvedCaller,
    node_local::{
        Authority, Claim, Quarantine, ROOT_ENTITY, Target, check_can_quarantine, target_kind,
    },
};
use tidegate_policy::{Action, Context, PrincipalKind, Request};

use crate::{View, quarantine::operator_account};

/// Returns a predicate that tests whether a claim about `account` is valid in this view.
///
/// Claims from a revoked node are never valid. A node that is authoritative for the account is
/// trusted. For any other writer, the issuer and the target are verified.
pub fn claim_validator(view: &View, account: &AccountState) -> impl Fn(Claim<'_>) -> bool {
    move |claim| {
        let writer = match claim {
            Claim::Quarantine(quarantine) | Claim::Imported(quarantine) => quarantine.node,
            Claim::SessionRevocation(writer, _) => writer.0,
        };
        let is_authoritative = || view.directory.is_authoritative_for(writer, account.id());
        let is_operator_account = account.id().as_u64() == operator_account(view);
        match claim {
            _ if view.directory.is_revoked(writer) => false,
            // A quarantine of the whole operator account could never be lifted.
            Claim::Quarantine(q) | Claim::Imported(q)
                if is_operator_account && q.is_account_wide() =>
            {
                false
            }
            Claim::Imported(_) => true,
            Claim::Quarantine(quarantine) => {
                is_authoritative() || is_authorized_quarantine(view, account, quarantine)
            }
            Claim::SessionRevocation(_, revocation) => {
                account.has_role(&revocation.role)
                    && (is_authoritative()
                        || authorized_issuer_account(
                            view,
                            &revocation.issuer,
                            "tidegate:RevokeSessionsBefore",
                        )
                        .is_some_and(|issuer| claimed_authority(view, issuer, account).is_some()))
            }
        }
    }
}

fn is_authorized_quarantine(view: &View, account: &AccountState, quarantine: &Quarantine) -> bool {
    let Some(target) = &quarantine.target else { return false };
    let (targets_root, operator) = (covers_root(account, target), operator_account(view));
    // The operator's root user is needed to recover from a compromised node.
    if targets_root && quarantine.account == operator {
        return false;
    }
    authorized_issuer_account(view, &quarantine.issuer_principal, "tidegate:Quarantine")
        .and_then(|issuer| claimed_authority(view, issuer, account))
        .is_some_and(|authority| {
            check_can_quarantine(authority, target, targets_root, quarantine.account == operator)
                .is_ok()
        })
}

/// Returns the authority that `issuer` can have had over `account`. Any management account counts,
/// so that a member cannot void a claim by leaving its organization. This gives the writer no more
/// power than naming an operator as the issuer.
fn claimed_authority(view: &View, issuer: AccountId, account: &AccountState) -> Option<Authority> {
    Authority::of(&view.directory, issuer, account.id()).or_else(|| {
        let is_manager = view.directory.organization_of(issuer)?.management_account() == issuer;
        let is_operator_account = account.id().as_u64() == operator_account(view);
        (is_manager && !is_operator_account).then_some(Authority::Organization)
    })
}

/// Returns true if a target covers the root user or one of its keys, regardless of its declared
/// kind.
fn covers_root(account: &AccountState, target: &Target) -> bool {
    target.kind == target_kind::ROOT_IN_LINEAGE
        || target.id == ROOT_ENTITY
        || account.access_key(&target.id).is_some_and(|key| key.user.is_empty())
}

fn principal(state: &AccountState, arn: &Arn) -> Option<Arc<ResolvedCaller>> {
    match arn.resource().split('/').collect::<Vec<_>>().as_slice() {
        ["root"] => Some(state.root()),
        ["user", .., name] => state.resolve_user(&name.to_ascii_lowercase()),
        ["role", .., name] | ["assumed-role", name, _] => {
            state.resolve_role_session(&state.role(name)?.value.id, "issuer")
        }
        _ => None,
    }
}

/// Returns the issuer's account if the issuer exists and has a statement that allows `action`.
/// Conditions are ignored because only the writer saw the request context.
fn authorized_issuer_account(view: &View, issuer: &str, action: &str) -> Option<AccountId> {
    let arn = Arn::parse(issuer).ok()?;
    let account = arn.account_id()?;
    // A claim must stay in force while its issuer's account is fenced. This gives the writer no
    // more power than naming that account's root user as the issuer.
    let Ok(state) = view.find_account(account) else { return Some(account) };
    let state = state?;
    let resolved = principal(state, &arn)?;
    let (action, context) = (Action::parse(action).ok()?, Context::default());
    let request = Request::new(&resolved.principal, &action, "*", &context);
    let is_allowed = resolved.principal.kind == PrincipalKind::Root
        || resolved.policies.identity.iter().any(|policy| policy.may_allow(&request));
    is_allowed.then_some(account)
}
