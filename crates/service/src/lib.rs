//! What a node answers: authentication against a view, decisions, tokens, and one table of errors.
//!
//! The one idea: every answer is a function of (view, caller, request, time). The view is immutable and says at which positions it
//! stands, so an answer can say how fresh it was.

mod authenticate;
mod check_log;
mod contain;
mod decide;
mod denial;
mod error;
mod federation;
#[cfg(test)]
mod golden;
mod judge;
mod remaining;
mod session_rules;
mod shown;
pub mod sign_in;
mod standing;
mod sts;
mod token;
mod trusted;
mod view;

pub use authenticate::{Caller, authenticate, check, check_needs, unknown_key};
pub use check_log::{CheckLog, PermissionCheck};
pub use contain::{
    Contain, Named, account_arn, check_foreign_lift, check_list, is_operator, lift, quarantine,
    quarantines, void_sessions,
};
pub use decide::{
    Answered, Insight, QUESTIONS_MAX, Question, decide, explain_question, general_keys, insight,
    other_account, predict,
};
pub use denial::{AUTHORIZATION_MESSAGE_MAX, Denial, decode_authorization_message};
pub use error::{Reason, ServiceError};
pub use federation::{AssumeFederated, Vouched, assume_federated};
pub use judge::judge;
pub use remaining::{REMAINING_MAX, Remaining, remaining};
pub use session_rules::check_session;
pub use shown::{show, shown};
pub use standing::{check_standing, denial_of_contained, makers_across, refusal};
pub use sts::{
    AssumeRole, AssumeRoot, AssumedRole, GetFederationToken, InstanceCredentials, Issued,
    assume_role, assume_root, check_may_assume, check_tags, describe, get_federation_token,
    get_session_token, instance_credentials,
};
pub use tidegate_model::RejectionKind;
pub use token::{TOKEN_POSITIONS_MAX, Token};
pub use trusted::{find_principals, shown_role, shown_trust};
pub use view::View;

/// A node says this of itself while nothing may be decided from its store.
pub const STORE_LACKS: &str = "has a new store, or an older copy, and hears first what that lacks";
