//! The checks of a bearer token that are repeated for as long as its caller is in use.

use tidegate_base::UnixMillis;
use tidegate_model::{AccountState, federation::OutboundKey};

use crate::{Reason, ServiceError};

/// The conditions that end a token even if the credentials that requested it remain valid.
#[derive(Clone, Debug)]
pub(crate) struct BearerValidity {
    /// Seconds since the Unix epoch.
    pub(crate) expires: u64,
    pub(crate) algorithm: &'static str,
    pub(crate) key_id: Option<String>,
}

impl BearerValidity {
    /// Fails if the token has expired, or the account's issuer no longer signs with its key.
    pub(crate) fn check(&self, state: &AccountState, now: UnixMillis) -> Result<(), ServiceError> {
        check_expiry(self.expires, now)?;
        self.signing_key(state).map(drop).ok_or_else(unknown_key)
    }

    /// Older keys stay published, but are not accepted: enabling the issuer again must not revive
    /// the tokens that disabling it revoked.
    pub(crate) fn signing_key<'s>(&self, state: &'s AccountState) -> Option<&'s OutboundKey> {
        let outbound = state.outbound().filter(|outbound| outbound.enabled)?;
        let key = outbound.signing_key(self.algorithm)?;
        (self.key_id.as_ref() == Some(&key.id)).then_some(key)
    }
}

pub(crate) fn unknown_key() -> ServiceError {
    let message = "the bearer token is signed with a key that is disabled or has not propagated to \
                   this node yet";
    ServiceError::new(Reason::InvalidClientTokenId, message)
}

pub(crate) fn check_expiry(expires: u64, now: UnixMillis) -> Result<(), ServiceError> {
    if now.0 / 1000 >= expires {
        return Err(ServiceError::new(Reason::ExpiredToken, "the bearer token has expired"));
    }
    Ok(())
}
