//! The [`Node`] trait, through which pages access the cluster, and its data types.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use tidegate_account_analysis::{Selection, snapshot_account, snapshot_principals};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    AccountState, Collection, EntityKind, OrganizationState, RegisteredResource,
    RequiredPermission, TargetResource, organization, record::AccountPlacement,
};
use tidegate_policy::{Explanation, Principal, catalog::ServiceDefinitions};
use tidegate_policy_analysis::snapshot::Account;
use tidegate_service::{
    AuthorizationRequest, AuthorizationResponse, Caller, NotServing, ServiceError, View,
    check_permissions, display_resource_policy,
    inactivity::{AccountActivity, Coverage, LastUse},
};

use crate::role_link::SwitchedRole;

/// A node acting on behalf of the signed-in user. Every method is limited to that user's
/// permissions.
pub trait Node: Sync {
    /// Returns the signed-in user.
    fn viewer(&self) -> Viewer;

    /// Signs a form-encoded IAM Query request and sends it to the AWS endpoint.
    fn iam(&self, form: String) -> BoxFuture<'_, Result<IamResponse, ConsoleError>>;

    /// Like [`Self::iam`], but signs with an access key that the API has just returned to the user.
    fn iam_with_key<'a>(
        &'a self,
        key: AccessKey<'a>,
        form: String,
    ) -> BoxFuture<'a, Result<IamResponse, ConsoleError>>;

    /// Signs a gRPC message and sends it to the gRPC endpoint. Returns the whole response body, so
    /// a streaming call must terminate on its own.
    fn grpc<'a>(
        &'a self,
        target: TargetNode,
        path: &'a str,
        message: Vec<u8>,
    ) -> BoxFuture<'a, Result<Bytes, ConsoleError>>;

    /// Checks whether the user's policies allow `action`, without writing an audit event. Pass
    /// `None` for `arn` if a form field selects the resource.
    fn permission_hint(&self, action: &str, arn: Option<&str>) -> PermissionHint;

    /// Like [`Self::permission_hint`], for a request whose condition keys are all known.
    fn has_permission(&self, permission: &Permission) -> bool;

    /// Returns whether the user's session derives from the user or role, or gets permissions from
    /// the group or policy, that has this ARN and unique ID.
    fn depends_on(&self, arn: &str, id: &str) -> bool;

    /// Returns whether the sign-in will still be recent enough to change MFA devices after
    /// `margin`.
    fn has_recent_sign_in(&self, margin: Duration) -> bool;

    /// Like [`Self::iam`], for a read that must see every committed change.
    fn iam_strong(&self, form: String) -> BoxFuture<'_, Result<IamResponse, ConsoleError>>;

    /// Returns a snapshot of the user's account if the user may call the IAM `operation` on
    /// `collection`, or on `*` if that is `None`. The page must not reveal more than that operation
    /// would.
    fn snapshot(
        &self,
        operation: &'static str,
        collection: Option<Collection>,
    ) -> BoxFuture<'_, Result<Snapshot, ConsoleError>>;

    /// Returns the organization of the user's account if the user may perform `read`, or `None` if
    /// the account is in none. The page must not reveal more than that read would.
    fn organization(
        &self,
        read: OrganizationRead,
    ) -> BoxFuture<'_, Result<Option<OrganizationSnapshot>, ConsoleError>>;

    /// Performs the `Explain` operation, and also evaluates the request at the given earlier log
    /// positions.
    fn explain<'a>(
        &'a self,
        request: AuthorizationRequest<'a>,
        positions: &'a [u64],
    ) -> BoxFuture<'a, Result<ExplainedDecision, ConsoleError>>;

    /// Waits briefly for the change that `token` covers, then returns the replication state.
    fn replication_state<'a>(&'a self, token: &'a str) -> BoxFuture<'a, ReplicationState>;

    /// Runs CPU-bound work off the request threads, subject to the account's fair share.
    fn compute(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'_, ()>;

    /// Returns the ARN of a user, group or role, for use with [`Self::permission_hint`] only. Pages
    /// must not show it, because the user may not be allowed to read it.
    fn entity_arn(&self, collection: Collection, name: &str) -> Option<String>;

    /// Returns the addresses that other systems use to reach the cluster.
    fn endpoints(&self) -> Endpoints;

    /// Fills `bytes` from the operating system's secure random source.
    fn fill_random(&self, bytes: &mut [u8]);

    /// Returns the reason that the account's rules reject `password` for `user`, if any.
    fn password_violation(&self, user: &str, password: &str) -> Option<String>;

    /// Returns the system time, which is unaffected by the development mode clock.
    fn system_time(&self) -> UnixMillis;

    /// Sleeps for the given duration.
    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()>;
}

/// The signed-in user.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Viewer {
    /// The user's principal.
    pub principal: Principal,
    /// The user's account.
    pub account: AccountId,
    /// The account's ARN partition.
    pub partition: String,
    /// False if the principal acts with credentials that were not issued for its own sign-in.
    pub has_own_sign_in: bool,
    /// The identity provider's name for the user, or empty for none.
    pub display_name: String,
    /// The number of MFA devices that the user must keep.
    pub mfa_devices_min: usize,
    /// The account's place in its organization. Pages must not show its policies or its path.
    pub membership: Option<Arc<tidegate_model::Membership>>,
    /// True if this is the operator account.
    pub is_operator: bool,
    /// True if the cluster is in development mode.
    pub is_development: bool,
    /// The account's own services, for checking the policies and requests that the user enters.
    pub services: ServiceDefinitions,
    /// True if the node analyzes actions that are in no catalog.
    pub allow_unknown_actions: bool,
    /// The account's maximum access key age in days, or 0 for no limit.
    pub key_age_days_max: u32,
    /// The current time on the cluster clock.
    pub now: UnixMillis,
    /// The role that the user has switched to. While it is active, the other fields describe it.
    pub switched_role: Option<SwitchedRole>,
    /// The console's origin, for links that users share.
    pub console_url: String,
    /// The S3 endpoint for users, or empty if there is none.
    pub storage_url: String,
}

impl Viewer {
    /// Returns the caveat for an analysis that cannot show the SCPs and RCPs that apply.
    pub(crate) fn guardrail_caveat(&self) -> Option<String> {
        let member = self.membership.as_ref()?;
        (!member.service_control.is_empty() || !member.resource_control.is_empty()).then(|| {
            "The organization’s policies may limit the listed access further. The simulator \
             applies them to a specific request."
                .to_owned()
        })
    }
}

/// A long-term access key.
#[derive(Clone, Copy)]
pub struct AccessKey<'a> {
    /// The access key ID.
    pub id: &'a str,
    /// The secret access key.
    pub secret: &'a str,
}

impl core::fmt::Debug for AccessKey<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("AccessKey").field("id", &self.id).finish_non_exhaustive()
    }
}

/// The node to send a request to.
#[derive(Clone, Copy, Debug)]
pub enum TargetNode {
    /// The node that serves the page.
    Local,
    /// A voter of the account's Raft group. In development mode, any node can be queried about
    /// itself.
    Node(u64),
}

/// The addresses that other systems use to reach the cluster.
#[derive(Debug)]
pub struct Endpoints {
    /// The URL of the AWS API.
    pub aws: String,
    /// The recipients that a response for `AssumeRoleWithSAML` can name.
    pub saml_recipients: Vec<String>,
}

/// An IAM response, successful or not.
#[derive(Debug)]
pub struct IamResponse {
    /// The response body.
    pub xml: String,
    /// The response's consistency token.
    pub token: String,
    /// The details of an error that its message lacks; empty if there are none.
    pub hint: String,
}

/// An error to show to the console user.
#[derive(Clone, Debug)]
pub struct ConsoleError {
    /// The API error code.
    pub code: String,
    /// The human-readable message.
    pub message: String,
    /// Why the node does not serve, if that is the reason.
    pub cause: Option<NotServing>,
}

impl ConsoleError {
    /// Creates an error.
    pub fn new(code: &str, message: impl Into<String>) -> Self {
        Self { code: code.to_owned(), message: message.into(), cause: None }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new("ValidationError", message)
    }

    pub(crate) fn missing_permission(action: &str) -> Self {
        Self::new("AccessDenied", format!("You need the {action} permission to view this."))
    }

    /// Rewords the unknown-outcome error, whose message is aimed at programs. IAM has no dedicated
    /// code for it, so it is recognized by its text.
    pub(crate) fn into_user_facing(self) -> Self {
        if !self.message.starts_with("timed out waiting for Raft group") {
            return self;
        }
        Self::new(
            &self.code,
            "The home region did not respond in time. The change may still take effect, so check \
             before you retry.",
        )
    }

    /// Returns the HTTP status for a page that fails with this error.
    pub(crate) fn status(&self) -> u16 {
        match self.code.replace('_', "").to_ascii_lowercase().as_str() {
            "accessdenied" | "invalidclienttokenid" | "quarantined" => 403,
            "nosuchentity" => 404,
            "identitychanged" => 409,
            "validationerror" | "invalidinput" | "invalidtoken" => 400,
            _ => 503,
        }
    }
}

impl From<ServiceError> for ConsoleError {
    fn from(error: ServiceError) -> Self {
        Self { cause: error.not_serving(), ..Self::new(error.reason.row().0, error.to_string()) }
    }
}

/// The result of checking the user's permissions before a form is filled in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermissionHint {
    /// The action is allowed.
    Allowed,
    /// The result depends on the field values.
    Depends,
    /// The action is denied.
    Denied,
}

/// The permission that a request requires.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permission {
    /// The action, with its service prefix.
    pub action: String,
    /// The resource.
    pub target: PermissionTarget,
    /// The condition keys that the request adds or overrides.
    pub keys: Vec<(&'static str, String)>,
}

/// A resource in the user's account.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PermissionTarget {
    /// The resource with this ARN.
    Arn(String),
    /// The user, group or role with this name, whatever its path.
    Entity(EntityKind, String),
}

/// A point-in-time snapshot of an account.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub(crate) account: Arc<AccountState>,
    // Private because it also contains other accounts.
    view: Arc<View>,
    coverage: Coverage,
    pub(crate) now: UnixMillis,
}

impl Snapshot {
    /// Creates a snapshot. `view` provides the last-used times, and `coverage` their gaps.
    pub fn new(
        account: Arc<AccountState>,
        view: Arc<View>,
        coverage: Coverage,
        now: UnixMillis,
    ) -> Self {
        Self { account, view, coverage, now }
    }

    /// Describes the account, or `only` some of its principals, for analysis. Pages must not show
    /// its SCPs, its RCPs or its path.
    pub(crate) fn for_analysis(&self, only: Option<&Selection>) -> Result<Account, ConsoleError> {
        let account = match only {
            Some(principals) => snapshot_principals(&self.view, &self.account, principals),
            None => snapshot_account(&self.view, &self.account, self.now),
        };
        account.map_err(|error| ConsoleError::invalid(format!("Analysis is unavailable: {error}.")))
    }

    /// Returns the account's registered resources. Pages must check `tidegate:ListResources`.
    pub(crate) fn resources(&self) -> impl Iterator<Item = &RegisteredResource> {
        let all = self.view.directory.registered_resources_from(Some(self.account.id()), "");
        all.map(|(_, resource)| resource)
    }

    /// Returns the policy of one of [`Self::resources`]. Pages must check `tidegate:GetResource`.
    pub(crate) fn resource_policy(&self, resource: &RegisteredResource) -> String {
        display_resource_policy(&self.view, resource.record())
    }

    /// Returns `true` if the user, role or access key with this ID and creation time has no
    /// recorded use, but may have been used.
    pub(crate) fn is_use_unknown(&self, id: &str, created: u64) -> bool {
        let (coverage, now) = (self.coverage.clone(), self.now.0);
        let activity = AccountActivity::with_coverage(&self.view, &self.account, coverage, now);
        activity.last_use(id, created) == LastUse::Unknown
    }

    /// Returns when the access key or role with this ID was last used.
    pub(crate) fn last_used(&self, id: &str) -> Option<UnixMillis> {
        let used = self.view.region.usage(self.now.0).last_used(self.account.id().as_u64(), id)?;
        Some(UnixMillis(used.minute.saturating_mul(60_000)))
    }
}

/// The operations of AWS Organizations that a read of the organization is authorized as.
#[derive(Debug)]
pub enum OrganizationRead {
    /// `DescribeOrganization`, which every member can call.
    Summary,
    /// All of [`Self::TREE_OPERATIONS`]. It is audited as `ListAccounts`.
    Tree,
    /// `DescribePolicy` for the policy with this ID.
    Policy(String),
}

impl OrganizationRead {
    /// The operations on `*` that the tree requires. Each parent's units are authorized separately.
    pub const TREE_OPERATIONS: [&'static str; 2] = ["ListAccounts", "ListRoots"];
}

/// A point-in-time snapshot of an organization.
#[derive(Debug)]
pub struct OrganizationSnapshot {
    pub(crate) state: OrganizationState,
    // Private because it also contains other organizations.
    view: Arc<View>,
    caller: Caller,
}

impl OrganizationSnapshot {
    /// Returns the organization of the caller's account, if it is in one.
    pub fn new(view: Arc<View>, caller: &Caller) -> Option<Self> {
        let state = view.directory.organization_of(caller.account)?.clone();
        Some(Self { state, view, caller: caller.without_check_log() })
    }

    /// Returns whether the user is allowed `action` on the root, unit or account with this ID.
    pub(crate) fn is_allowed(
        &self,
        action: &str,
        id: &str,
        policy_type: Option<organization::ControlPolicyType>,
    ) -> bool {
        let target = TargetResource::from_trusted_arn(&self.state.record().target_arn(id));
        let mut needed = RequiredPermission::new(action, target.with_tags(self.state.tags(id)));
        if let Some(policy_type) = policy_type {
            needed = needed.with("organizations:PolicyType", policy_type.aws_name());
        }
        check_permissions(&self.caller, &[self.view.with_resource_organization(needed)]).is_ok()
    }

    /// Returns a member's directory entry, which has its name and state.
    pub(crate) fn placement(&self, member: &organization::Member) -> Option<&AccountPlacement> {
        self.view.directory.account(AccountId::from_u64(member.account).ok()?)
    }
}

/// A decision and its explanation.
#[derive(Debug)]
pub struct ExplainedDecision {
    /// The final decision, including the effect of any quarantine.
    pub result: AuthorizationResponse,
    /// The explanation of the policy evaluation.
    pub explanation: Explanation,
    /// Whether the policies allowed the request at each requested position that the node still
    /// retains.
    pub allowed_at: BTreeMap<u64, bool>,
}

/// The replication state as seen by the serving node. `home` and the fields after it require
/// `tidegate:GetReplicationStatus`.
#[derive(Debug, Default)]
pub struct ReplicationState {
    /// ID of the serving node.
    pub node: u64,
    /// Region of the serving node.
    pub region: String,
    /// Upper bound on the view's staleness, or `None` if the node has not synced with the home
    /// region since startup.
    pub staleness: Option<Duration>,
    /// Whether the view includes the change that the user saved, or `None` if the request has no
    /// valid token.
    pub has_saved_change: Option<bool>,
    /// The account's home region.
    pub home: String,
    /// Leader of the account's Raft group, if the serving node is a voter.
    pub leader: Option<u64>,
    /// The serving node's position in that Raft group.
    pub position: u64,
    /// The consistency token for that position.
    pub token: String,
    /// True if the user may see other nodes, but the gossip task did not respond.
    pub peers_unknown: bool,
    /// All nodes.
    pub members: Vec<Member>,
}

/// The last known state of a node.
#[derive(Debug, Default)]
pub struct Member {
    /// Node ID.
    pub node: u64,
    /// The node's region.
    pub region: String,
    /// True if the node votes in the account's Raft group.
    pub is_voter: bool,
    /// Time since the last contact, if the node is considered unreachable.
    pub unreachable_for: Option<Duration>,
    /// How long the node has been missing a change that the serving node has.
    pub lag: Option<Duration>,
    /// The node's position in the account's Raft group.
    pub position: u64,
    /// True if the node has the change that the user saved.
    pub has_saved_change: bool,
    /// Nodes whose latest local records, such as quarantines, this node has not confirmed.
    pub unconfirmed_origins: Vec<u64>,
}
