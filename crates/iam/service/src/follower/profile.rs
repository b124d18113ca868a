//! The inputs of a follower's decisions that are not records of its account.

use bytes::Bytes;
use prost::Message;
use tidegate_base::AccountId;
use tidegate_model::{
    CallerRef,
    command::caller_kind,
    compliance::{Control, lineage_user},
    encode_context,
    node_local::{Quarantine, is_void},
    record::Cluster,
    sign_in::sign_in_session_name,
};
use tidegate_policy::{Context, global_keys};

use super::membership::MembershipOutline;
use crate::{Caller, View, is_operator};

/// The key of the [`Profile`] entry. No record has this key.
pub(super) const PROFILE_KEY: &[u8] = &[0];

/// An entry of the setting `audit.decisions`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AuditSelector {
    /// Selects only allows or only denies.
    #[prost(bool, optional, tag = "1")]
    pub is_allowed: Option<bool>,
    /// A pattern for the resource.
    #[prost(string, tag = "2")]
    pub resource: String,
}

/// A node's identity, and its settings that affect decisions.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct NodeSettings {
    /// The node's ID, such as `n1`.
    #[prost(string, tag = "1")]
    pub node: String,
    /// The node's region.
    #[prost(string, tag = "2")]
    pub region: String,
    /// The setting `limits.staleness_hard_ms`.
    #[prost(uint64, tag = "3")]
    pub staleness_limit_ms: u64,
    /// The setting `audit.decisions`.
    #[prost(message, repeated, tag = "4")]
    pub audited: Vec<AuditSelector>,
}

/// The cluster, the node and the follower's own identity.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Profile {
    #[prost(message, required, tag = "1")]
    pub(super) cluster: Cluster,
    #[prost(message, required, tag = "2")]
    pub(super) settings: NodeSettings,
    #[prost(message, required, tag = "3")]
    pub(super) caller: CallerRef,
    /// The lowercase name of the user that owns the caller's long-term access key.
    #[prost(string, tag = "4")]
    pub(super) user: String,
    /// The caller's encoded condition keys, without the time.
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) context: Bytes,
    /// When the caller's credentials end, in milliseconds since the Unix epoch.
    #[prost(uint64, optional, tag = "6")]
    pub(super) expires: Option<u64>,
    /// True if any other account has registered a bucket. A bucket's ARN does not name its owner.
    #[prost(bool, tag = "7")]
    pub(super) has_foreign_buckets: bool,
    /// The account's place in its organization, if it has one.
    #[prost(message, optional, tag = "8")]
    pub(super) membership: Option<MembershipOutline>,
    /// The revoked nodes whose quarantines in the account are void. No lift records their end.
    #[prost(uint64, repeated, tag = "9")]
    pub(super) void_writers: Vec<u64>,
}

impl Profile {
    pub(super) fn new(
        view: &View,
        caller: &Caller,
        settings: &NodeSettings,
        has_foreign_buckets: bool,
    ) -> Self {
        let cluster = view.directory.cluster().map(|cluster| Cluster {
            id: cluster.id.clone(),
            operator: if is_operator(view, caller) { cluster.operator } else { 0 },
            clock: cluster.clock.filter(|_| cluster.development),
            ..Cluster::default()
        });
        let mut settings = settings.clone();
        // Requests for those resources go to a node anyway.
        settings.audited.retain(|selector| {
            let literal = selector.resource.split(['*', '?']).next().unwrap_or_default();
            !names_other_account(literal, caller.account)
        });
        // A follower has no node records. The node ends the stream if the issuer is revoked.
        let mut reference = CallerRef { issuer: None, ..caller.reference.clone() };
        // Decisions read only the sign-in, and other entries can name other accounts.
        reference
            .lineage
            .retain(|entry| sign_in_session_name(core::slice::from_ref(entry)).is_some());
        let mut context = Context::default();
        for (key, value) in caller.context.iter() {
            if global_keys::source(key) != Some(global_keys::Source::Clock) {
                context.insert(key, value.clone());
            }
        }
        let key = caller.state.access_key(&reference.access_key);
        Self {
            cluster: cluster.unwrap_or_default(),
            settings,
            user: key.map_or_default(|key| key.user.clone()),
            caller: reference,
            context: encode_context(&context),
            expires: expiration(caller),
            has_foreign_buckets,
            membership: view.membership(caller.account).as_deref().map(MembershipOutline::new),
            void_writers: void_writers(view, caller.account),
        }
    }
}

fn void_writers(view: &View, account: AccountId) -> Vec<u64> {
    let directory = &view.directory;
    let departed = directory.departed_nodes().map(|(id, _)| id);
    let nodes = directory.nodes().map(|node| node.id).chain(departed);
    let written_by = |node| Quarantine { node, account: account.as_u64(), ..Quarantine::default() };
    nodes.filter(|node| is_void(directory, &written_by(*node))).collect()
}

/// Returns the time at which the caller's credentials end unless the account changes.
fn expiration(caller: &Caller) -> Option<u64> {
    let (state, reference) = (&caller.state, &caller.reference);
    let entity = &*caller.resolved.principal.entity_id;
    let own_end = if matches!(reference.kind, caller_kind::ROOT | caller_kind::USER) {
        let key = state.access_key(&reference.access_key);
        key.and_then(|key| {
            let too_old = state.controls().key_expiration(key)?;
            let exceptions = state.exceptions_of(Control::KeyAge, state.user_id(&key.user)?);
            let exempt = exceptions.filter(|exception| exception.revoked.is_none());
            Some(exempt.map(|exception| exception.expires).fold(too_old, u64::max))
        })
    } else {
        Some(reference.expires)
    };
    let user = lineage_user(&reference.lineage).unwrap_or(entity);
    let end_date = Some(state.user_status(user).end_date).filter(|date| *date != 0);
    own_end.into_iter().chain(end_date).min()
}

/// Returns true if the account field of `arn` is the ID of an account other than `own`.
pub(super) fn names_other_account(arn: &str, own: AccountId) -> bool {
    AccountId::in_arn(arn).is_some_and(|account| account != own)
}
