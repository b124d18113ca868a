//! The principals and groups of an account.

use std::{collections::BTreeSet, sync::Arc};

use tidegate_policy::{PolicyDocument, Principal};

use super::policy::StoredPolicy;

/// A placeholder for any session name. `*` is not valid in real session names, so no policy can
/// name it.
pub(crate) const ANY_SESSION: &str = "*";

/// Placeholders for the unique IDs that account details omit. No policy can name them, because they
/// are too short.
pub(super) const UNKNOWN_USER_ID: &str = "AIDAUNKNOWN";
pub(super) const UNKNOWN_ROLE_ID: &str = "AROAUNKNOWN";

/// A policy of a user, group or role.
#[derive(Clone, Debug)]
pub(crate) struct Attachment {
    /// The name of an inline policy, or the ARN of a managed one.
    pub(crate) name: Arc<str>,
    pub(crate) policy: StoredPolicy,
}

/// A group. One that is missing from the input has a single policy, which is unknown.
#[derive(Clone, Debug)]
pub struct Group {
    pub arn: String,
    pub(crate) policies: Vec<Attachment>,
}

/// A principal of the account: the root user, a user, or a role with any session name.
#[derive(Clone, Debug)]
pub struct Member {
    /// For a role, this is the role's ARN and not a session's.
    pub arn: Arc<str>,
    /// The principal as it appears in requests.
    pub principal: Principal,
    /// Its own identity policies, without those of its groups.
    pub(crate) policies: Vec<Attachment>,
    pub(crate) groups: Vec<Arc<Group>>,
    pub(crate) boundary: Option<Attachment>,
    pub(crate) has_instance_profile: bool,
}

impl Member {
    /// Creates a member without policies.
    pub(crate) fn new(arn: &str, principal: Principal) -> Self {
        Self {
            arn: arn.into(),
            principal,
            policies: Vec::new(),
            groups: Vec::new(),
            boundary: None,
            has_instance_profile: false,
        }
    }

    /// Returns `true` for a role without a specific session name.
    pub(crate) fn is_any_session(&self) -> bool {
        self.principal.arn.ends_with("/*")
    }

    /// Returns `true` if the account details omit the member's unique ID.
    pub(crate) fn has_unknown_id(&self) -> bool {
        [UNKNOWN_USER_ID, UNKNOWN_ROLE_ID].contains(&&*self.principal.entity_id)
    }

    /// Returns the names of this role's sessions that `documents` name, by ARN or by unique ID.
    pub(crate) fn named_sessions<'a>(
        &self,
        documents: impl IntoIterator<Item = &'a PolicyDocument>,
    ) -> BTreeSet<&'a str> {
        documents
            .into_iter()
            .flat_map(PolicyDocument::aws_principals)
            .filter_map(|principal| self.session_in(principal))
            .collect()
    }

    /// Returns the session's name, if `principal` is the ARN or ID of one of this role's sessions.
    fn session_in<'a>(&self, principal: &'a str) -> Option<&'a str> {
        [&self.principal.arn, &self.principal.user_id]
            .into_iter()
            .filter_map(|own| own.strip_suffix(ANY_SESSION))
            .find_map(|prefix| principal.strip_prefix(prefix))
    }

    /// Returns a copy of a role member with a specific session name.
    #[must_use]
    pub fn with_session_name(&self, session: &str) -> Self {
        let mut member = self.clone();
        if let Some(arn_prefix) = self.principal.arn.strip_suffix(ANY_SESSION)
            && let Some(id_prefix) = self.principal.user_id.strip_suffix(ANY_SESSION)
        {
            member.arn = format!("{arn_prefix}{session}").into();
            member.principal.arn = Arc::clone(&member.arn);
            member.principal.user_id = format!("{id_prefix}{session}").into();
        }
        member
    }
}
