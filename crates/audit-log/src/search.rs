//! Authorizes and runs reads of the trail, for both doors.

use tidegate_archive::{Archive, ArchiveError};
use tidegate_audit::{Attribute, Filter, Found, SinkStatus};
use tidegate_authn::{Mac, merkle};
use tidegate_policy::AccountId;
use tidegate_service::{Caller, Reason, ServiceError, check, is_operator};

use crate::{
    log::{days_ago, now},
    sinks,
};
use tidegate_api::context::ReadView;
use tidegate_cluster::cluster::Cluster;

/// Attributes of one search.
const ATTRIBUTES_MAX: usize = 16;
/// Bytes of an attribute's value, as at AWS.
const VALUE_BYTES_MAX: usize = 2_000;
/// A search without an end takes events up to so many milliseconds ahead: other clocks may be ahead.
const AHEAD_MILLIS: u64 = 900_000;

/// Proof that the caller may read an account's trail.
#[derive(Clone, Copy, Debug)]
pub struct Reader {
    account: AccountId,
    asker: AccountId,
}

/// A search as a client asks for it. Times are milliseconds since the Unix epoch.
#[derive(Debug, Default)]
pub struct Search {
    pub attributes: Vec<(String, String)>,
    pub start: Option<u64>,
    pub end: Option<u64>,
    pub limit: usize,
    pub token: String,
}

/// A refusal that names `CloudTrail`'s exception in its details.
pub fn invalid(exception: &str, message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message).with("exception", exception)
}

impl Reader {
    /// Refuses unless the caller may do `action` on `resource` in its own account, or is an operator
    /// who may read the named one.
    pub fn admit(
        cluster: &Cluster,
        caller: &Caller,
        named: &str,
        action: &str,
        resource: &str,
    ) -> Result<Self, ServiceError> {
        let view = ReadView::present(cluster);
        view.check_ceiling(cluster, &view.groups_of(caller.account))?;
        let account = if named.is_empty() { Ok(caller.account) } else { named.parse() };
        let account = account
            .map_err(|_| ServiceError::new(Reason::ValidationError, "an account has 12 digits"))?;
        if account == caller.account {
            check(caller, action, resource)?;
        } else if is_operator(&view, caller) {
            // The trail of a closed account stays.
            let root = view
                .account(account)
                .map_or_else(|_| format!("arn:aws:iam::{account}:root"), |state| state.root_arn());
            check(caller, "tidegate:ReadTrail", &root)?;
        } else {
            return Err(ServiceError::new(
                Reason::AccessDenied,
                "only a cluster operator reads the trail of another account",
            ));
        }
        Ok(Self { account, asker: caller.account })
    }

    pub fn account(self) -> AccountId {
        self.account
    }

    pub fn filter(self, cluster: &Cluster, search: &Search) -> Result<Filter, ServiceError> {
        let wrong = |message: String| invalid("InvalidLookupAttributesException", message);
        if search.attributes.len() > ATTRIBUTES_MAX {
            return Err(wrong(format!("A search takes at most {ATTRIBUTES_MAX} attributes.")));
        }
        let read = |(key, value): &(String, String)| match Attribute::named(key) {
            Some(attribute) if (1..=VALUE_BYTES_MAX).contains(&value.len()) => {
                Ok((attribute, value.clone()))
            }
            Some(_) => {
                Err(wrong(format!("The value of {key} needs 1 to {VALUE_BYTES_MAX} bytes.")))
            }
            None => Err(wrong(format!(
                "An attribute is one of {}.",
                Attribute::NAMED.map(|a| a.0).join(", ")
            ))),
        };
        let mut attributes = search.attributes.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        if !attributes.iter().any(|(a, _)| matches!(a, Attribute::Category | Attribute::EventId)) {
            attributes.push((Attribute::Category, "Management".to_owned()));
        }
        if search.start.zip(search.end).is_some_and(|(start, end)| start > end) {
            return Err(invalid(
                "InvalidTimeRangeException",
                "The start time lies behind the end time.",
            ));
        }
        let start =
            search.start.unwrap_or_else(|| days_ago(cluster, cluster.config.audit.search_days));
        Ok(Filter {
            account: self.account.as_u64(),
            times: start..=search.end.unwrap_or(now(cluster) + AHEAD_MILLIS),
            attributes,
        })
    }

    /// Reads the archive in the asker's turn. That lasts as long as the work, also if the client hangs up.
    pub async fn in_turn<T: Send + 'static>(
        self,
        cluster: &Cluster,
        work: impl FnOnce(&Archive) -> Result<T, ArchiveError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let turn = cluster.trail.searches.of(self.asker.as_u64()).await;
        cluster
            .trail
            .with(move |archive| {
                let _turn = turn;
                work(archive)
            })
            .await
    }

    /// One page, and the token of the next. A token is good at every node.
    pub async fn search(
        self,
        cluster: &Cluster,
        search: &Search,
    ) -> Result<(Vec<Found>, String), ServiceError> {
        let (filter, limit) = (self.filter(cluster, search)?, search.limit);
        let mac = Mac::new(&cluster.cluster_key, "audit page v1");
        let asked =
            serde_json::json!([filter.account, search.attributes, search.start, search.end]);
        let asked = merkle::leaf([asked.to_string().as_bytes()]);
        let read = || {
            let payload = mac.read(&search.token).ok()?;
            let (time, rest) = payload.strip_prefix(&asked)?.split_first_chunk()?;
            Some((u64::from_be_bytes(*time), u64::from_be_bytes(*rest.first_chunk()?)))
        };
        let foreign = || {
            invalid(
                "InvalidNextTokenException",
                "The token belongs to a search with other parameters.",
            )
        };
        let cursor = (!search.token.is_empty()).then(|| read().ok_or_else(foreign)).transpose()?;
        let view = cluster.views.load();
        let page = self.in_turn(cluster, move |archive| {
            archive.search(&filter, cursor, limit, |node| {
                view.directory.speaks_for(node, self.account)
            })
        });
        let page = page.await?;
        let token = page.next.map(|(time, hash)| {
            mac.write_word(|salt| {
                [&asked[..], &time.to_be_bytes(), &hash.to_be_bytes(), &salt.to_be_bytes()].concat()
            })
        });
        Ok((page.events, token.unwrap_or_default()))
    }

    /// The sinks that get the account's records, each with the node that delivers.
    pub async fn sinks(self, cluster: &Cluster) -> Result<Vec<(u64, SinkStatus)>, ServiceError> {
        let mut all = sinks::statuses(cluster, self.account).await?;
        if self.asker.as_u64() != super::operator(cluster) {
            // The reason may name paths and hosts.
            for (_, status) in all.iter_mut().filter(|(_, s)| s.account == 0 && !s.error.is_empty())
            {
                "the operator's sink fails".clone_into(&mut status.error);
            }
        }
        Ok(all)
    }
}
