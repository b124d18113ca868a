//! Residual access after a quarantine: the target's credentials, audit sinks and policies.
//!
//! An administrator creates the keys of everyone in an account, so denying all of them
//! automatically would take the account down. Instead they are listed for a human to review.

mod organizations;
mod policies;

use tidegate_base::{AccountId, shell::Command};
use tidegate_model::{
    AccountState, RequiredPermission, ResourceKind,
    authors::UNTRACED,
    ids::is_long_term_key_id,
    node_local::{Quarantine, QuarantineSubject, Target, target_kind},
    permissions::TargetResource as Needed,
    record::AccessKey,
    resource::{Resource, ResourceBody, split_owned_name},
};

use crate::{
    Caller, View,
    authenticate::{check, check_permissions},
    is_operator,
    quarantine_status::{foreign_lineage, lineage_subject, sponsor_of},
};

/// Maximum number of entries that are reported.
pub const RESIDUAL_ACCESS_MAX: usize = 100;
/// The longest lifetime of any session, in milliseconds.
const SESSION_MILLIS_MAX: u64 = 36 * 3_600_000;

/// An account, audit sink, credential, provider or policy that a quarantine's target left behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResidualAccess {
    /// A human-readable description.
    pub description: String,
    /// The shell command that disables it or, for a policy, shows it.
    pub command: String,
}

impl ResidualAccess {
    fn new(description: String, command: &Command) -> Self {
        Self { description, command: command.to_string() }
    }

    /// Turns the command into a comment that names the account, unless that is the caller's. With
    /// the caller's credentials, it would act on an entity of the same name in the wrong account.
    fn in_account(mut self, state: &AccountState, caller: &Caller) -> Self {
        if state.id() != caller.account {
            self.command = format!("# in account {}: {}", state.id(), self.command);
        }
        self
    }
}

/// Returns true if the quarantine's target is among the creators of an entity in `account`.
fn is_created_by(quarantine: &Quarantine, account: u64, creators: &[String]) -> bool {
    let covers =
        |lineage: &[String]| quarantine.covers(&lineage_subject(quarantine.account, lineage));
    if creators.is_empty() {
        return false;
    }
    match foreign_lineage(creators).get(&quarantine.account) {
        Some(foreign_lineage) => covers(foreign_lineage),
        None => account == quarantine.account && covers(creators),
    }
}

/// How a credential or a policy is related to a quarantine's target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    /// The target, or a session that derives from it, is among the creators.
    Traced,
    /// It was created through a user, credential, instance or provider that leads back to the
    /// target, or its origin is no longer known.
    Possible,
}

impl Link {
    /// Returns the link of an entity in `state` that has these creators or authors.
    fn of(quarantine: &Quarantine, state: &AccountState, creators: &[String]) -> Option<Self> {
        let account = state.id().as_u64();
        if is_created_by(quarantine, account, creators) {
            return Some(Self::Traced);
        }
        let is_home = account == quarantine.account && quarantine.tenant().is_none();
        let target = quarantine.target.as_ref().filter(|_| is_home)?;
        let is_possible =
            creators.iter().any(|c| c == UNTRACED) || state.may_derive_from(creators, &target.id);
        is_possible.then_some(Self::Possible)
    }

    /// Returns the text that follows the entity's description.
    fn note(self) -> &'static str {
        match self {
            Self::Traced => "",
            Self::Possible => " (not traced to the target, but it may be responsible)",
        }
    }
}

/// Returns true if the quarantine covers the user or the access key.
fn is_denied(quarantine: &Quarantine, state: &AccountState, user: &str, access_key: &str) -> bool {
    let entity = state.user(user).map_or("", |user| &user.value.id);
    let base = lineage_subject(state.id().as_u64(), &[]);
    quarantine.covers(&QuarantineSubject { is_root: user.is_empty(), entity, access_key, ..base })
}

/// Returns true if `resource` grants no access, or the quarantine already covers the user or
/// instance role that it grants access to.
fn is_neutralized(quarantine: &Quarantine, state: &AccountState, stored: &Resource) -> bool {
    let user = match &stored.body {
        Some(ResourceBody::Instance(instance)) => {
            let entity = state.role(&instance.role).map_or("", |role| &role.value.id);
            let role = QuarantineSubject { entity, ..lineage_subject(state.id().as_u64(), &[]) };
            return quarantine.covers(&role);
        }
        Some(ResourceBody::LoginProfile(_)) => stored.name.as_str(),
        Some(body) if body.kind().is_user_owned() => split_owned_name(&stored.name).0,
        Some(ResourceBody::OidcProvider(_) | ResourceBody::SamlProvider(_)) => return false,
        _ => return true,
    };
    is_denied(quarantine, state, user, "")
}

/// Returns true if the caller is allowed to list a user's credentials. An empty name means the root
/// user.
fn may_list(caller: &Caller, state: &AccountState, action: &str, user: &str) -> bool {
    let subject = match user {
        "" => Needed::from_trusted_arn(&state.root_arn()),
        name => Needed::user(state, name),
    };
    check_permissions(caller, &[RequiredPermission::new(action, subject)]).is_ok()
}

fn may_see(caller: &Caller, state: &AccountState, stored: &Resource) -> bool {
    match &stored.body {
        Some(ResourceBody::LoginProfile(_)) => {
            may_list(caller, state, "iam:GetLoginProfile", &stored.name)
        }
        Some(body) if body.kind().is_user_owned() => {
            let action = match body {
                ResourceBody::SshPublicKey(_) => "iam:ListSSHPublicKeys",
                ResourceBody::SigningCertificate(_) => "iam:ListSigningCertificates",
                _ => "iam:ListServiceSpecificCredentials",
            };
            may_list(caller, state, action, split_owned_name(&stored.name).0)
        }
        Some(ResourceBody::OidcProvider(_)) => {
            check(caller, "iam:ListOpenIDConnectProviders", "*").is_ok()
        }
        Some(ResourceBody::SamlProvider(_)) => check(caller, "iam:ListSAMLProviders", "*").is_ok(),
        _ => check(caller, "tidegate:ListInstances", "*").is_ok(),
    }
}

fn describe_key(stored_key: &AccessKey) -> ResidualAccess {
    let owner = if stored_key.user.is_empty() { "the root user" } else { &stored_key.user };
    let description = format!("access key {} of {owner}", stored_key.id);
    let command = Command::new("tidegate key set").arg(&stored_key.id).arg("Inactive");
    ResidualAccess::new(description, &command.option("--user", &stored_key.user))
}

fn describe_resource(state: &AccountState, stored: &Resource) -> Option<ResidualAccess> {
    let name = &stored.name;
    let arn = stored.body.as_ref()?.kind().arn(state, &stored.path, name);
    let deactivate = |kind: &str, program, id_option| {
        let (user, id) = split_owned_name(name);
        let owner = if user.is_empty() { "the root user" } else { user };
        let command = Command::new(program).flag("--status Inactive").option(id_option, id);
        (format!("{kind} {id} of {owner}"), command.option("--user-name", user))
    };
    let (description, command) = match stored.body.as_ref()? {
        ResourceBody::Instance(_) => {
            (format!("instance {name}"), Command::new("tidegate instance deregister").arg(name))
        }
        ResourceBody::OidcProvider(_) => (
            format!("identity provider {name}, which roles may trust"),
            Command::new("aws iam delete-open-id-connect-provider")
                .option("--open-id-connect-provider-arn", &arn),
        ),
        ResourceBody::SamlProvider(_) => (
            format!("identity provider {name}, which roles may trust"),
            Command::new("aws iam delete-saml-provider").option("--saml-provider-arn", &arn),
        ),
        ResourceBody::LoginProfile(_) => (
            format!("password of {name}"),
            Command::new("aws iam delete-login-profile").option("--user-name", name),
        ),
        ResourceBody::ServiceCredential(_) => deactivate(
            "service credential",
            "aws iam update-service-specific-credential",
            "--service-specific-credential-id",
        ),
        ResourceBody::SshPublicKey(_) => {
            deactivate("SSH key", "aws iam update-ssh-public-key", "--ssh-public-key-id")
        }
        ResourceBody::SigningCertificate(_) => deactivate(
            "signing certificate",
            "aws iam update-signing-certificate",
            "--certificate-id",
        ),
        _ => return None,
    };
    Some(ResidualAccess::new(description, &command))
}

/// Returns the credentials and providers in one account that have this link to the target. An item
/// is `None` if the caller is not allowed to see it.
fn credentials<'a>(
    quarantine: &'a Quarantine,
    caller: &'a Caller,
    state: &'a AccountState,
    link: Link,
) -> impl Iterator<Item = Option<ResidualAccess>> + 'a {
    let is_linked = move |creators: &[String]| Link::of(quarantine, state, creators) == Some(link);
    let keys = state.all_access_keys().filter(move |stored_key| {
        stored_key.active
            && is_linked(&stored_key.creators)
            && !is_denied(quarantine, state, &stored_key.user, &stored_key.id)
    });
    let kinds = [
        ResourceKind::Instance,
        ResourceKind::LoginProfile,
        ResourceKind::ServiceCredential,
        ResourceKind::SshPublicKey,
        ResourceKind::SigningCertificate,
        ResourceKind::OidcProvider,
        ResourceKind::SamlProvider,
    ];
    let others = kinds.into_iter().flat_map(|kind| state.resources(kind)).map(|r| &r.value);
    let others =
        others.filter(move |r| is_linked(&r.creators) && !is_neutralized(quarantine, state, r));
    let keys = keys
        .map(|k| may_list(caller, state, "iam:ListAccessKeys", &k.user).then(|| describe_key(k)));
    keys.chain(
        others.map(|r| may_see(caller, state, r).then(|| describe_resource(state, r)).flatten()),
    )
    .chain(sign_in_credentials(quarantine, caller, state, link))
    .map(move |found| {
        let found = found.map(|found| found.in_account(state, caller));
        found.map(|found| ResidualAccess { description: found.description + link.note(), ..found })
    })
}

/// Returns the earliest time at which the target can have existed.
fn target_created(quarantine: &Quarantine, state: &AccountState) -> u64 {
    let Some(Target { kind, id, .. }) = &quarantine.target else { return 0 };
    if *kind == target_kind::ACCESS_KEY {
        let session = quarantine.issued.saturating_sub(SESSION_MILLIS_MAX);
        return state.access_key(id).map_or(session, |key| key.created);
    }
    let role = || state.reviewed_role(id).map(|role| role.created);
    state.user_by_id(id).map(|user| user.created).or_else(role).unwrap_or(0)
}

/// Returns the audit sinks that the target created, and the other sinks of its account that it may
/// have created. A thief can avoid being traced, for example by deleting an intermediate key.
fn sinks<'a>(
    quarantine: &'a Quarantine,
    caller: &'a Caller,
    state: &'a AccountState,
) -> impl Iterator<Item = Option<ResidualAccess>> + 'a {
    let account = state.id().as_u64();
    state.sinks().filter_map(move |(Resource { name, creators, created, .. }, sink)| {
        let status = if is_created_by(quarantine, account, creators) {
            "suspended until the quarantine is lifted"
        } else if account == quarantine.account && *created >= target_created(quarantine, state) {
            "not traced to the target: delete it only if you do not recognize it"
        } else {
            return None;
        };
        let description = format!("audit sink {name} ({} at {}), {status}", sink.kind, sink.host);
        let command = Command::new("tidegate sink delete").arg(name);
        let found = ResidualAccess::new(description, &command).in_account(state, caller);
        Some(check(caller, "cloudtrail:DescribeTrails", "*").is_ok().then_some(found))
    })
}

/// Returns residual MFA devices, passkeys and the root user's password.
fn sign_in_credentials(
    quarantine: &Quarantine,
    caller: &Caller,
    state: &AccountState,
    link: Link,
) -> Vec<Option<ResidualAccess>> {
    let is_created_by_target =
        |creators: &[String]| Link::of(quarantine, state, creators) == Some(link);
    let names =
        state.resources(ResourceKind::SignInState).filter_map(|r| state.user_name(&r.value.name));
    let mut found = Vec::new();
    for user in names.filter(|user| !is_denied(quarantine, state, user, "")) {
        let mut add = |action, description, command: Command| {
            found.push(
                may_list(caller, state, action, user)
                    .then(|| ResidualAccess::new(description, &command)),
            );
        };
        if state
            .sign_in_state(user)
            .is_some_and(|profile| is_created_by_target(&profile.password_creators))
        {
            add(
                "iam:GetLoginProfile",
                "password of the root user".to_owned(),
                Command::new("tidegate sign-in root-password -"),
            );
        }
        let passkeys =
            state.passkeys(user).iter().filter(|passkey| is_created_by_target(&passkey.creators));
        let devices =
            state.mfa_devices_of(user).filter(|(device, _)| is_created_by_target(&device.creators));
        let factors = passkeys
            .map(|passkey| ("passkey", state.passkey_arn(user, passkey)))
            .chain(devices.map(|(device, _)| ("MFA device", state.mfa_serial(device))));
        for (kind, serial) in factors {
            let command = Command::new("aws iam deactivate-mfa-device").option("--user-name", user);
            add(
                "iam:ListMFADevices",
                format!("{kind} {serial}"),
                command.option("--serial-number", &serial),
            );
        }
    }
    found
}

/// Returns the audit sinks, policies and credentials that a quarantine's target left behind and
/// that the quarantine does not cover, across the accounts in the caller's scope. Returns at most
/// [`RESIDUAL_ACCESS_MAX`] of them, followed by notes on those that are omitted.
pub fn residual_access(
    view: &View,
    caller: &Caller,
    quarantine: &Quarantine,
) -> Vec<ResidualAccess> {
    let accounts = view.directory.accounts().filter_map(|a| AccountId::from_u64(a.account).ok());
    let is_in_scope = |account: &AccountId| {
        if let Some(tenant) = quarantine.tenant() {
            return sponsor_of(view, *account) == tenant.as_u64();
        }
        *account == caller.account
            || account.as_u64() == quarantine.account
            || is_operator(view, caller)
    };
    let lookups: Vec<_> = accounts.filter(is_in_scope).map(|id| view.find_account(id)).collect();
    let states: Vec<_> = lookups.iter().flatten().flatten().copied().collect();
    let fenced = lookups.iter().filter(|lookup| lookup.is_err()).count();
    let unknown = (fenced > 0).then(|| ResidualAccess {
        description: format!("unknown in {fenced} accounts that this node cannot read"),
        command: "repeat the quarantine at another node".to_owned(),
    });
    let resources = |is_external| {
        let states = states.iter();
        states.flat_map(move |s| policies::resources(view, quarantine, caller, s, is_external))
    };
    let buckets = |link| {
        states.iter().flat_map(move |s| policies::public_buckets(view, quarantine, caller, s, link))
    };
    let linked_credentials =
        |link| states.iter().flat_map(move |state| credentials(quarantine, caller, state, link));
    // Sinks come first, so that the target cannot hide one behind many access keys.
    let mut all = (states.iter().flat_map(|state| sinks(quarantine, caller, state)))
        .chain(buckets(Link::Traced))
        .chain(resources(true))
        .chain(states.iter().flat_map(|state| policies::roles(view, quarantine, caller, state)))
        .chain(linked_credentials(Link::Traced))
        .chain(
            states.iter().flat_map(|s| organizations::other_changes(view, quarantine, caller, s)),
        )
        .chain(resources(false))
        .chain(buckets(Link::Possible))
        .chain(linked_credentials(Link::Possible))
        .chain(organizations::accounts(view, quarantine, caller))
        .chain(states.iter().flat_map(|s| organizations::policies(view, quarantine, caller, s)));
    let found = all.by_ref().take(RESIDUAL_ACCESS_MAX);
    let (visible, hidden): (Vec<_>, Vec<_>) = found.partition(Option::is_some);
    let summary = (!hidden.is_empty()).then(|| ResidualAccess {
        description: format!("{} more that you are not allowed to list", hidden.len()),
        command: "contact an administrator of the account".to_owned(),
    });
    let overflow = all.next().map(|_| ResidualAccess {
        description: format!("more than the {RESIDUAL_ACCESS_MAX} entries that this list can have"),
        command: "revoke these, then repeat the quarantine to list the rest".to_owned(),
    });
    let notes = summary.into_iter().chain(overflow).chain(unknown);
    visible.into_iter().flatten().chain(notes).chain(unknown_key(view, quarantine)).collect()
}

/// Returns a note if the target is a long-term key that this node does not have.
fn unknown_key(view: &View, quarantine: &Quarantine) -> Option<ResidualAccess> {
    let id = &quarantine.target.as_ref().filter(|t| t.kind == target_kind::ACCESS_KEY)?.id;
    let state = view.readable_account(quarantine.account)?;
    (is_long_term_key_id(id) && state.access_key(id).is_none()).then(|| {
        let description =
            format!("the key {id} is deleted, mistyped or not yet known to this node");
        let command = Command::new("tidegate audit search").option("--key", id);
        ResidualAccess::new(description, &command)
    })
}
