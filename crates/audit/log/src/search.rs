//! Authorizes and runs searches of the audit log, for every protocol.

use tidegate_archive::{Archive, ArchiveError};
use tidegate_audit::{Attribute, Filter, LoggedEvent, SinkStatus};
use tidegate_authn::{Mac, merkle};
use tidegate_aws_protocol::Code;
use tidegate_base::AccountId;
use tidegate_service::{Caller, Reason, ServiceError, account_arn, check, check_in, is_operator};

use crate::{
    coverage::{self, Caveat},
    log::AuditLog,
    sinks,
};

/// Maximum number of attributes in one search.
const ATTRIBUTES_MAX: usize = 16;
/// Maximum size of an attribute value; the same as AWS's.
const VALUE_BYTES_MAX: usize = 2_000;

/// Proof that the caller is authorized to read an account's audit events.
#[derive(Clone, Copy, Debug)]
pub struct AuditReader {
    account: AccountId,
    requester: AccountId,
}

/// A client's search request. Times are milliseconds since the Unix epoch.
#[derive(Debug, Default)]
pub struct Search {
    /// Attribute names and values, all of which must match.
    pub attributes: Vec<(String, String)>,
    /// The events' `awsRegion`. Defaults to all regions.
    pub region: Option<String>,
    /// Earliest event time. Defaults to the start of the indexed period.
    pub start: Option<u64>,
    /// Latest event time.
    pub end: Option<u64>,
    /// Maximum number of events per page.
    pub limit: usize,
    /// The previous page's token, or empty.
    pub token: String,
}

/// One page of a search.
#[derive(Debug, Default)]
pub struct SearchResults {
    /// The matching events, newest first.
    pub events: Vec<LoggedEvent>,
    /// The token of the next page, which is valid on every node. Empty on the last page.
    pub next_token: String,
    /// Nothing is known about events before this time, in milliseconds since the Unix epoch.
    pub covered_since: u64,
    /// Why later events may be missing too. Lost records are reported only on the last page.
    pub caveats: Vec<Caveat>,
}

/// Returns a validation error whose details name the `CloudTrail` exception.
pub fn invalid(exception: &str, message: impl Into<String>) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message).with_detail("exception", exception)
}

impl AuditReader {
    /// Authorizes `action` on `resource` in the caller's own account. If `requested_account` is
    /// another account, the caller must be an operator with `tidegate:ReadAuditLog` on it.
    pub fn authorize(
        log: &AuditLog,
        caller: &Caller,
        requested_account: &str,
        action: &str,
        resource: &str,
    ) -> Result<Self, ServiceError> {
        let freshness = log.cluster.gossip().freshness.load_full();
        let view = log.cluster.views.load();
        log.cluster.check_staleness_ceiling(&freshness, &view.groups_of(caller.account))?;
        let account = if requested_account.is_empty() {
            Ok(caller.account)
        } else {
            requested_account.parse()
        };
        let account = account.map_err(|_| {
            ServiceError::new(Reason::ValidationError, "an account id must have 12 digits")
        })?;
        if account == caller.account {
            check(caller, action, resource)?;
        } else if is_operator(&view, caller) {
            // The events of a closed account remain readable.
            check_in(&view, caller, "tidegate:ReadAuditLog", &account_arn(&view, account))?;
        } else {
            return Err(ServiceError::new(
                Reason::AccessDenied,
                "only a cluster operator can read another account's audit log",
            ));
        }
        Ok(Self { account, requester: caller.account })
    }

    /// Returns the account whose events may be read.
    pub fn account(self) -> AccountId {
        self.account
    }

    /// Validates a search and converts it to a filter on the account's events.
    pub fn filter(self, log: &AuditLog, search: &Search) -> Result<Filter, ServiceError> {
        let invalid_attributes =
            |message: String| invalid("InvalidLookupAttributesException", message);
        if search.attributes.len() > ATTRIBUTES_MAX {
            return Err(invalid_attributes(format!(
                "A search can have at most {ATTRIBUTES_MAX} attributes."
            )));
        }
        let read = |(key, value): &(String, String)| match Attribute::from_name(key) {
            Some(attribute) if (1..=VALUE_BYTES_MAX).contains(&value.len()) => {
                Ok((attribute, recorded_value(attribute, value).to_owned()))
            }
            Some(_) => Err(invalid_attributes(format!(
                "The value of {key} must be 1 to {VALUE_BYTES_MAX} bytes."
            ))),
            None => Err(invalid_attributes(format!(
                "The attribute key must be one of {}.",
                Attribute::NAMES.map(|a| a.0).join(", ")
            ))),
        };
        let mut attributes = search.attributes.iter().map(read).collect::<Result<Vec<_>, _>>()?;
        if !attributes.iter().any(|(a, _)| matches!(a, Attribute::Category | Attribute::EventId)) {
            attributes.push((Attribute::Category, "Management".to_owned()));
        }
        if search.start.zip(search.end).is_some_and(|(start, end)| start > end) {
            return Err(invalid(
                "InvalidTimeRangeException",
                "The start time is after the end time.",
            ));
        }
        let start =
            search.start.unwrap_or_else(|| log.days_ago(log.cluster.config.audit.search_days));
        Ok(Filter {
            account: self.account.as_u64(),
            // A node whose clock was ahead wrote records that are dated in the future.
            times: start..=search.end.unwrap_or(u64::MAX),
            attributes,
            region: search.region.clone(),
        })
    }

    /// Runs `work` under the requester's queue permit. The permit is held until the work ends, even
    /// if the client disconnects.
    pub async fn run_queued<T: Send + 'static>(
        self,
        log: &AuditLog,
        work: impl FnOnce(&Archive) -> Result<T, ArchiveError> + Send + 'static,
    ) -> Result<T, ServiceError> {
        let permit = log.searches.acquire(log.tenancy(self.requester.as_u64())).await;
        log.with_archive(move |archive| {
            let _permit = permit;
            work(archive)
        })
        .await
    }

    /// Returns one page of events.
    pub async fn search(
        self,
        log: &AuditLog,
        search: &Search,
    ) -> Result<SearchResults, ServiceError> {
        let (filter, limit) = (self.filter(log, search)?, search.limit);
        let mac = Mac::new(log.cluster.cluster_key(), "audit page v1");
        let Search { attributes, region, start, end, .. } = search;
        let parameters = serde_json::json!([filter.account, attributes, region, start, end]);
        let parameters = merkle::leaf([parameters.to_string().as_bytes()]);
        let read = || {
            let payload = mac.decode(&search.token).ok()?;
            let (time, rest) = payload.strip_prefix(&parameters)?.split_first_chunk()?;
            Some((u64::from_be_bytes(*time), u64::from_be_bytes(*rest.first_chunk()?)))
        };
        let invalid_token = || {
            invalid(
                "InvalidNextTokenException",
                "The token belongs to a search with other parameters.",
            )
        };
        let cursor =
            (!search.token.is_empty()).then(|| read().ok_or_else(invalid_token)).transpose()?;
        let covered_since = coverage::covered_since(log, &filter).await?;
        let mut caveats = Vec::from_iter(coverage::for_decisions(log, &filter));
        caveats.extend(coverage::for_period(log, &filter).await?);
        let view = log.cluster.views.load();
        let page = self.run_queued(log, move |archive| {
            archive.search(&filter, cursor, limit, |node| {
                view.directory.is_authoritative_for(node, self.account)
            })
        });
        let page = page.await?;
        let token = page.next.map(|(time, hash)| {
            mac.encode_without_leading_hyphen(|salt| {
                [&parameters[..], &time.to_be_bytes(), &hash.to_be_bytes(), &salt.to_be_bytes()]
                    .concat()
            })
        });
        caveats.extend(page.is_truncated.then_some(Caveat::SearchLimit));
        if token.is_none() {
            caveats.extend(self.loss_caveat(log, covered_since).await?);
        }
        let next_token = token.unwrap_or_default();
        Ok(SearchResults { events: page.events, next_token, covered_since, caveats })
    }

    /// Returns a caveat if records of the account may have been lost after `start`.
    async fn loss_caveat(self, log: &AuditLog, start: u64) -> Result<Option<Caveat>, ServiceError> {
        let account = self.account.as_u64();
        if log.backlog.lock().has_unreported_loss(account) {
            return Ok(Some(Caveat::RecordsLost));
        }
        // A crash or a full disk affects every account, but is reported to the operator.
        let accounts = [account, log.operator()];
        let search = move |archive: &Archive| coverage::for_loss_alarms(archive, accounts, start);
        self.run_queued(log, search).await
    }

    /// Returns the sinks that receive the account's events, each with the node that delivers to it.
    pub async fn sinks(self, log: &AuditLog) -> Result<Vec<(u64, SinkStatus)>, ServiceError> {
        let mut all = sinks::statuses(log, self.account).await?;
        if self.requester.as_u64() != log.operator() {
            // The reason may name paths and hosts.
            let is_failing = |s: &SinkStatus| !s.error.is_empty() && s.error != sinks::PAUSED;
            for (_, status) in all.iter_mut().filter(|(_, s)| s.account == 0 && is_failing(s)) {
                "delivery to the operator's sink is failing".clone_into(&mut status.error);
            }
        }
        Ok(all)
    }
}

/// Translates the error code that a client received to the one that its event has.
fn recorded_value(attribute: Attribute, value: &str) -> &str {
    let is_named = |code: &&Code| code.row().0.eq_ignore_ascii_case(value);
    match (attribute, Code::ALL.iter().find(is_named)) {
        (Attribute::ErrorCode, Some(code)) => code.exception_name(),
        // The JSON protocols add the suffix, but their events do not.
        (Attribute::ErrorCode, None) if value.eq_ignore_ascii_case("AccessDeniedException") => {
            Code::AccessDenied.exception_name()
        }
        _ => value,
    }
}
