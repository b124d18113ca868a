//! What a quarantine leaves: secrets that its target made for others. Whoever administers an account makes the keys of everybody in it, so that
//! denying all of them would stop the account; which of them must end is for people to say.

use tidegate_model::{
    AccountState, Need, ResourceKind,
    needs::Subject as Needed,
    record::AccessKey,
    region::{Quarantine, Subject},
    resource::{Body, Resource, holder},
};
use tidegate_policy::AccountId;

use crate::{
    Caller, View,
    authenticate::{check, check_needs},
    is_operator,
    standing::abroad,
};

/// As many as are told.
pub const REMAINING_MAX: usize = 100;

/// Something that the target of a quarantine made and that still lets somebody in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remaining {
    /// What it is.
    pub what: String,
    /// The command that ends it.
    pub command: String,
}

/// Whether the target of a quarantine is among those by whom something in `account` came to be.
fn is_made_by(quarantine: &Quarantine, account: u64, makers: &[String]) -> bool {
    let of = |lineage: &[String]| {
        let account = quarantine.account;
        quarantine.covers(&Subject { account, root: false, entity: "", access_key: "", lineage })
    };
    if makers.is_empty() {
        return false;
    }
    match abroad(makers).get(&quarantine.account) {
        Some(there) => of(there),
        None => account == quarantine.account && of(makers),
    }
}

/// Whether a quarantine denies a user, whose key this may be.
fn is_denied(quarantine: &Quarantine, state: &AccountState, user: &str, access_key: &str) -> bool {
    let entity = state.user(user).map_or("", |user| &user.value.id);
    let (account, root) = (state.id().as_u64(), user.is_empty());
    quarantine.covers(&Subject { account, root, entity, access_key, lineage: &[] })
}

/// Whether a quarantine denies what a secret lets in: the role of an instance, or a user.
fn is_harmless(quarantine: &Quarantine, state: &AccountState, resource: &Resource) -> bool {
    let user = match &resource.body {
        Some(Body::Instance(instance)) => {
            let entity = state.role(&instance.role).map_or("", |role| &role.value.id);
            let account = state.id().as_u64();
            let role = Subject { account, root: false, entity, access_key: "", lineage: &[] };
            return quarantine.covers(&role);
        }
        Some(Body::LoginProfile(_)) => resource.name.as_str(),
        Some(Body::ServiceCredential(_)) => holder(&resource.name).0,
        Some(Body::OidcProvider(_) | Body::SamlProvider(_)) => return false,
        _ => return true,
    };
    is_denied(quarantine, state, user, "")
}

/// Whether a caller may list what a user has; an empty name: the root user.
fn may_list(caller: &Caller, state: &AccountState, action: &str, user: &str) -> bool {
    let subject = match user {
        "" => Needed::recorded(&state.root_arn()),
        name => Needed::user(state, name),
    };
    check_needs(caller, &[Need::new(action, subject)]).is_ok()
}

fn may_see(caller: &Caller, state: &AccountState, resource: &Resource) -> bool {
    match &resource.body {
        Some(Body::LoginProfile(_)) => {
            may_list(caller, state, "iam:GetLoginProfile", &resource.name)
        }
        Some(Body::ServiceCredential(_)) => {
            let user = holder(&resource.name).0;
            may_list(caller, state, "iam:ListServiceSpecificCredentials", user)
        }
        Some(Body::OidcProvider(_)) => check(caller, "iam:ListOpenIDConnectProviders", "*").is_ok(),
        Some(Body::SamlProvider(_)) => check(caller, "iam:ListSAMLProviders", "*").is_ok(),
        _ => check(caller, "tidegate:ListInstances", "*").is_ok(),
    }
}

fn key(key: &AccessKey) -> Remaining {
    let whose = if key.user.is_empty() { "the root user" } else { &key.user };
    let what = format!("access key {} of {whose}", key.id);
    let user = if key.user.is_empty() { String::new() } else { format!(" --user {}", key.user) };
    Remaining { what, command: format!("tidegate key set {} Inactive{user}", key.id) }
}

fn resource(state: &AccountState, resource: &Resource) -> Option<Remaining> {
    let name = &resource.name;
    let arn = resource.body.as_ref()?.kind().arn(state, &resource.path, name);
    let (what, command) = match resource.body.as_ref()? {
        Body::Instance(_) => (format!("instance {name}"), format!("tidegate instance end {name}")),
        Body::OidcProvider(_) => (
            format!("identity provider {name}, which roles may trust"),
            format!("aws iam delete-open-id-connect-provider --open-id-connect-provider-arn {arn}"),
        ),
        Body::SamlProvider(_) => (
            format!("identity provider {name}, which roles may trust"),
            format!("aws iam delete-saml-provider --saml-provider-arn {arn}"),
        ),
        Body::LoginProfile(_) => (
            format!("password of {name}"),
            format!("aws iam delete-login-profile --user-name {name}"),
        ),
        Body::ServiceCredential(_) => {
            let (user, id) = holder(name);
            let command = "aws iam update-service-specific-credential --status Inactive";
            (
                format!("service credential {id} of {user}"),
                format!("{command} --service-specific-credential-id {id} --user-name {user}"),
            )
        }
        _ => return None,
    };
    Some(Remaining { what, command })
}

/// What the target of a quarantine made in an account and is not denied with it; `None`: it is not for
/// the caller to see.
fn in_account<'a>(
    quarantine: &'a Quarantine,
    caller: &'a Caller,
    state: &'a AccountState,
) -> impl Iterator<Item = Option<Remaining>> + 'a {
    let account = state.id().as_u64();
    let keys = state.all_access_keys().filter(move |key| {
        key.active
            && is_made_by(quarantine, account, &key.makers)
            && !is_denied(quarantine, state, &key.user, &key.id)
    });
    let kinds = [
        ResourceKind::Instance,
        ResourceKind::LoginProfile,
        ResourceKind::ServiceCredential,
        ResourceKind::OidcProvider,
        ResourceKind::SamlProvider,
    ];
    let others = kinds.into_iter().flat_map(|kind| state.resources(kind)).map(|r| &r.value);
    let others = others.filter(move |r| {
        is_made_by(quarantine, account, &r.makers) && !is_harmless(quarantine, state, r)
    });
    let keys = keys.map(|k| may_list(caller, state, "iam:ListAccessKeys", &k.user).then(|| key(k)));
    keys.chain(others.map(|r| may_see(caller, state, r).then(|| resource(state, r)).flatten()))
        .chain(of_sign_in(quarantine, caller, state))
}

/// The same for second factors and the root user's password.
fn of_sign_in(
    quarantine: &Quarantine,
    caller: &Caller,
    state: &AccountState,
) -> Vec<Option<Remaining>> {
    let is_made = |makers| is_made_by(quarantine, state.id().as_u64(), makers);
    let names = state.resources(ResourceKind::Person).filter_map(|r| state.name_of(&r.value.name));
    let mut all = Vec::new();
    for user in names.filter(|user| !is_denied(quarantine, state, user, "")) {
        let mut add = |action, what, command| {
            all.push(may_list(caller, state, action, user).then_some(Remaining { what, command }));
        };
        if state.person(user).is_some_and(|person| is_made(&person.password_makers)) {
            add(
                "iam:GetLoginProfile",
                "password of the root user".to_owned(),
                "tidegate sign-in root-password -".to_owned(),
            );
        }
        let passkeys = state.passkeys(user).iter().filter(|passkey| is_made(&passkey.makers));
        let devices = state.mfa_devices_of(user).filter(|(device, _)| is_made(&device.makers));
        let factors = passkeys
            .map(|passkey| ("passkey", state.passkey_arn(user, passkey)))
            .chain(devices.map(|(device, _)| ("MFA device", state.mfa_serial(device))));
        for (kind, serial) in factors {
            let owner =
                if user.is_empty() { String::new() } else { format!(" --user-name {user}") };
            add(
                "iam:ListMFADevices",
                format!("{kind} {serial}"),
                format!("aws iam deactivate-mfa-device{owner} --serial-number {serial}"),
            );
        }
    }
    all
}

/// What the target of a quarantine made and is not denied with it, of the accounts that the caller may
/// contain: at most [`REMAINING_MAX`], and how many more there are that he may not list.
pub fn remaining(view: &View, caller: &Caller, quarantine: &Quarantine) -> Vec<Remaining> {
    let all = view.directory.accounts().filter_map(|a| AccountId::from_u64(a.account).ok());
    let is_in_reach = |account: &AccountId| *account == caller.account || is_operator(view, caller);
    let states = all.filter(is_in_reach).filter_map(|account| view.account(account).ok());
    let found = states.flat_map(|state| in_account(quarantine, caller, state)).take(REMAINING_MAX);
    let (seen, hidden): (Vec<_>, Vec<_>) = found.partition(Option::is_some);
    let told = (!hidden.is_empty()).then(|| Remaining {
        what: format!("{} more, which you may not list", hidden.len()),
        command: "ask an administrator of the account".to_owned(),
    });
    seen.into_iter().flatten().chain(told).collect()
}
