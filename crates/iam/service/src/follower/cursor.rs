//! The position from which a follower resumes.

use bytes::Bytes;
use prost::Message;
use tidegate_base::AccountId;
use tidegate_replica::{Clock, Dot, Origin};

use crate::{Reason, ServiceError, View};

/// Maximum size of an encoded cursor, in bytes.
const BYTES_MAX: usize = 256 << 10;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Position {
    #[prost(bytes = "vec", tag = "1")]
    origin: Vec<u8>,
    #[prost(uint64, tag = "2")]
    sequence: u64,
}

impl Position {
    fn new((origin, sequence): (Origin, u64)) -> Self {
        Self { origin: origin.to_bytes().to_vec(), sequence }
    }

    fn parse(&self) -> Option<(Origin, u64)> {
        Some((Origin::from_bytes(&self.origin)?, self.sequence))
    }
}

/// A follower's state, and the positions that a node must have reached to serve it.
///
/// It is not authenticated: a forged cursor affects only the stream that presents it.
#[derive(Clone, PartialEq, Message)]
pub struct Cursor {
    #[prost(string, tag = "1")]
    cluster: String,
    #[prost(uint64, tag = "2")]
    account: u64,
    /// The positions that a view must cover.
    #[prost(message, repeated, tag = "3")]
    floor: Vec<Position>,
    /// The position of the account's records in their Raft group.
    #[prost(message, optional, tag = "4")]
    records: Option<Position>,
    /// The account's placement epoch.
    #[prost(uint64, tag = "5")]
    epoch: u64,
}

impl Cursor {
    fn empty(view: &View, account: AccountId) -> Self {
        let cluster = view.cluster_id().to_owned();
        Self { cluster, account: account.as_u64(), ..Self::default() }
    }

    /// Returns the cursor of a follower that has the account's state in `view`.
    ///
    /// # Errors
    ///
    /// The account is unavailable in `view`.
    pub fn at(view: &View, account: AccountId) -> Result<Self, ServiceError> {
        let floor = view.positions_of(&view.groups_of(account));
        Ok(Self {
            floor: floor.iter().map(Position::new).collect(),
            records: view.positions.latest_of_group(view.group_of(account)?).map(Position::new),
            epoch: view.account(account)?.placement().epoch,
            ..Self::empty(view, account)
        })
    }

    /// Parses a cursor. One that is empty or belongs to another cluster or account requires a
    /// snapshot.
    ///
    /// # Errors
    ///
    /// `ValidationError` if it is malformed.
    pub fn parse(bytes: &[u8], view: &View, account: AccountId) -> Result<Self, ServiceError> {
        let cursor = (bytes.len() <= BYTES_MAX).then(|| Self::decode(bytes).ok()).flatten();
        let cursor = cursor.ok_or_else(|| {
            ServiceError::new(Reason::ValidationError, "the cursor is malformed: send an empty one")
        })?;
        let empty = Self::empty(view, account);
        let is_applicable = cursor.cluster == empty.cluster && cursor.account == empty.account;
        Ok(if is_applicable { cursor } else { empty })
    }

    /// Encodes the cursor.
    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Returns the positions that `view` must cover so that the follower does not move backward.
    ///
    /// Raft groups that do not store the account are left out, or a forged cursor would reveal
    /// their positions. A view that has missed a migration fails to cover the directory's position.
    pub fn required(&self, view: &View) -> Clock {
        let groups = AccountId::from_u64(self.account).map(|account| view.groups_of(account));
        let groups = groups.unwrap_or_default();
        let is_own = |origin: Origin| origin.group().is_none_or(|group| groups.contains(&group));
        self.reachable(view).iter().filter(|(origin, _)| is_own(*origin)).collect()
    }

    /// Returns the floor without the positions that no view will ever cover.
    fn reachable(&self, view: &View) -> Clock {
        let is_reachable = |&(origin, sequence): &(Origin, u64)| match origin {
            Origin::Group { .. } => {
                view.check_positions(&Clock::from_iter([(origin, sequence)])).is_ok()
            }
            Origin::Node { node, .. } => {
                view.directory.departed(node.0).is_none()
                    && !view.directory.is_revoked(node.0)
                    && !view.positions.supersedes(origin)
            }
        };
        self.floor.iter().filter_map(Position::parse).filter(is_reachable).collect()
    }

    /// Returns the last write that the follower has, if later writes of the same origin are all
    /// that it lacks of the account's records in `view`. Otherwise it needs a snapshot.
    pub fn delta_after(&self, view: &View, account: AccountId) -> Option<Dot> {
        let (origin, sequence) = self.records.as_ref()?.parse()?;
        let group = view.group_of(account).ok()?;
        let (current, position) = view.positions.latest_of_group(group)?;
        let is_continuation = origin == current
            && origin == view.origin(group)
            && sequence <= position
            && self.epoch == view.account(account).ok()?.placement().epoch;
        is_continuation.then_some(Dot { origin, sequence })
    }

    /// Returns a cursor with which only a node that has seen `error`'s cause resumes. Returns
    /// `None` unless `error` means that the caller has lost access in `view`.
    pub fn revoked(&self, view: &View, account: AccountId, error: &ServiceError) -> Option<Self> {
        let is_node_local = match error.reason {
            Reason::Quarantined | Reason::SessionRevoked => true,
            Reason::AccessDenied | Reason::InvalidClientTokenId | Reason::ExpiredToken => false,
            // Otherwise the account is only incomplete at this node.
            Reason::AccountNotFound if view.group_of(account).is_err() => false,
            _ => return None,
        };
        let mut seen = view.positions_of(&view.groups_of(account));
        if is_node_local {
            seen.join(&view.positions.iter().filter(|(o, _)| o.node().is_some()).collect());
        }
        Some(self.requiring(view, &seen))
    }

    /// Returns a cursor with which only a node that has reached `positions` resumes.
    #[must_use]
    pub fn requiring(&self, view: &View, positions: &Clock) -> Self {
        let mut floor = self.reachable(view);
        floor.join(positions);
        Self { floor: floor.iter().map(Position::new).collect(), ..self.clone() }
    }
}
