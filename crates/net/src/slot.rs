//! Accounting of the server memory that a request holds.

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;
use http::{Request, Version};
use parking_lot::Mutex;
use tidegate_base::Tenancy;

use crate::budget::{Budget, Charge, Holder};

/// The memory that any request takes, mostly for its futures.
const REQUEST_BYTES: usize = 16 << 10;
/// How often a head is in memory while it is parsed, verified and decided.
const HEAD_COPIES: usize = 8;
/// The size of a header beyond its name and value, as in RFC 9113, section 6.5.2.
const HEADER_OVERHEAD_BYTES: usize = 32;
/// The memory that a queued buffer takes beyond its content.
const BUFFER_OVERHEAD_BYTES: usize = 1 << 10;

/// A request's place in the memory budget. The request and its head are charged until the last
/// reference is dropped.
///
/// The server cancels an evicted request and responds with status 503. If the response has already
/// started, it closes the connection.
#[derive(Debug)]
pub struct Slot {
    holder: Arc<Holder>,
    memory: Arc<Budget>,
    held: Mutex<Charge>,
    is_multiplexed: bool,
    /// True if an HTTP proxy sent the request for one of its clients.
    is_proxied: AtomicBool,
    /// True if a gateway sent the request for one of its clients.
    is_relayed: AtomicBool,
}

impl Slot {
    /// Charges a request whose head has arrived on `connection`.
    pub(crate) fn new<B>(
        connection: &Arc<Holder>,
        memory: &Arc<Budget>,
        request: &Request<B>,
    ) -> Self {
        let target = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
        let authority = request.uri().authority().map_or(0, |host| host.as_str().len());
        let headers = request.headers().iter();
        let headers: usize = headers
            .map(|(name, value)| name.as_str().len() + value.len() + HEADER_OVERHEAD_BYTES)
            .sum();
        let head = request.method().as_str().len() + authority + target + headers;
        let holder = connection.request();
        Self {
            held: Mutex::new(memory.charge(&holder, REQUEST_BYTES + HEAD_COPIES * head)),
            holder,
            memory: Arc::clone(memory),
            is_multiplexed: request.version() == Version::HTTP_2,
            is_proxied: AtomicBool::new(false),
            is_relayed: AtomicBool::new(false),
        }
    }

    /// Returns the request as a holder, which other budgets can charge too.
    pub fn holder(&self) -> &Arc<Holder> {
        &self.holder
    }

    /// Charges `bytes` more until the request ends.
    pub fn hold(&self, bytes: usize) {
        self.held.lock().add(bytes);
    }

    /// Charges `bytes` until the result is dropped.
    pub fn charge(&self, bytes: usize) -> Charge {
        self.memory.charge(&self.holder, bytes)
    }

    /// Returns `bytes`, which are charged until the last reference to them is dropped.
    pub fn track(&self, bytes: Bytes) -> Bytes {
        let charge = self.charge(bytes.len() + BUFFER_OVERHEAD_BYTES);
        Bytes::from_owner(Tracked { bytes, _charge: charge })
    }

    /// Charges the request and its connection to a verified caller. `entity_id` is the ID of the
    /// user or role, also for a session, because anyone who has one session can get many.
    pub fn assign(&self, tenancy: Tenancy, entity_id: &str) {
        self.holder.assign_to_principal(tenancy, entity_id);
        if let Some(connection) = self.own_connection() {
            connection.assign_to_principal(tenancy, entity_id);
        }
    }

    /// Exempts the request and its connection from eviction, in a server without tenants.
    pub fn trust(&self) {
        self.holder.trust();
        if let Some(connection) = self.own_connection() {
            connection.trust();
        }
    }

    /// Charges the request to the client of an HTTP proxy, which has proved nothing yet. So is the
    /// connection, unless it carries the requests of other clients at the same time.
    pub(crate) fn proxy_for(&self, address: IpAddr) {
        self.is_proxied.store(true, Ordering::Relaxed);
        self.holder.assign_to_source(address);
        if let Some(connection) = self.own_connection()
            && !self.is_multiplexed
        {
            connection.assign_to_source(address);
        }
    }

    /// Charges the request to the client of a gateway. The connection stays the gateway's.
    pub fn relay_for(&self, address: IpAddr) {
        self.is_relayed.store(true, Ordering::Relaxed);
        self.holder.assign_to_source(address);
    }

    /// Closes the request's connection. That of an HTTP proxy stays open, or one of its clients
    /// could interrupt the others.
    pub fn close_connection(&self) {
        if let Some(connection) = self.own_connection()
            && !self.is_proxied.load(Ordering::Relaxed)
        {
            connection.evict();
        }
    }

    fn own_connection(&self) -> Option<&Holder> {
        if self.is_relayed.load(Ordering::Relaxed) {
            return None;
        }
        self.holder.connection.as_deref()
    }
}

/// A buffer that is charged until it is freed.
struct Tracked {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for Tracked {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
