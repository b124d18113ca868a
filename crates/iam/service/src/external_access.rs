//! Access that a trust or resource policy grants outside its account. Alarms and quarantines use
//! the same rule.

use tidegate_base::{AccountId, ArnRef, shell};
use tidegate_model::{
    Command, EntityKind,
    command::Effect,
    node_local::QuarantineSubject,
    record::TrustedPrincipal,
    registered_resource::ResourcePolicy,
    trusted::{account_of, is_entity},
};
use tidegate_policy::{PolicyDocument, PolicyKind};

use crate::{Caller, View, quarantine_status::rebase_lineage, trusted::current_name};

/// Maximum number of grantees that a description names.
const NAMED_MAX: usize = 3;
/// A description cuts longer names.
const NAME_BYTES_MAX: usize = 200;

/// A change that opens a role or a resource to principals outside its account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalGrant {
    /// The account of the role or resource.
    pub owner: AccountId,
    /// The ARN of the role or resource.
    pub arn: String,
    /// A human-readable list of the principals.
    pub grantees: String,
}

/// Describes the principals outside `owner` that a policy grants access to, if there are any: other
/// accounts and their principals, identity providers, and everyone. Deleted principals are skipped.
///
/// `text` is the policy as written. Its displayed form is not always valid, because a rename can
/// put a wildcard character into an ARN.
pub(crate) fn external_grantees(
    view: &View,
    (text, bound): (&str, &[TrustedPrincipal]),
    kind: PolicyKind,
    owner: AccountId,
) -> Option<String> {
    let current = |name: String| {
        let principal = bound.iter().find(|principal| principal.name == name);
        principal.and_then(|principal| current_name(view, principal)).unwrap_or(name)
    };
    let written = PolicyDocument::parse(text, kind).ok()?.grantees(owner);
    let mut grantees: Vec<String> = written.into_iter().map(current).collect();
    grantees.retain(|name| match account_of(name) {
        Some(account) => account != owner || is_provider(name),
        None => !is_entity(name),
    });
    let describe = |name: &String| match name.parse::<AccountId>() {
        Ok(account) => format!("account {account}"),
        Err(_) if name == "*" => "any principal".to_owned(),
        // The text is shown next to a suggested command, and must not pass for one.
        Err(_) if shell::quote(name) != *name => "a principal with an unusual name".to_owned(),
        Err(_) if name.len() > NAME_BYTES_MAX => format!("{name:.NAME_BYTES_MAX$}..."),
        Err(_) => name.clone(),
    };
    let mut names: Vec<String> = grantees.iter().take(NAMED_MAX).map(describe).collect();
    if grantees.len() > NAMED_MAX {
        names.push(format!("{} more", grantees.len() - NAMED_MAX));
    }
    (!names.is_empty()).then(|| names.join(", "))
}

fn is_provider(arn: &str) -> bool {
    let Some(ArnRef { resource, .. }) = ArnRef::parse(arn) else { return false };
    resource.starts_with("oidc-provider/") || resource.starts_with("saml-provider/")
}

/// Returns the access from outside that `command` grants or keeps. `account` is the account that
/// the command is applied to, if it is not for the directory.
pub fn external_grant(view: &View, account: u64, command: &Command) -> Option<ExternalGrant> {
    let of_role = |name: &str, path: Option<&str>, text: &str, bound: &[TrustedPrincipal]| {
        let owner = AccountId::from_u64(account).ok()?;
        let grantees = external_grantees(view, (text, bound), PolicyKind::Trust, owner)?;
        let state = view.account(owner).ok()?;
        let path = path.or_else(|| Some(&*state.role(name)?.value.path));
        let path = path.filter(|path| !path.is_empty()).unwrap_or("/");
        Some(ExternalGrant { owner, arn: state.arn(EntityKind::Role, path, name), grantees })
    };
    command.effects().into_iter().find_map(|effect| match effect {
        Effect::SetsTrustPolicy { role, path, document, principals } => {
            of_role(role, path, document, principals)
        }
        Effect::ExposesResource { owner, arn, policy } => of_resource(view, owner, arn, policy),
        _ => None,
    })
}

fn of_resource(
    view: &View,
    owner: u64,
    arn: &str,
    policy: Option<&ResourcePolicy>,
) -> Option<ExternalGrant> {
    let policy = policy.or_else(|| {
        let record = view.directory.registered_resource(arn)?.record();
        record.policy.as_ref().filter(|policy| policy.is_public)
    })?;
    let owner = AccountId::from_u64(owner).ok()?;
    // The principals were bound in a strong read, which `view` may not include yet.
    let grantees = external_grantees(view, (&policy.document, &[]), PolicyKind::Resource, owner)?;
    Some(ExternalGrant { owner, arn: arn.to_owned(), grantees })
}

/// Returns the authors to record for a policy that `caller` writes on a resource of `owner`.
pub fn policy_authors(caller: &Caller, owner: AccountId) -> Vec<String> {
    let mut lineage =
        QuarantineSubject::from_caller(&caller.reference, &caller.resolved).child_lineage();
    lineage.extend(caller.state.workload_creators(&caller.reference));
    rebase_lineage(caller.state.trace_creators(lineage), caller.account.as_u64(), owner.as_u64())
}
