//! The signed request for an offline recovery, and the rules for accepting it.

use prost::Message;
use tidegate_authn::{OFFLINE_ROOT_RECOVERY_PURPOSE, RecoveryKey, verify_signature};
use tidegate_base::AccountId;
use tidegate_model::{
    DirectoryState,
    sign_in::{DAY_MILLIS, RecoverRootOffline},
};
use tidegate_replica::NodeId;

/// The start of a request's file name. The account ID follows it.
const FILE_PREFIX: &str = "root-recovery-";

/// A request to replace the credentials of one account's root user.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Request {
    /// The cluster's ID, which a restore changes.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// The account.
    #[prost(uint64, tag = "2")]
    pub account: u64,
    /// The account's creation time, which distinguishes it from a later one with the same ID.
    #[prost(uint64, tag = "3")]
    pub account_created: u64,
    /// The new credentials, and the time of signing.
    #[prost(message, required, tag = "4")]
    pub step: RecoverRootOffline,
}

/// The contents of a request's file.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct SignedRequest {
    /// An encoded [`Request`].
    #[prost(bytes = "vec", tag = "1")]
    request: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    signature: Vec<u8>,
}

/// The reason why a request is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRequest {
    /// The file cannot be decoded.
    #[error("the file is not a recovery request")]
    Malformed,
    /// The signature is not that of the configured recovery key.
    #[error("the request is not signed with this cluster's recovery key")]
    WrongKey,
    /// The request is for another cluster, such as the one that this one was restored from.
    #[error("the request is for another cluster")]
    WrongCluster,
    /// The account does not exist, or has been created again.
    #[error("the request is for an account that does not exist")]
    WrongAccount,
    /// The request was not signed within a day of now.
    #[error("the request is more than 24 hours old, or a clock is wrong")]
    Expired,
    /// Another node votes, or is about to.
    #[error(
        "{node} is not the only voter of Raft group {group}, or its voters are changing. Start the \
         cluster, and run `tidegate recover-root` without --offline"
    )]
    NotSoleVoter {
        /// This node.
        node: NodeId,
        /// The first such Raft group.
        group: u32,
    },
}

/// Returns the name of the file, in the data directory, of an account's request.
pub fn file_name(account: AccountId) -> String {
    format!("{FILE_PREFIX}{account}")
}

/// Returns true for a result of [`file_name`], and false for its temporary file.
pub(super) fn is_file_name(name: &str) -> bool {
    name.strip_prefix(FILE_PREFIX).is_some_and(|account| account.parse::<AccountId>().is_ok())
}

impl Request {
    /// Returns the contents of the request's file.
    pub fn sign(&self, key: &RecoveryKey) -> Vec<u8> {
        let request = self.encode_to_vec();
        let signature = key.sign(OFFLINE_ROOT_RECOVERY_PURPOSE, &[&request]).to_vec();
        SignedRequest { request, signature }.encode_to_vec()
    }

    /// Reverses [`Self::sign`], and verifies the signature.
    pub fn verify(contents: &[u8], public_key: &[u8]) -> Result<Self, InvalidRequest> {
        let SignedRequest { request, signature } =
            SignedRequest::decode(contents).map_err(|_| InvalidRequest::Malformed)?;
        if !verify_signature(public_key, OFFLINE_ROOT_RECOVERY_PURPOSE, &[&request], &signature) {
            return Err(InvalidRequest::WrongKey);
        }
        Self::decode(&*request).map_err(|_| InvalidRequest::Malformed)
    }

    /// Checks that the node `me` may propose the request at the time `now`, and returns its
    /// account. The account's Raft group then checks that it has not been used.
    pub fn check(
        &self,
        directory: &DirectoryState,
        me: NodeId,
        now: u64,
    ) -> Result<AccountId, InvalidRequest> {
        if directory.cluster().is_none_or(|cluster| cluster.id != self.cluster_id) {
            return Err(InvalidRequest::WrongCluster);
        }
        let mut placements = directory.placements();
        if let Some(shared) = placements.find(|p| p.is_changing() || !p.members().eq([me.0])) {
            return Err(InvalidRequest::NotSoleVoter { node: me, group: shared.group });
        }
        if now.abs_diff(self.step.requested_at) > DAY_MILLIS {
            return Err(InvalidRequest::Expired);
        }
        let account = AccountId::from_u64(self.account).map_err(|_| InvalidRequest::Malformed)?;
        match directory.account(account) {
            Some(found) if found.created == self.account_created && !found.closing => Ok(account),
            _ => Err(InvalidRequest::WrongAccount),
        }
    }
}

#[cfg(test)]
mod tests;
