//! Summarizes and fingerprints the current access of users and roles.

use core::fmt::Write as _;
use std::{collections::BTreeMap, sync::Arc};

use aws_lc_rs::digest::{Context, Digest, SHA256};

use crate::{
    AccountState, EntityKind, ResourceKind,
    record::{
        Role, Tag, User,
        compliance::reviews::{Access, IdentityKind},
        resource::{ResourceBody, credentials::split_owned_name},
    },
};

/// The name of the inline policy that a revocation adds to a role.
pub(crate) const CUT_OFF_POLICY_NAME: &str = "RevokedByAccessReview";
/// That policy. It also denies sessions from nodes that have not seen the revocation yet.
pub(crate) const CUT_OFF_POLICY: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}"#;
/// The trust policy of a revoked role.
pub(crate) const CUT_OFF_TRUST_POLICY: &str = concat!(
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":{"AWS":"*"},"#,
    r#""Action":"sts:AssumeRole"}]}"#,
);

/// Limits of the summary. The fingerprint covers everything.
const POLICIES_LISTED_MAX: usize = 50;
const POLICY_LIST_BYTES_MAX: usize = 4_096;
const TRUST_POLICY_CHARS_MAX: usize = 8_192;
/// Precedes a trust policy that fits only without the whitespace in its strings.
const TRUST_POLICY_CUT: &str = "[truncated: whitespace removed from strings] ";
/// The length of a fingerprint in bytes, before it is hex-encoded.
const FINGERPRINT_BYTES: usize = 16;

/// A user or role as it is now.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) id: String,
    pub(crate) arn: String,
    pub(crate) kind: IdentityKind,
    pub(crate) access: Access,
    pub(crate) fingerprint: String,
}

/// The policies of one user, group or role.
#[derive(Clone)]
struct Policies {
    names: Arc<[String]>,
    hash: Digest,
}

pub(super) fn to_hex(bytes: impl IntoIterator<Item = u8>) -> String {
    bytes.into_iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Hashes a labeled value so that it cannot run into the next one.
fn add(hasher: &mut Context, label: &str, value: impl AsRef<[u8]>) {
    for part in [label.as_bytes(), value.as_ref()] {
        hasher.update(&(part.len() as u64).to_be_bytes());
        hasher.update(part);
    }
}

/// Counts policies in a summary, and lists those that fit. A group's policies are repeated for each
/// member, so the rest must cost neither time nor space.
fn list_policies(access: &mut Access, names: &[String], group: Option<&str>) {
    let count = u32::try_from(names.len()).unwrap_or(u32::MAX);
    access.policy_count = access.policy_count.saturating_add(count);
    let mut bytes: usize = access.policies.iter().map(String::len).sum();
    for name in names {
        if access.policies.len() >= POLICIES_LISTED_MAX || bytes >= POLICY_LIST_BYTES_MAX {
            break;
        }
        let text = group.map_or_else(|| name.clone(), |group| format!("{name} (group {group})"));
        bytes += text.len();
        access.policies.push(text);
    }
}

/// Returns every statement of a trust policy, without the whitespace between tokens. The quota on
/// its size counts everything except whitespace, so nothing else ever has to be removed.
fn summarize_trust_policy(document: &str) -> String {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let mut compact = document.to_owned();
    compact.retain(|c| {
        is_in_string ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_in_string || !c.is_whitespace()
    });
    if compact.chars().count() > TRUST_POLICY_CHARS_MAX {
        compact.retain(|c| !c.is_whitespace());
        compact.insert_str(0, TRUST_POLICY_CUT);
    }
    compact
}

/// Inspects the identities of one account. Its indexes and caches keep a pass over all identities
/// linear in the size of the account.
pub(crate) struct Inspector<'a> {
    pub(super) account: &'a AccountState,
    /// The names of SSH keys, certificates and service credentials, by lowercase user name.
    other_credentials: BTreeMap<String, Vec<&'a str>>,
    managed: BTreeMap<&'a str, Digest>,
    groups: BTreeMap<&'a str, Policies>,
}

impl<'a> Inspector<'a> {
    pub(crate) fn new(account: &'a AccountState) -> Self {
        let mut other_credentials = BTreeMap::<_, Vec<_>>::new();
        let owned = ResourceKind::ALL.iter().filter(|kind| kind.is_user_owned());
        for stored in owned.flat_map(|kind| account.resources(*kind)) {
            let name = stored.value.name.as_str();
            let owner = split_owned_name(name).0.to_ascii_lowercase();
            other_credentials.entry(owner).or_default().push(name);
        }
        let (managed, groups) = (BTreeMap::new(), BTreeMap::new());
        Self { account, other_credentials, managed, groups }
    }

    /// Returns the user or role with the unique ID `id`.
    pub(crate) fn identity(&mut self, id: &str) -> Option<Identity> {
        let account = self.account;
        if let Some(user) = account.user_by_id(id) {
            return Some(self.user(user));
        }
        Some(self.role(account.reviewed_role(id)?))
    }

    /// Hashes a managed policy's default version. Accounts cannot change AWS managed policies, so
    /// their ARN is enough.
    fn managed_hash(&mut self, arn: &'a str) -> Digest {
        let account = self.account;
        *self.managed.entry(arn).or_insert_with(|| {
            let mut hasher = Context::new(&SHA256);
            add(&mut hasher, "arn", arn);
            if let Some(document) = account.policy(arn).and_then(|policy| policy.document()) {
                add(&mut hasher, "document", document);
            }
            hasher.finish()
        })
    }

    fn policies(&mut self, kind: EntityKind, name: &str) -> Policies {
        let (account, mut hasher, mut names) = (self.account, Context::new(&SHA256), Vec::new());
        for arn in account.attached(kind, name) {
            add(&mut hasher, "managed", self.managed_hash(arn));
            names.push(arn.to_string());
        }
        for inline in account.inline(kind, name) {
            add(&mut hasher, "inline", &inline.name);
            add(&mut hasher, "document", &inline.document);
            names.push(format!("inline:{}", inline.name));
        }
        Policies { names: names.into(), hash: hasher.finish() }
    }

    fn group_policies(&mut self, name: &'a str) -> Policies {
        if let Some(cached) = self.groups.get(name) {
            return cached.clone();
        }
        let policies = self.policies(EntityKind::Group, name);
        self.groups.insert(name, policies.clone());
        policies
    }

    /// Begins the summary and the hash with the parts that users and roles have in common.
    fn begin(
        &mut self,
        own: &Policies,
        arn: &str,
        boundary: &'a str,
        tags: &[Tag],
    ) -> (Access, Context) {
        let mut hasher = Context::new(&SHA256);
        // Policies can refer to the name, the path and the tags.
        add(&mut hasher, "arn", arn);
        for tag in tags {
            add(&mut hasher, "tag", &tag.key);
            add(&mut hasher, "value", &tag.value);
        }
        add(&mut hasher, "policies", own.hash);
        if !boundary.is_empty() {
            add(&mut hasher, "boundary", self.managed_hash(boundary));
        }
        let mut access = Access { boundary: boundary.to_owned(), ..Access::default() };
        list_policies(&mut access, &own.names, None);
        (access, hasher)
    }

    pub(super) fn user(&mut self, user: &'a User) -> Identity {
        let (account, name) = (self.account, user.name.to_ascii_lowercase());
        let arn = account.arn(EntityKind::User, &user.path, &user.name);
        let own = self.policies(EntityKind::User, &name);
        let (mut access, mut hasher) = self.begin(&own, &arn, &user.boundary, &user.tags);
        for key in account.groups_of(&name) {
            let group = account.group(key).map_or(&**key, |group| group.value.name.as_str());
            let inherited = self.group_policies(key);
            add(&mut hasher, "group", group);
            add(&mut hasher, "policies", inherited.hash);
            access.groups.push(group.to_owned());
            list_policies(&mut access, &inherited.names, Some(group));
        }
        let keys = account.access_keys(&name).filter(|key| key.active);
        access.access_keys = keys.map(|key| key.id.clone()).collect();
        add(&mut hasher, "keys", access.access_keys.join(" "));
        for credential in self.other_credentials.get(&name).into_iter().flatten() {
            add(&mut hasher, "credential", credential);
        }
        let status = account.user_status(&user.id);
        let login = account.resource(ResourceKind::LoginProfile, &name);
        access.has_password =
            login.is_some_and(|r| matches!(r.value.body, Some(ResourceBody::LoginProfile(_))));
        access.has_mfa = account.factor_count(&name) > 0;
        access.is_disabled = status.disabled.is_some();
        let flags = [access.has_password, access.has_mfa, access.is_disabled, status.is_service];
        add(&mut hasher, "flags", flags.map(u8::from));
        add(&mut hasher, "controls", [status.require_mfa, status.is_third_party].map(u8::from));
        add(&mut hasher, "end date", status.end_date.to_be_bytes());
        let kind = if status.is_service { IdentityKind::ServiceUser } else { IdentityKind::User };
        finish(&user.id, arn, kind, access, hasher)
    }

    pub(super) fn role(&mut self, role: &'a Role) -> Identity {
        let account = self.account;
        let arn = account.arn(EntityKind::Role, &role.path, &role.name);
        let own = self.policies(EntityKind::Role, &role.name);
        let (mut access, mut hasher) = self.begin(&own, &arn, &role.boundary, &role.tags);
        add(&mut hasher, "trust", &role.trust_policy);
        for principal in &role.trusted {
            add(&mut hasher, "trusted", &principal.id);
        }
        add(&mut hasher, "duration", role.session_seconds_max.to_be_bytes());
        access.trust_policy = summarize_trust_policy(&role.trust_policy);
        access.is_disabled =
            account.inline(EntityKind::Role, &role.name).any(|p| p.document == CUT_OFF_POLICY);
        finish(&role.id, arn, IdentityKind::Role, access, hasher)
    }
}

fn finish(id: &str, arn: String, kind: IdentityKind, access: Access, hash: Context) -> Identity {
    let fingerprint = to_hex(hash.finish().as_ref().iter().copied().take(FINGERPRINT_BYTES));
    Identity { id: id.to_owned(), arn, kind, access, fingerprint }
}
