//! Tidegate's request logic, free of I/O: authentication, authorization decisions, STS and
//! quarantines.
//!
//! Every result is a pure function of a [`View`], a [`Caller`], the request and the time. A view is
//! an immutable snapshot of replicated state that knows its log positions, so a response can report
//! how fresh it is with a consistency [`Token`].
//!
//! - [`authenticate()`] maps a signed request to a [`Caller`], and [`check`] enforces the caller's
//!   permissions.
//! - [`decide()`] evaluates authorization requests on behalf of other services.
//! - [`assume_role`] and the other STS functions issue temporary credentials.
//! - [`ServiceError`] and its [`Reason`] are the error type that front ends map to their protocols.
//!
//! Functions that change state only validate the request and return the record to write; the caller
//! persists it.

mod authenticate;
mod bearer;
mod caller_token;
mod check_log;
mod claims;
mod command;
pub mod control_preview;
mod decide;
mod denial;
mod error;
mod external_access;
mod federation;
pub mod follower;
#[cfg(test)]
mod golden;
pub mod inactivity;
mod not_serving;
mod quarantine;
pub mod quarantine_expiry;
mod quarantine_status;
mod residual_access;
mod session_rules;
pub mod sign_in;
mod sts;
mod token;
mod trusted;
mod view;
pub mod watch;

pub use authenticate::{
    AuthenticationError, Caller, authenticate, authenticate_relayed, cache::CredentialCache, check,
    check_in, check_permissions, guardrails::guardrails, revalidate_session_token,
    unknown_key_error,
};
pub use bearer::{CALLER_CLAIM, STS_CLAIM, authenticate_bearer};
pub use caller_token::{open_caller_token, seal_caller_token};
pub use check_log::{CheckLog, PermissionCheck, StepMeter};
pub use claims::{awaits_import, claim_validator, is_spent_quarantine};
pub use command::{authorize_command, encoded_condition_keys};
pub use decide::{
    ANONYMOUS, Actor, AuthorizationRequest, AuthorizationResponse, BATCH_REQUESTS_MAX,
    BucketAction, DetailLevel, ExternalSubject, GatewayDecision, Plan, ProviderKeys, WebIdentity,
    check_can_query, check_gateway_key, decide, decide_for_gateway, decide_visibility,
    default_context_keys, detail_level, explain_request, other_account, plan_resources, predict,
    supplied_policy_steps,
};
pub use denial::{AUTHORIZATION_MESSAGE_MAX, Denial, decode_authorization_message};
pub use error::{Reason, ServiceError};
pub use external_access::{ExternalGrant, external_grant, policy_authors};
pub use federation::{
    AssumeFederated, ProviderAssertion, assume_federated, derived_session_name, find_oidc_provider,
};
pub use not_serving::{CAUSE_DETAIL, NotServing};
pub use quarantine::{
    QuarantineRequest, QuarantineTarget, account_arn, check_foreign_lift, check_list,
    count_expiring_quarantines, is_operator, lift, list_quarantines, quarantine,
    revoke_sessions_before,
};
pub use quarantine_status::{
    check_caller_status, check_lineage_accounts, creators_in_account, is_creator_quarantined,
    paying_account, quarantine_deny_policy, quarantine_error,
};
pub use residual_access::{RESIDUAL_ACCESS_MAX, ResidualAccess, residual_access};
pub use session_rules::check_session;
pub use sts::{
    AssumeRole, AssumeRoleAsService, AssumeRoot, AssumedRole, GetFederationToken, Impersonation,
    InstanceCredentials, IssuedSession, add_session_context_keys, assume_role,
    assume_role_as_service, assume_root, check_can_assume_roles, check_tags, get_federation_token,
    get_session_token, impersonate, instance_credentials, is_role_chaining,
};
pub use tidegate_model::RejectionKind;
pub use token::{TOKEN_POSITIONS_MAX, Token};
pub use trusted::{
    OutsidePrincipal, UnknownPrincipal, bind_resource_policy, display_resource_policy,
    display_role, display_trust_policy, find_principals, find_unknown_principal,
    outside_principals,
};
pub use view::View;
