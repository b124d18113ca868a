//! Limits and queues for the resources that all tenants share.
//!
//! None of them accepts a bare account ID, because a tenant can create more accounts. See
//! `docs/adr/0043-charge-limits-to-the-tenant.md`.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use parking_lot::Mutex;
use tidegate_base::{Tenancy, TenantPart};
use tidegate_replica::NodeId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// This fraction (1/n) of a limiter's total is reserved for the operator.
const OPERATOR_FRACTION: usize = 8;
/// Number of semaphores in a queue at which idle ones are pruned.
const SEMAPHORES_MAX: usize = 1_024;
/// Default number of concurrent jobs that tenants compete for, which leaves CPU and memory for
/// other work.
const CONCURRENCY_MAX: usize = 4;

/// The key of a limit that does not divide a resource between tenants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Client {
    /// Another node.
    Peer(NodeId),
    /// The network of an unauthenticated client.
    Network(IpAddr),
    /// The tenant that an unverified request claims, and the network that it came from.
    Claim(Option<TenantPart>, Option<IpAddr>),
    /// The hash of a user or role. Its tenant needs a limit too.
    Principal(u64),
}

/// The holders whose permits are counted together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    All,
    Tenant(u64),
    Part(TenantPart),
    Account(u64),
    Client(Client),
}

type Counts = Arc<Mutex<BTreeMap<Scope, usize>>>;

/// A permit from a [`FairLimiter`] or a [`ClientLimiter`], released on drop.
#[derive(Debug)]
pub struct Permit {
    counts: Counts,
    holder: Holder,
}

#[derive(Clone, Copy, Debug)]
enum Holder {
    Tenant(Tenancy),
    Client(Client),
}

impl Holder {
    fn for_each_scope(self, mut visit: impl FnMut(Scope)) {
        match self {
            Self::Tenant(tenancy) => {
                visit(Scope::All);
                visit(Scope::Tenant(tenancy.sponsor));
                visit(Scope::Part(tenancy.part()));
                visit(Scope::Account(tenancy.account));
            }
            Self::Client(client) => visit(Scope::Client(client)),
        }
    }

    /// Takes a permit if `has_room` accepts the current counts.
    fn acquire_if(
        self,
        counts: &Counts,
        has_room: impl FnOnce(&dyn Fn(Scope) -> usize) -> bool,
    ) -> Option<Permit> {
        let mut held = counts.lock();
        if !has_room(&|scope| held.get(&scope).copied().unwrap_or(0)) {
            return None;
        }
        self.for_each_scope(|scope| *held.entry(scope).or_default() += 1);
        Some(Permit { counts: Arc::clone(counts), holder: self })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut held = self.counts.lock();
        self.holder.for_each_scope(|scope| match held.get_mut(&scope) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(held.remove(&scope)),
        });
    }
}

/// A limit on each tenant's concurrent use of a resource. Members get only the part of it that
/// [`Tenancy::member_limits`] returns. Clones share their permits.
#[derive(Clone, Debug)]
pub struct FairLimiter {
    per_tenant: usize,
    total: usize,
    counts: Counts,
}

impl FairLimiter {
    /// Creates a limiter that grants each tenant up to `per_tenant` permits.
    pub fn new(per_tenant: usize) -> Self {
        Self::with_total(per_tenant, usize::MAX)
    }

    /// Creates a limiter that also grants at most `total` permits. Some are reserved for the
    /// operator. Of the rest, neither part of a tenant can hold more than remain free.
    pub fn with_total(per_tenant: usize, total: usize) -> Self {
        // A single permit could not be divided between a sponsor and its members.
        Self { per_tenant: per_tenant.max(2), total, counts: Counts::default() }
    }

    /// Acquires a permit, or returns `None` if a limit is reached.
    pub fn try_acquire(&self, tenancy: Tenancy) -> Option<Permit> {
        Holder::Tenant(tenancy).acquire_if(&self.counts, |held| {
            let part = held(Scope::Part(tenancy.part()));
            let must_stay_free =
                if tenancy.is_operator { 0 } else { self.total.div_ceil(OPERATOR_FRACTION) + part };
            let member_has_room = || {
                let (together, each) = Tenancy::member_limits(self.per_tenant as u64);
                (part as u64) < together && (held(Scope::Account(tenancy.account)) as u64) < each
            };
            held(Scope::All) + must_stay_free < self.total
                && held(Scope::Tenant(tenancy.sponsor)) < self.per_tenant
                && (!tenancy.is_member() || member_has_room())
        })
    }
}

/// A limit on each [`Client`]'s concurrent use of a resource.
#[derive(Debug)]
pub struct ClientLimiter {
    per_client: usize,
    counts: Counts,
}

impl ClientLimiter {
    /// Creates a limiter that grants each client up to `per_client` permits.
    pub fn new(per_client: usize) -> Self {
        Self { per_client, counts: Counts::default() }
    }

    /// Acquires a permit, or returns `None` if the client is at its limit.
    pub fn try_acquire(&self, client: Client) -> Option<Permit> {
        Holder::Client(client)
            .acquire_if(&self.counts, |held| held(Scope::Client(client)) < self.per_client)
    }
}

/// A queue for long jobs. By default, it runs one job per tenant and a few jobs in total.
///
/// Two kinds of jobs run beyond that total: the operator's, and a few of sponsors that would
/// otherwise wait for their own members.
#[derive(Debug)]
pub struct FairQueue {
    per_tenant: usize,
    turns: Mutex<BTreeMap<Scope, Arc<Semaphore>>>,
    shared: Arc<Semaphore>,
    sponsor_reserve: Arc<Semaphore>,
}

/// A permit from a [`FairQueue`], released on drop.
#[derive(Debug)]
pub struct QueuePermit {
    _held: Vec<OwnedSemaphorePermit>,
}

impl Default for FairQueue {
    fn default() -> Self {
        Self::new(1, CONCURRENCY_MAX)
    }
}

impl FairQueue {
    /// Creates a queue that runs `per_tenant` jobs of each tenant, and `total` of all tenants.
    pub fn new(per_tenant: usize, total: usize) -> Self {
        Self {
            per_tenant,
            turns: Mutex::default(),
            shared: Arc::new(Semaphore::new(total)),
            sponsor_reserve: Arc::new(Semaphore::new(total.div_ceil(2))),
        }
    }

    fn turn(&self, scope: Scope) -> Arc<Semaphore> {
        let mut turns = self.turns.lock();
        if turns.len() >= SEMAPHORES_MAX {
            turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        }
        Arc::clone(turns.entry(scope).or_insert_with(|| Arc::new(Semaphore::new(self.per_tenant))))
    }

    /// Waits for a permit. Tenants take turns, and so do the members of one tenant.
    pub async fn acquire(&self, tenancy: Tenancy) -> Option<QueuePermit> {
        let take = |semaphore: Arc<Semaphore>| async { semaphore.acquire_owned().await.ok() };
        let mut held = vec![take(self.turn(Scope::Account(tenancy.account))).await?];
        if tenancy.is_operator {
            return Some(QueuePermit { _held: held });
        }
        if tenancy.is_member() {
            // Members wait here, so that their sponsor is always next for the tenant's turn.
            held.push(take(self.turn(Scope::Part(tenancy.part()))).await?);
        }
        tokio::select! {
            biased;
            turn = take(self.turn(Scope::Tenant(tenancy.sponsor))) => {
                held.push(turn?);
                held.push(take(Arc::clone(&self.shared)).await?);
            }
            reserved = take(Arc::clone(&self.sponsor_reserve)), if !tenancy.is_member() => {
                held.push(reserved?);
            }
        }
        // Released last to first, so that the account's next job finds the tenant's turn free.
        held.reverse();
        Some(QueuePermit { _held: held })
    }
}

#[cfg(test)]
mod tests;
