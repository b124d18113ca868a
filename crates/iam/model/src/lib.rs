//! The replicated data model: IAM entities, commands, and the state machine that applies them.
//!
//! A Raft group's state is a persistent (structurally shared) value that changes only by merging
//! key-value *records*. Applying a [`Command`] produces records and has no other effect. A
//! restarting node merges the records in its store, and a read replica merges those it receives by
//! gossip. The view used for authorization decisions is therefore just a clone of the state, and is
//! identical on every node.
//!
//! - [`GroupState`] is the state of one Raft group, with an [`AccountState`] per account.
//! - [`DirectoryState`] is the cluster-wide directory of nodes, Raft groups and accounts.
//! - [`Envelope`] is a command with its caller, as stored in the Raft log.
//! - [`Rejection`] is the reason that a command failed.
//!
//! # Layers
//!
//! Each layer imports only the earlier ones: [`record`] has the stored values, `state` has the
//! reads and indexes, [`permissions`] describes what a request needs, and [`command`] has the rules
//! that produce records. Modules such as [`mfa`] export one feature's part of every layer, for
//! other crates.
//!
//! # Invariants
//!
//! - Replaying a command's records yields the same state as applying the command.
//! - A rejected command changes nothing and emits no records.
//! - Applying is deterministic: it uses no clock, randomness or unordered map. Times, ids and
//!   secrets are part of the command.
//! - Every command is authorized again at its own log index.

/// Defines Protobuf messages whose fields are all public.
macro_rules! messages {
    ($(
        $(#[$doc:meta])* $name:ident {
            $($(#[$field_doc:meta])* $field:ident : $type:ty = $attr:tt);* $(;)?
        }
    )*) => {
        $($(#[$doc])*
        #[derive(Clone, PartialEq, Eq, prost::Message)]
        pub struct $name {
            $($(#[$field_doc])* #[prost $attr] pub $field: $type,)*
        })*
    };
}

pub mod command;
#[cfg(test)]
mod golden;
pub mod ids;
pub mod permissions;
mod quota;
pub mod record;
mod rejection;
pub mod service_linked;
mod state;
mod validate;

pub use command::{
    ApplyOutput, Command, Envelope, ObjectKind, Outcome, Reply, SetQuota, check_command,
    check_control_characters, check_documents, check_reserved_tags, check_resource_policy,
    encode_context, no_such_resource,
};
pub use permissions::{Collection, RequiredPermission, TargetResource};
pub use quota::*;
pub use record::{
    caller::{CallerRef, SessionIssuer},
    key::{EntityKind, Key},
    resource::ResourceKind,
};
pub use rejection::{Rejection, RejectionKind};
pub use state::{
    AccountState, BadRecord, Entity, LocalRow, PolicyState,
    caller::{escalation::is_escalation_action, resolved::ResolvedCaller},
    directory::{
        DirectoryState,
        organizations::{policies::Membership, tree::OrganizationState},
        registry::RegisteredResource,
    },
    group::{GroupState, LocalPlacement},
    idempotency::IdempotencyStore,
    subjects::Subject,
    tenant_cache::TenantCache,
};
pub use validate::DUPLICATE_TAG_KEYS;

/// The callers who granted access through a policy or an identity provider. Earlier authors stay on
/// record for as long as a rewritten policy keeps one of its grantees.
pub mod authors {
    pub use crate::ids::UNTRACED;
}

/// Compliance controls, their exceptions, user status and access reviews.
pub mod compliance {
    pub use crate::{
        command::{
            SetControlMinimum,
            account::{controls::*, inactivity::*, user_status::*},
        },
        record::compliance::{administrator::*, controls::*, exceptions::*, *},
    };

    /// Access reviews: campaigns in which reviewers keep or revoke each identity's access.
    pub mod reviews {
        pub use crate::{
            command::account::reviews::*,
            record::compliance::reviews::*,
            state::compliance::reviews::{decider::Decider, result::*, *},
        };
    }
}

/// The claims of identity providers, and an account's settings for issuing its own tokens.
pub mod federation {
    pub use crate::{command::ChangeOutbound, record::federation::*};
}

/// Commands for cluster membership and account migration.
pub mod membership {
    pub use crate::command::{
        AccountMoved, AccountReleased, AddGroup, AddSigningKey, ChangeMembership, DrainNode,
        EvictNode, MembershipChange, MigrateAccount, ReadmitNode, RegisterNode, ResumeMigration,
        RetireNode, SetIssuing, StartMigration, group::migration::*,
    };
    pub use crate::{
        command::{BeginSwap, EndSwap, SetSpare},
        state::directory::spares::SwapObstacle,
    };
}

/// MFA devices, and the MFA and password commands.
pub mod mfa {
    pub use crate::{command::account::mfa::*, record::mfa::*};
}

/// Records that any node can write without consensus: quarantines, session revocations and uses.
pub mod node_local {
    pub use crate::{
        record::node_local::{checkpoint::*, follower::*, key::*, watch::*, *},
        state::node_local::{rules::*, status::*, *},
    };
}

/// Organizations, with their units, members and policies.
pub mod organization {
    pub use crate::{
        command::directory::organizations::messages::*,
        ids::organization::*,
        record::organization::{error::OrganizationError, *},
        state::directory::organizations::{
            account_quota::AccountQuota,
            policies::{Membership, PolicyLevel},
            tree::{OrganizationState, Target},
        },
    };
}

/// Recovery of Raft groups after their voters are lost.
pub mod recovery {
    pub use crate::command::directory::recovery::*;
}

/// Resources behind a gateway, such as S3 buckets, with their owners and resource policies.
pub mod registered_resource {
    pub use crate::{
        command::{ChangeRegistration, RegistrationChange},
        record::registered_resource::{arn::ResourceArn, *},
    };
}

/// Account resources other than users, groups, roles and policies.
pub mod resource {
    pub use crate::{
        command::{ChangeResource, ChangeTags, ResourceChange, UpdateGroup},
        record::resource::{credentials::*, sink::*, *},
        state::{
            resources::{EC2, instance_role, trusts_service},
            sign_in::password::PasswordState,
        },
    };
}

/// An account's sealed secrets.
pub mod secrets {
    pub use crate::{
        command::account::secrets::*,
        state::resources::{SEALING_KEYS_MAX, SealedSecret, secret_kind},
    };
}

/// Console sign-in: passwords, passkeys, lockouts and sessions.
pub mod sign_in {
    pub use crate::{
        command::account::{authentication::*, sign_in::*},
        record::sign_in::{lockout::*, refresh::TokenUse, *},
    };
}

/// Principals in trust and resource policies.
pub mod trusted {
    pub use crate::state::arns::*;
}

/// Apply versions, which identify the rules that a Raft group uses to turn its log into state.
pub mod version {
    pub use crate::{
        command::{AnnounceNode, RaiseVersion},
        record::version::*,
    };
}
