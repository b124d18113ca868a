//! The properties of an operation that the pipeline acts on.
//!
//! Nothing is inferred from an operation's name: its row in the [`registry`](crate::registry)
//! declares how it is authenticated, scheduled and audited.

use tidegate_audit::PermissionChange;
use tidegate_policy::catalog::{self, AccessLevel};

/// The service that an operation's audit records are attributed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Service {
    /// AWS IAM.
    Iam,
    /// AWS STS.
    Sts,
    /// AWS `CloudTrail`.
    CloudTrail,
    /// AWS IAM Access Analyzer.
    AccessAnalyzer,
    /// AWS Organizations.
    Organizations,
    /// Console sign-in.
    SignIn,
    /// Operations that AWS does not have.
    Tidegate,
}

impl Service {
    /// Returns the prefix of the service's actions, such as `iam`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Iam => "iam",
            Self::Sts => "sts",
            Self::CloudTrail => "cloudtrail",
            Self::AccessAnalyzer => "access-analyzer",
            Self::Organizations => "organizations",
            Self::SignIn => "signin",
            Self::Tidegate => "tidegate",
        }
    }
}

impl From<tidegate_aws_protocol::Service> for Service {
    fn from(service: tidegate_aws_protocol::Service) -> Self {
        match service {
            tidegate_aws_protocol::Service::Iam => Self::Iam,
            tidegate_aws_protocol::Service::Sts => Self::Sts,
        }
    }
}

/// The effect of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Reads state. The audit record omits the response.
    Read,
    /// Changes state. The audit record commits with the change.
    Write,
    /// Issues credentials, which are withheld unless the audit record is durable.
    Session,
    /// Decides authorization requests, or is polled by the clients that send them. Only the
    /// decisions that `audit.decisions` selects are recorded.
    Decision,
}

/// A queue for CPU-bound work. Each kind of work has its own, so that none starves another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Queue {
    /// Account-wide reports and listings.
    Reports,
    /// Policy simulations and explanations.
    Simulations,
    /// Large authorization requests and batches.
    Decisions,
    /// Large requests of a gateway's anonymous clients, which must not delay the resource's owner.
    AnonymousDecisions,
    /// Policy analysis, for the console, the Access Analyzer API and reviews.
    Analysis,
    /// Escalation searches, which can take longer than other requests can wait.
    Searches,
    /// The handlers of change sets' steps.
    ChangeSets,
    /// The changes for followers.
    FollowerUpdates,
    /// The chunks of followers' snapshots.
    FollowerSnapshots,
    /// The changes for watchers.
    Watches,
}

/// A deviation from the default: a signed, cheap request that needs a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    /// CPU-bound. The handler runs on a blocking thread, one request per tenant at a time, and is
    /// canceled at its deadline or when the client disconnects.
    Expensive(Queue),
    /// Not signed. The handler authenticates the caller from a proof in the request, such as an
    /// identity token or a password.
    Unsigned,
    /// Also served from a new or restored store, which cannot become ready without a quorum. The
    /// operation must not authenticate its caller with anything in the store.
    Recovery,
    /// The signature may omit the payload under TLS. gRPC call credentials never see the payload,
    /// so this is allowed for operations that change nothing.
    UnsignedPayload,
    /// A bearer token from the account's own issuer may replace the signature. Only for decisions
    /// and for waiting until a change has propagated, never for an operation that reveals policies.
    Bearer,
    /// The request may be signed for the service `tidegate-status`. Only for reads that reveal
    /// nothing that a read replica does not already have.
    Status,
    /// The request is a stream of messages.
    StreamingInput,
    /// A gateway makes the request for a client. The handler applies the limit on concurrent
    /// requests to the client's account instead of the caller's.
    Delegated,
    /// A read that gateways make for their clients. In the operator's account, its records have a
    /// small budget of their own.
    Lookup,
    /// Revokes access or recovers the cluster, and so may use the audit log's reserve.
    Revocation,
    /// Any authenticated caller may call it.
    NoPermission,
    /// The handler needs cluster state to authorize the request, for example a role's trust
    /// policy. It may read that state first, but still fails unless a permission check passes.
    CustomAuthorization,
    /// A session operation that `CloudTrail` records with `readOnly: true`.
    AuditedAsRead,
    /// A write whose response is left out of the audit record.
    OmitResponse,
    /// Starts or ends a session of a role or root user, whose account also gets the audit record.
    CrossAccount,
    /// Changes which policies apply to an identity. Feeds the administrator alarm.
    ChangesIdentityPolicies,
    /// Changes the document of a managed policy. Feeds the administrator alarm.
    ChangesPolicyDocument,
    /// A write that can be a step of a change set. Its handler commits exactly one command, to the
    /// caller's account, and has no other effect. It must not verify a secret, because rejecting
    /// the change set would discard the record of the attempt.
    Step,
    /// The request is a change set, which may exceed `limits.message_bytes_max`.
    ChangeSet,
}

/// One row of the registry, without its handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The event source in audit records.
    pub service: Service,
    /// The API that the operation belongs to, for session restrictions and last-used data: the
    /// service's name, or the area of a gRPC package (`iam` for `tidegate.iam.v1`).
    pub namespace: &'static str,
    /// The name, such as `CreateUser`.
    pub name: &'static str,
    /// The effect.
    pub kind: Kind,
    /// Deviations from the default handling.
    pub flags: &'static [Flag],
}

/// The audit record of a change to a root user's password, and of a required change during sign-in.
pub(crate) const PASSWORD_UPDATED: Operation =
    Operation::new(Service::SignIn, "PasswordUpdated", Kind::Write, &[Flag::Unsigned]);

impl Operation {
    /// Creates an operation in its service's own namespace.
    pub const fn new(
        service: Service,
        name: &'static str,
        kind: Kind,
        flags: &'static [Flag],
    ) -> Self {
        Self { service, namespace: service.name(), name, kind, flags }
    }

    /// Returns a placeholder for an operation that is not in the registry. The request is still
    /// authenticated and audited before its codec rejects it.
    pub fn unsupported(service: Service, name: Option<&'static str>) -> Self {
        let action = name.and_then(|name| catalog::action(&format!("{}:{name}", service.name())));
        let kind = match action.map(|action| action.access_level) {
            Some(AccessLevel::List | AccessLevel::Read) => Kind::Read,
            _ => Kind::Write,
        };
        Self::new(service, name.unwrap_or("UnknownOperation"), kind, &[])
    }

    /// Returns true if the row has `flag`.
    pub fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }

    /// Returns the queue of an expensive operation.
    pub fn queue(&self) -> Option<Queue> {
        self.flags.iter().find_map(|flag| match flag {
            Flag::Expensive(queue) => Some(*queue),
            _ => None,
        })
    }

    /// Returns the action that policies refer to, such as `iam:CreateUser`.
    pub fn action(&self) -> String {
        format!("{}:{}", self.service.name(), self.name)
    }

    /// Returns the `readOnly` value of the audit record.
    pub fn is_read_only(&self) -> bool {
        matches!(self.kind, Kind::Read | Kind::Decision) || self.has(Flag::AuditedAsRead)
    }

    /// Returns how the operation changes permissions.
    pub fn permission_change(&self) -> PermissionChange {
        if self.has(Flag::ChangesIdentityPolicies) {
            PermissionChange::IdentityPolicies
        } else if self.has(Flag::ChangesPolicyDocument) {
            PermissionChange::PolicyDocument
        } else {
            PermissionChange::None
        }
    }

    /// Returns true if the audit record has `responseElements`.
    pub fn records_response(&self) -> bool {
        matches!(self.kind, Kind::Write | Kind::Session) && !self.has(Flag::OmitResponse)
    }
}
