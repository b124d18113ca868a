//! The connections and requests that a budget charges, and the callers that they count against.

use std::{
    fmt,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    net::{IpAddr, Ipv6Addr},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst},
    },
};

use parking_lot::Mutex;
use tidegate_base::Tenancy;
use tidegate_replica::NodeId;
use tokio::sync::Notify;

/// Only the order of IDs is used, so simulations that share this counter stay deterministic.
static NEXT_ID: AtomicU64 = AtomicU64::new(0);

/// Returns the address that groups clients by origin: the IPv4 address, or the IPv6 /64 prefix.
pub fn source_key(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from(u128::from(address) >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

/// The first level of the division.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    /// All callers that have proved nothing.
    Unverified,
    /// A sponsor and its members.
    Tenant(u64),
    /// The operator's account, which has a reserve.
    Operator,
    /// Another node, which has a reserve.
    Peer(NodeId),
    /// The callers of a server without tenants, which are never evicted.
    Trusted,
}

/// The caller that a holder counts against. Each field divides the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Owner {
    pub(super) group: Group,
    /// Members are compared with their sponsor together, so that they cannot starve it (ADR 43).
    is_member: bool,
    account: u64,
    /// The hash of a user's or role's ID.
    principal: u64,
    source: IpAddr,
}

impl Owner {
    /// The number of fields.
    pub(super) const LEVELS: usize = 5;

    pub(super) fn new(group: Group, address: IpAddr) -> Self {
        Self { group, is_member: false, account: 0, principal: 0, source: source_key(address) }
    }

    pub(super) fn principal(tenancy: Tenancy, entity_id: &str, address: IpAddr) -> Self {
        let mut hasher = DefaultHasher::new();
        entity_id.hash(&mut hasher);
        Self {
            group: if tenancy.is_operator {
                Group::Operator
            } else {
                Group::Tenant(tenancy.sponsor)
            },
            is_member: tenancy.is_member(),
            account: tenancy.account,
            principal: hasher.finish(),
            source: source_key(address),
        }
    }

    /// Returns whether the first `levels` fields of two owners are equal.
    pub(super) fn shares(&self, other: &Self, levels: usize) -> bool {
        let is_equal: [bool; Self::LEVELS] = [
            self.group == other.group,
            self.is_member == other.is_member,
            self.account == other.account,
            self.principal == other.principal,
            self.source == other.source,
        ];
        is_equal.into_iter().take(levels).all(|is_equal| is_equal)
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { account, source, .. } = self;
        match self.group {
            Group::Unverified | Group::Trusted => write!(f, "{source}"),
            Group::Tenant(_) | Group::Operator => write!(f, "account {account:012} at {source}"),
            Group::Peer(node) => write!(f, "{node} at {source}"),
        }
    }
}

/// A connection, a request or a job. It must release its charges promptly once it is evicted.
#[derive(Debug)]
pub struct Holder {
    /// Increases with the time of creation.
    pub(super) id: u64,
    owner: Mutex<Owner>,
    /// The connection of a request.
    pub(crate) connection: Option<Arc<Holder>>,
    /// The number of requests on a connection.
    requests: AtomicUsize,
    /// True once a request has handed its response to the connection.
    is_responding: AtomicBool,
    is_evicted: AtomicBool,
    eviction: Notify,
}

impl Holder {
    /// Creates a holder for an unverified caller at `address`.
    pub fn new(address: IpAddr) -> Arc<Self> {
        Self::with(Owner::new(Group::Unverified, address), None)
    }

    /// Creates the holder of a request on this connection. It starts with the connection's owner.
    pub(crate) fn request(self: &Arc<Self>) -> Arc<Self> {
        self.requests.fetch_add(1, SeqCst);
        Self::with(self.owner(), Some(Arc::clone(self)))
    }

    fn with(owner: Owner, connection: Option<Arc<Self>>) -> Arc<Self> {
        Arc::new(Self {
            id: NEXT_ID.fetch_add(1, SeqCst),
            owner: Mutex::new(owner),
            connection,
            requests: AtomicUsize::new(0),
            is_responding: AtomicBool::new(false),
            is_evicted: AtomicBool::new(false),
            eviction: Notify::new(),
        })
    }

    pub(super) fn owner(&self) -> Owner {
        *self.owner.lock()
    }

    /// Returns whether this is a connection without a request.
    pub(super) fn is_idle(&self) -> bool {
        self.connection.is_none() && self.requests.load(SeqCst) == 0
    }

    /// Charges the holder to an unverified caller at `address`.
    pub(crate) fn assign_to_source(&self, address: IpAddr) {
        *self.owner.lock() = Owner::new(Group::Unverified, address);
    }

    /// Charges the holder to the user or role with the ID `entity_id`, at the same address.
    pub(crate) fn assign_to_principal(&self, tenancy: Tenancy, entity_id: &str) {
        let mut owner = self.owner.lock();
        *owner = Owner::principal(tenancy, entity_id, owner.source);
    }

    /// Charges the holder to another node.
    pub(crate) fn assign_to_peer(&self, node: NodeId) {
        self.owner.lock().group = Group::Peer(node);
    }

    /// Exempts the holder from eviction by a budget.
    pub(crate) fn trust(&self) {
        self.owner.lock().group = Group::Trusted;
    }

    pub(crate) fn is_trusted(&self) -> bool {
        self.owner().group == Group::Trusted
    }

    /// Records that a request has handed its response to the connection. Only closing the
    /// connection can free that, so an eviction now does. Check [`Self::is_evicted`] afterward.
    pub(crate) fn start_response(&self) {
        self.is_responding.store(true, SeqCst);
    }

    pub(crate) fn evict(&self) {
        self.is_evicted.store(true, SeqCst);
        self.eviction.notify_waiters();
        if let Some(connection) = &self.connection
            && self.is_responding.load(SeqCst)
        {
            connection.evict();
        }
    }

    /// Returns whether the holder has been evicted.
    pub fn is_evicted(&self) -> bool {
        self.is_evicted.load(SeqCst)
    }

    /// Waits until the holder is evicted.
    pub async fn evicted(&self) {
        let notified = self.eviction.notified();
        if !self.is_evicted() {
            notified.await;
        }
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        if let Some(connection) = &self.connection {
            connection.requests.fetch_sub(1, SeqCst);
        }
    }
}
