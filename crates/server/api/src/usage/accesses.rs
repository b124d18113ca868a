//! Last-accessed data: the services and actions that each user or role used, buffered in memory and
//! flushed periodically.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use prost::Message as _;
use tidegate_base::UnixMillis;
use tidegate_model::node_local::{LastUsed, NodeLocalKey, last_access_key};
use tidegate_policy::{Principal, catalog};
use tidegate_service::View;

use super::ById;
use crate::{
    operation::{Operation, Service},
    text::before,
};

/// Maximum number of entries buffered between flushes. Further uses are dropped.
const ENTRIES_MAX: usize = 65_536;
/// Minimum age of a stored timestamp before it is updated. Reports only show days, and every write
/// is replicated to every node.
const WRITE_AFTER_MINUTES: u64 = 15;

/// The minute and the region, unless it is this node's, in which an entity last used each
/// `service` or `service:Action`.
#[derive(Debug)]
struct EntityAccesses {
    account: u64,
    /// True for the root user, which has no unique id.
    is_root: bool,
    minutes: BTreeMap<String, (u64, Option<String>)>,
}

#[derive(Debug, Default)]
struct AccessBuffer {
    /// Total number of entries across all entities.
    count: usize,
    /// Keyed by unique id, or by account id for the root user.
    entities: ById<EntityAccesses>,
}

impl AccessBuffer {
    fn record(&mut self, principal: &Principal, name: &str, region: Option<&str>, minute: u64) {
        let Some(account) = principal.account else { return };
        let is_root = principal.entity_id.is_empty();
        let id = if is_root { account.as_str() } else { &*principal.entity_id };
        let known = self.entities.get_mut(id).and_then(|entity| entity.minutes.get_mut(name));
        if let Some((last, last_region)) = known {
            *last = minute.max(*last);
            super::set_region(last_region, region);
            return;
        }
        // Callers choose the name of the service. Invented names and other spellings must not fill
        // the table.
        let service = before(name, [':']);
        let Some(cataloged) = catalog::service(service) else { return };
        if cataloged.prefix != service {
            let name = name.replacen(service, cataloged.prefix, 1);
            return self.record(principal, &name, region, minute);
        }
        if self.count >= ENTRIES_MAX {
            return;
        }
        let new = EntityAccesses { account: account.as_u64(), is_root, minutes: BTreeMap::new() };
        let entity = self.entities.entry(id.to_owned()).or_insert(new);
        entity.minutes.insert(name.to_owned(), (minute, region.map(str::to_owned)));
        self.count += 1;
    }
}

/// Service and action accesses since the last flush.
#[derive(Debug, Default)]
pub struct Accesses(Mutex<AccessBuffer>);

impl Accesses {
    /// Records that a principal tried to use a service or an action (`service:Action`).
    /// `region` defaults to this node's.
    pub(crate) fn record_in(
        &self,
        principal: &Principal,
        service_or_action: &str,
        region: Option<&str>,
        now: UnixMillis,
    ) {
        self.0.lock().record(principal, service_or_action, region, now.0 / 60_000);
    }

    /// Like [`Self::record_in`], for several uses.
    pub(super) fn record_all<'a>(
        &self,
        uses: impl IntoIterator<Item = (&'a Principal, &'a str)>,
        now: UnixMillis,
    ) {
        let mut buffer = self.0.lock();
        for (principal, service_or_action) in uses {
            buffer.record(principal, service_or_action, None, now.0 / 60_000);
        }
    }

    /// Records a request's service and action. Tidegate's own APIs count as one service.
    pub(crate) fn record_operation(
        &self,
        principal: &Principal,
        operation: &Operation,
        now: UnixMillis,
    ) {
        let aws = [
            Service::Iam,
            Service::Sts,
            Service::CloudTrail,
            Service::AccessAnalyzer,
            Service::Organizations,
        ];
        let service = aws.into_iter().find(|service| service.name() == operation.namespace);
        let (service, action) = (service.unwrap_or(Service::Tidegate).name(), operation.name);
        let action = [service, ":", action].concat();
        self.record_all([(principal, service), (principal, &action)], now);
    }

    /// Drains the buffer and returns the records to write: those for cataloged services that
    /// advance the stored timestamp by at least `WRITE_AFTER_MINUTES`.
    pub(crate) fn take(&self, view: &View, region: &str) -> Vec<(NodeLocalKey, bytes::Bytes)> {
        let buffer = core::mem::take(&mut *self.0.lock());
        let mut writes = Vec::new();
        for (id, accesses) in buffer.entities.into_iter().collect::<BTreeMap<_, _>>() {
            let entity = if accesses.is_root { "" } else { &*id };
            for (service_or_action, (minute, used_in)) in accesses.minutes {
                let (service, action) = match service_or_action.split_once(':') {
                    Some((service, action)) => (service, Some(action)),
                    None => (service_or_action.as_str(), None),
                };
                let cell = last_access_key(entity, service, action);
                let stored_minute = view
                    .region
                    .usage(minute.saturating_mul(60_000))
                    .last_used(accesses.account, &cell)
                    .map_or(0, |u| u.minute);
                if minute < stored_minute.saturating_add(WRITE_AFTER_MINUTES) {
                    continue;
                }
                let region = used_in.unwrap_or_else(|| region.to_owned());
                let value = LastUsed { minute, region, service: service.to_owned() };
                let key = NodeLocalKey::LastUsed(accesses.account, cell);
                writes.push((key, value.encode_to_vec().into()));
            }
        }
        writes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operation::Kind;

    #[test]
    fn keeps_the_region_of_a_relayed_request() {
        let accesses = Accesses::default();
        let ada = Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDA1");
        accesses.record_in(&ada, "iam", None, UnixMillis(600_000_000));
        accesses.record_in(&ada, "s3", Some("garage"), UnixMillis(600_000_000));
        let writes = accesses.take(&View::default(), "eu");
        let regions = writes.into_iter().map(|(_, used)| LastUsed::decode(used).unwrap().region);
        assert_eq!(regions.collect::<Vec<_>>(), ["eu", "garage"]);
    }

    #[test]
    fn flushes_known_services_once() {
        let (accesses, view) = (Accesses::default(), View::default());
        let account: tidegate_base::AccountId = "123456789012".parse().unwrap();
        let ada = Principal::user(account, "/", "ada", "AIDA1");
        let now = UnixMillis(600_000_000);
        let operation = Operation::new(Service::Iam, "CreateUser", Kind::Write, &[]);
        accesses.record_operation(&ada, &operation, now);
        accesses.record_in(&ada, "s3", None, now);
        accesses.record_in(&ada, "S3", None, now);
        accesses.record_in(&ada, "no-such-service", None, now);
        accesses.record_in(&Principal::anonymous(), "s3", None, now);
        accesses.record_in(&Principal::root(account), "sts", None, now);
        let keys: Vec<NodeLocalKey> =
            accesses.take(&view, "eu").into_iter().map(|(key, _)| key).collect();
        let cell = |cell: &str| NodeLocalKey::LastUsed(123_456_789_012, cell.to_owned());
        let expected = ["root/sts", "AIDA1/iam", "AIDA1/iam:CreateUser", "AIDA1/s3"];
        assert_eq!(keys, expected.map(cell));
        assert_eq!(accesses.take(&view, "eu"), []);
    }
}
