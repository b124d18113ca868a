//! Flags events that change an administrator, a sink, a control or outside access, for alarms.

use tidegate_audit::{Event, PermissionChange, alarms, resource_type, truncate_text};
use tidegate_model::{
    AccountState, Command, Envelope, TargetResource,
    command::{CredentialOwner, Effect},
};
use tidegate_service::{ExternalGrant, View, external_grant};

/// Records in the event the access from outside an account that the envelope's command grants.
pub fn flag_external_access(event: &mut Event, view: &View, envelope: &Envelope) {
    let grant = envelope.command.as_ref().and_then(|c| external_grant(view, envelope.account, c));
    if let Some(ExternalGrant { owner, arn, grantees }) = grant {
        let description = format!("access on {arn} to {grantees}");
        event.set_fact(alarms::EXTERNAL_ACCESS, truncate_text(&description));
        event.set_fact(alarms::RESOURCE_OWNER, owner.to_string());
    }
}

/// Records in the event which sink, control or credentials `command` changes. This depends only on
/// the command, so it covers every front end and every way to name the user.
pub fn flag_command(event: &mut Event, account: &AccountState, command: &Command) {
    for effect in command.effects() {
        if let Effect::Credential(.., owner) = effect
            && let Some(name) = owner.describe(account)
        {
            event.set_fact(alarms::CREDENTIAL_OWNER, truncate_text(&name));
            flag_administrator_change(event, account);
            // An operator's command is recorded in the owner's account too.
            if let (CredentialOwner::User(user), Some(_)) = (owner, command.operator_action()) {
                event.add_resource(TargetResource::user(account, user).arn());
                event.set_fact(alarms::RESOURCE_OWNER, account.id().as_u64().to_string());
            }
        } else if let Effect::MayWeaken(protection) = effect
            && let Some(change) = protection.weakening(account)
        {
            event.set_fact(alarms::WEAKENED, truncate_text(&change));
        } else if let Effect::ChangesSink { name, host } = effect {
            event.set_fact(alarms::SINK, truncate_text(name).to_ascii_lowercase());
            if let Some(host) = host {
                event.set_fact(alarms::SINK_HOST, truncate_text(host));
            }
        }
    }
}

/// Records in the event the first affected resource that may escalate in `account`, itself
/// or through a role. Does nothing if one is already recorded, or if the event changes no
/// permissions or credentials.
pub fn flag_administrator_change(event: &mut Event, account: &AccountState) {
    let owner = event.facts.get(alarms::CREDENTIAL_OWNER);
    if let Some(arn) = owner.and_then(|owner| account.administrator_behind(owner)) {
        event.facts.entry(alarms::ADMINISTRATOR.to_owned()).or_insert(arn);
    }
    let is_version = match event.permission_change() {
        PermissionChange::None => return,
        PermissionChange::IdentityPolicies => false,
        PermissionChange::PolicyDocument => true,
    };
    let is_changed = |arn: &&String| (resource_type(arn) == "AWS::IAM::Policy") == is_version;
    let grants = event.resources.iter().any(|arn| account.policy_may_escalate(arn));
    let found =
        event.resources.iter().filter(is_changed).find(|arn| grants || account.may_escalate(arn));
    if let Some(arn) = found {
        event.facts.entry(alarms::ADMINISTRATOR.to_owned()).or_insert_with(|| arn.clone());
    }
}
