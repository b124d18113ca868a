//! Traces credentials back to the principals that created them.

use crate::{AccountState, ResourceKind, sign_in::sign_in_session_name};

/// Maximum length of the result of [`AccountState::with_creators`].
const CREATORS_MAX: usize = 256;

impl AccountState {
    /// Extends a lineage, transitively, with the creators of the access keys and passwords in it.
    pub(crate) fn with_creators(&self, mut creators: Vec<String>) -> Vec<String> {
        let mut next = 0;
        while let Some(entry) = creators.get(next) {
            let key = self.access_key(entry).map(|key| &key.creators);
            let user = sign_in_session_name(&creators).and(self.user_name(entry));
            let password = user.and_then(|user| match user {
                "" => self.sign_in_state(user).map(|root| &root.password_creators),
                _ => self.resource(ResourceKind::LoginProfile, user).map(|r| &r.value.creators),
            });
            for creator in key.into_iter().chain(password).flatten() {
                if creators.len() < CREATORS_MAX && !creators.contains(creator) {
                    creators.push(creator.clone());
                }
            }
            next += 1;
        }
        creators
    }
}
