//! Declarations of the commands that change one account.

use super::{Declaration, since};
use crate::{
    EntityKind, ObjectKind, ResourceKind,
    command::{
        ChangeResource, ControlOperation,
        CredentialChange::{Create, Enroll, Remove, Repair, Rotate, Update},
        CredentialKind::{Key, Mfa, Password, RecoveryCode, RoleAccess},
        CredentialOwner::{InstanceRole, Provider, ProviderArn, Role, Stored, User, UserId},
        Effect::{self, Credential, MayWeaken},
        ExpireIdentity, ExpiryStep, Factor, Protection, ResourceChange, ReviewChange,
        SignInAttempt, SignInChange, SignInStep, StatusChange,
    },
    record::{
        resource::{ResourceBody, credentials::split_owned_name},
        sign_in::{SecretMethod, SignInProvider, SignInSession},
        version::OIDC_OPTIONS_VERSION,
    },
};

declare! {
    CreateUser(_) => since(1, []),
    UpdateUser(_) => since(1, [Effect::RewritesCredentials]),
    Delete(c) => c.kind().map(|kind| delete(kind, &c.name)),
    CreateRole(c) => since(1, [Effect::SetsTrustPolicy {
        role: &c.name,
        path: Some(&c.path),
        document: &c.trust_policy,
        principals: &c.principals,
    }]),
    UpdateRole(c) => since(1, [Effect::SetsTrustPolicy {
        role: &c.name,
        path: None,
        document: &c.trust_policy,
        principals: &c.principals,
    }]),
    CreateServiceLinkedRole(_) => since(1, []),
    DeleteServiceLinkedRole(_) => since(1, []),
    CreateGroup(_) => since(1, []),
    UpdateGroup(_) => since(1, []),
    Membership(_) => since(1, []),
    PutBoundary(_) => since(1, []),
    CreatePolicy(_) => since(1, []),
    CreatePolicyVersion(_) => since(1, []),
    PolicyVersion(_) => since(1, []),
    Attach(_) => since(1, []),
    PutInline(_) => since(1, []),
    ChangeTags(_) => since(1, []),
    ChangeOutbound(_) => since(1, []),
    SetQuota(_) => since(1, []),

    CreateAccessKey(c) => since(1, [Credential(Create, Key, User(&c.user))]),
    ImportAccessKey(c) => since(1, [Credential(Create, Key, User(&c.user))]),
    UpdateAccessKey(c) => {
        let change = if c.active && !c.delete { Update } else { Remove };
        since(1, [Credential(change, Key, User(&c.user))])
    },
    EnableMfaDevice(c) => since(1, [Credential(Create, Mfa, User(&c.user))]),
    ResyncMfaDevice(c) => since(1, [Credential(Repair, Mfa, User(&c.user))]),
    DeactivateMfaDevice(c) => since(1, [Credential(Remove, Mfa, User(&c.user))]),
    UseMfaCode(c) => since(1, [Effect::UsesMfaCode(&c.name)]),
    ChangePassword(c) => since(1, [Credential(Rotate, Password, User(&c.user))]),
    ChangeResource(c) => resource_change(c),
    ChangeSignIn(c) => sign_in_change(&c.user, c.change.as_ref()?),
    SignIn(c) => sign_in_step(c.step.as_ref()?),

    ChangeUserStatus(c) => status_change(&c.user, c.change.as_ref()?),
    ChangeControls(c) => control_operation(c.change.as_ref()?),
    ChangeReview(c) => review_change(c.change.as_ref()?),
    ExpireIdentity(c) => expiry_step(c),
    ImportLocalRecords(c) => since(c.version(), [Effect::EnforcesQuarantines(&c.quarantines)]),
    // A lift can be committed before the quarantine is imported.
    LiftQuarantine(c) => since(c.version(), [Effect::EnforcesQuarantines(&c.quarantines)]),
    Reseal(_) => since(1, [Effect::RewritesCredentials]),
    ImportRecord(_) => since(1, [Effect::WholeAccount]),
    EraseAccount(_) => since(1, [Effect::WholeAccount]),
}

fn delete(kind: ObjectKind, name: &str) -> Declaration<'_> {
    match kind {
        ObjectKind::Entity(EntityKind::User) => since(1, [Effect::DeletesUser(name)]),
        ObjectKind::Entity(EntityKind::Group | EntityKind::Role) => since(1, []),
        ObjectKind::Policy | ObjectKind::Resource(_) => since(1, []),
    }
}

fn resource_change(c: &ChangeResource) -> Option<Declaration<'_>> {
    use ResourceKind as Kind;
    let (kind, name) = (c.kind()?, c.name.as_str());
    let (version, change, body, item) = match c.change.as_ref()? {
        ResourceChange::Create(new) => (1, Create, new.body.as_ref(), None),
        ResourceChange::Update(new) => {
            let has_secret = new.body.as_ref().is_some_and(ResourceBody::has_new_secret);
            (1, if has_secret { Create } else { Update }, new.body.as_ref(), None)
        }
        ResourceChange::Delete(_) => (1, Remove, None, None),
        ResourceChange::Add(item) => (1, Create, None, Some(item)),
        ResourceChange::Remove(item) => (1, Remove, None, Some(item)),
    };
    let of_kind = match kind {
        // A login profile cannot set the root user's password, but deleting one removes it.
        Kind::LoginProfile if name.is_empty() && change == Create => since(1, []),
        Kind::LoginProfile => since(1, [Credential(change, Password, User(name))]),
        Kind::SigningCertificate | Kind::SshPublicKey | Kind::ServiceCredential => {
            since(1, [Credential(change, Key, User(split_owned_name(name).0))])
        }
        Kind::Instance => {
            let owner = match body {
                Some(ResourceBody::Instance(new)) => InstanceRole(new),
                Some(_) | None => Stored(kind, name),
            };
            since(1, [Credential(change, RoleAccess, owner)])
        }
        // The profile's instances receive the role's credentials.
        Kind::InstanceProfile => match (item, body) {
            (Some(role), _) => since(1, [Credential(change, RoleAccess, Role(role))]),
            (None, Some(ResourceBody::InstanceProfile(new))) if !new.role.is_empty() => {
                since(1, [Credential(change, RoleAccess, Role(&new.role))])
            }
            (None, _) => since(1, []),
        },
        // The holder of a provider's keys can assume the roles that trust it.
        Kind::OidcProvider | Kind::SamlProvider => {
            let change = if change == Remove && item.is_none() { Remove } else { Create };
            since(1, [Credential(change, RoleAccess, Provider(kind, name))])
        }
        Kind::AuditSink => {
            let host = match body {
                Some(ResourceBody::AuditSink(sink)) => Some(sink.host.as_str()),
                Some(_) | None => None,
            };
            since(1, [Effect::ChangesSink { name, host }])
        }
        // A device becomes a credential when it is enabled, and cannot be deleted while it is.
        Kind::MfaDevice => since(1, []),
        Kind::AccountAlias | Kind::AccountProperties | Kind::TokenPreferences => since(1, []),
        Kind::PasswordPolicy | Kind::ServerCertificate | Kind::ServiceDefinition => since(1, []),
        Kind::AccessReport | Kind::CredentialReport => since(1, []),
        // Clients change the remaining kinds only through their own commands.
        Kind::DeletedUser | Kind::RoleDeletion => since(1, []),
        Kind::ControlSettings | Kind::ControlException => since(1, []),
        Kind::SignInState | Kind::SignInSession | Kind::SignInRules => since(1, []),
        Kind::SignInProvider | Kind::UsedAssertion => since(1, []),
        Kind::AccessReview | Kind::ReviewItem | Kind::ReviewSchedule => since(1, []),
    };
    Some(since(version, []).and(Some(of_kind)))
}

fn sign_in_change<'a>(user: &'a str, change: &'a SignInChange) -> Declaration<'a> {
    use SignInChange as Change;
    match change {
        Change::AddPasskey(_) => since(1, [Credential(Create, Mfa, User(user))]),
        Change::RemovePasskey(_) => since(1, [Credential(Remove, Mfa, User(user))]),
        Change::AddDevice(_) => since(1, [Credential(Create, Mfa, User(user))]),
        Change::SetRecoveryCodes(_) => since(1, [Credential(Create, RecoveryCode, User(user))]),
        Change::SetRootPassword(_) => since(1, [Credential(Create, Password, User(""))]),
        Change::Unlock(_) => since(1, [Credential(Repair, Password, User(user))]),
        Change::RevokeSignIns(_) => since(1, []),
        Change::SetPci(on) => since(1, [MayWeaken(Protection::SignInRules { is_pci: *on })]),
        Change::PutProvider(new) => {
            let version = provider_version(&new.provider);
            since(version, [Credential(Create, RoleAccess, ProviderArn(&new.provider.arn))])
        }
        Change::DeleteProvider(name) => {
            since(1, [Credential(Remove, RoleAccess, Stored(ResourceKind::SignInProvider, name))])
        }
        Change::CancelRecovery(_) => since(1, [Effect::RootRecovery]),
    }
}

/// Returns the first apply version that stores all fields of `provider`.
fn provider_version(provider: &SignInProvider) -> u32 {
    let is_basic = provider.secret_method == i32::from(SecretMethod::Basic);
    if is_basic && provider.userinfo_url.is_empty() { 1 } else { OIDC_OPTIONS_VERSION }
}

/// Returns the first apply version that stores all fields of `session`.
fn session_version(session: &SignInSession) -> u32 {
    if session.display_name.is_empty() { 1 } else { OIDC_OPTIONS_VERSION }
}

fn sign_in_step(step: &SignInStep) -> Declaration<'_> {
    match step {
        SignInStep::SignInAttempt(attempt) => sign_in_attempt(attempt),
        SignInStep::FederatedSignIn(c) => since(session_version(&c.session), []),
        SignInStep::AuthorizeCli(c) => since(session_version(&c.session), []),
        SignInStep::RotateGrant(_) => since(1, []),
        SignInStep::SetSessionRole(_) => since(1, []),
        SignInStep::End(_) => since(1, []),
        SignInStep::StartRecovery(_) => since(1, [Effect::RootRecovery]),
        SignInStep::RecoverRoot(_) => since(1, [Effect::RootRecovery]),
        SignInStep::RecoverRootOffline(_) => since(2, [Effect::RootRecovery]),
    }
}

fn sign_in_attempt(attempt: &SignInAttempt) -> Declaration<'_> {
    let user = UserId(&attempt.entity);
    let has_new_password = !attempt.new_password.is_empty();
    let password = has_new_password.then(|| since(1, [Credential(Enroll, Password, user)]));
    let factor = attempt.factor.as_ref().map(|factor| match factor {
        Factor::Code(code) => since(1, [Effect::UsesMfaCode(&code.name)]),
        Factor::RecoveryCode(_) => since(1, []),
        Factor::Passkey(_) => since(1, []),
        Factor::Enrollment(_) => since(1, [Credential(Enroll, Mfa, user)]),
        Factor::PasskeyEnrollment(_) => since(1, [Credential(Enroll, Mfa, user)]),
    });
    since(1, []).and(password).and(factor)
}

fn status_change<'a>(user: &'a str, change: &'a StatusChange) -> Declaration<'a> {
    let status = Protection::UserStatus(user, change);
    match change {
        StatusChange::Disable(_) => since(1, []),
        StatusChange::Enable(_) => since(1, []),
        StatusChange::Update(_) => since(1, [MayWeaken(status)]),
        StatusChange::RequireMfa(_) => since(1, [MayWeaken(status)]),
    }
}

fn control_operation(operation: &ControlOperation) -> Declaration<'_> {
    match operation {
        ControlOperation::Update(update) => {
            since(1, [MayWeaken(Protection::Controls(update)), Effect::ChangesControls])
        }
        ControlOperation::CopyMinimum(_) => since(1, [Effect::ChangesControls]),
        ControlOperation::CreateException(new) => since(1, [MayWeaken(Protection::Exception(new))]),
        ControlOperation::RevokeException(_) => since(1, []),
    }
}

fn review_change(change: &ReviewChange) -> Declaration<'_> {
    match change {
        ReviewChange::Start(_) => since(1, []),
        ReviewChange::StartScheduled(_) => since(1, []),
        ReviewChange::Assign(_) => since(1, []),
        ReviewChange::Decide(_) => since(1, []),
        ReviewChange::SignOff(_) => since(1, []),
        ReviewChange::Cancel(_) => since(1, []),
        ReviewChange::PutSchedule(_) => since(1, []),
    }
}

fn expiry_step(c: &ExpireIdentity) -> Option<Declaration<'_>> {
    Some(match ExpiryStep::try_from(c.step).ok()? {
        ExpiryStep::CancelWarning => since(1, []),
        ExpiryStep::Warn => since(1, []),
        ExpiryStep::RecordEndDate => since(1, []),
        ExpiryStep::Disable if c.access_key.is_empty() => since(1, []),
        ExpiryStep::Disable => since(1, [Credential(Remove, Key, UserId(&c.user_id))]),
    })
}
