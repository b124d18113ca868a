//! Alarm rules: detect audit events that need human attention.

use std::{collections::BTreeMap, net::IpAddr};

use tidegate_authn::is_own_service;

pub use crate::event::RULE;
use crate::{Attribute, AuthenticationFailure, Event, uuid};

/// The event name of an alarm.
pub const EVENT_NAME: &str = "Alarm";
/// The fact set on an event that changes an administrator's policies or credentials. Its value is
/// the entity's ARN.
pub const ADMINISTRATOR: &str = "administrator";
/// The fact set on an event that changes credentials. Its value names their owner.
pub const CREDENTIAL_OWNER: &str = "credentialOwner";
/// The fact set on an event that creates or deletes a sink, and on an alarm about one. Its value is
/// the sink's name.
pub const SINK: &str = "sink";
/// The fact set on an event that creates a sink. Its value is the destination host.
pub const SINK_HOST: &str = "sinkHost";
/// The fact set on an event that weakens a control. Its value describes the change.
pub const WEAKENED: &str = "weakened";
/// The fact set on an event that grants access outside an account. Its value describes the grant.
pub const EXTERNAL_ACCESS: &str = "externalAccess";
/// The fact set with [`EXTERNAL_ACCESS`], and on the import of an access key. Its value is the ID
/// of the account that is opened.
pub const RESOURCE_OWNER: &str = "resourceOwner";
/// The fact set on an event that can weaken an organization's policies. Its value describes the
/// change.
pub const GUARDRAIL: &str = "guardrailChange";
/// The fact set on an event that adds an existing account to an organization, or removes one. Its
/// value describes the change.
pub const MEMBERSHIP: &str = "membershipChange";
/// The fact set with [`MEMBERSHIP`], and when a management account responds to an incident in a
/// member. Its value is the ID of the member account.
pub const MEMBER_ACCOUNT: &str = "memberAccount";
/// The fact set on an event that adds a quarantine in a member of an organization. Its value
/// describes the quarantine.
pub const MEMBER_QUARANTINE: &str = "memberQuarantine";
/// The fact set with [`MEMBERSHIP`] and [`MEMBER_QUARANTINE`]. Its value is the ID of the
/// management account.
pub const MANAGEMENT_ACCOUNT: &str = "managementAccount";
/// The fact that has the time of the event that raised an alarm, in milliseconds since the Unix
/// epoch.
pub const CAUSE_TIME: &str = "causeTime";
/// The fact set when an access key was unused for [`DORMANT_DAYS`]. Its value is the number of
/// days.
pub const DORMANT: &str = "dormantDays";
/// The fact set when a dormant key is used from a new network.
pub const NEW_NETWORK: &str = "newNetwork";
/// The fact set on a failed sign-in. Its value is a keyed hash of the user name, because users
/// sometimes type passwords into that field.
pub const NAME_HASH: &str = "nameHash";
/// The fact set on a root recovery request. Its value is the earliest time at which the recovery
/// can be completed.
pub const RECOVERY_DUE: &str = "recoveryDue";
/// The fact that says where a root user recovery came from, if not from the network.
pub const RECOVERY_SOURCE: &str = "recoverySource";
/// Days without use after which a key is dormant (PCI DSS 8.2.6).
pub const DORMANT_DAYS: u64 = 90;

/// The window in which rules count events. Each subject raises at most one alarm per window.
const WINDOW_MILLIS: u64 = 600_000;
/// Number of denials for one principal that raises an alarm.
const DENIALS_THRESHOLD: usize = 20;
/// Number of distinct names from one network that raises an alarm.
const NAMES_THRESHOLD: usize = 10;
/// Maximum number of tracked subjects. When the table fills up, the half with the lowest counts is
/// forgotten.
const SUBJECTS_MAX: usize = 16_384;
/// The attributes of a request by which a search also finds its alarms.
const CAUSE_ATTRIBUTES: [Attribute; 6] = [
    Attribute::AccessKeyId,
    Attribute::Principal,
    Attribute::ResourceName,
    Attribute::Session,
    Attribute::SourceIpAddress,
    Attribute::Username,
];

/// An alarm rule. The variant's name is the alarm's name in records and metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// A root user made a request.
    RootUsed,
    /// Delivery to a sink is failing.
    SinkFailed,
    /// A sink was created, changed, deleted, suspended or resumed.
    SinkChanged,
    /// A node cannot write audit records or has lost some.
    RecordsLost,
    /// An account has used most or all of its share of the audit log.
    AuditShareLow,
    /// A node's clock or a Raft group's time disagrees with the voters' clocks.
    WrongClock,
    /// A spare is replacing a dead voter, or has failed to.
    VoterReplaced,
    /// The policies of a principal that may escalate changed.
    AdministratorChanged,
    /// The credentials of a root user, or of a principal that may escalate, changed.
    AdministratorCredentialsChanged,
    /// A control or the cluster-wide minimum was weakened, or an exception was created.
    ControlWeakened,
    /// A change to an organization can have lifted a restriction on its members.
    GuardrailChanged,
    /// An existing account was placed in an organization, or a member was removed.
    OrganizationMembershipChanged,
    /// A resource or trust policy that grants access outside its account was written or unblocked.
    ExternalAccessGranted,
    /// One principal was denied many times.
    ManyAccessDenials,
    /// One network failed to authenticate with many different names.
    CredentialSpraying,
    /// A long-unused access key was used from a new network.
    DormantKeyUsed,
    /// Unused users or access keys will be disabled.
    InactivityWarning,
    /// Unused users or access keys were disabled.
    InactivityEnforced,
    /// A quarantine was created or lifted.
    Quarantine,
    /// A quarantine is about to expire, or has expired.
    QuarantineExpiring,
    /// An old refresh token or a redeemed authorization code was reused.
    TokenReused,
    /// The recovery of a root user was requested or completed.
    RootRecovery,
}

impl Rule {
    /// All rules.
    pub const ALL: [Self; 22] = [
        Self::RootUsed,
        Self::SinkFailed,
        Self::SinkChanged,
        Self::RecordsLost,
        Self::AuditShareLow,
        Self::WrongClock,
        Self::VoterReplaced,
        Self::AdministratorChanged,
        Self::AdministratorCredentialsChanged,
        Self::ControlWeakened,
        Self::GuardrailChanged,
        Self::OrganizationMembershipChanged,
        Self::ExternalAccessGranted,
        Self::ManyAccessDenials,
        Self::CredentialSpraying,
        Self::DormantKeyUsed,
        Self::InactivityWarning,
        Self::InactivityEnforced,
        Self::Quarantine,
        Self::QuarantineExpiring,
        Self::TokenReused,
        Self::RootRecovery,
    ];
}

/// A raised alarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alarm {
    /// The rule that raised it.
    pub rule: Rule,
    /// The affected account.
    pub account: u64,
    /// A human-readable description.
    pub message: String,
    /// The id of the event that raised it; empty if there is none.
    pub cause: String,
    /// The time of that event, in milliseconds since the Unix epoch.
    pub cause_time: Option<u64>,
    /// See [`Event::cause_attributes`].
    pub cause_attributes: Vec<String>,
    /// The name of the account's sink that it is about; empty if there is none.
    pub sink: String,
}

impl Alarm {
    /// Creates an alarm that no recorded event has caused.
    pub fn new(rule: Rule, account: u64, message: String) -> Self {
        Self {
            rule,
            account,
            message,
            cause: String::new(),
            cause_time: None,
            cause_attributes: Vec::new(),
            sink: String::new(),
        }
    }
}

impl Event {
    /// Returns true if the event records an alarm.
    pub fn is_alarm(&self) -> bool {
        self.is_report && self.name == EVENT_NAME
    }
}

/// Returns the /24 (IPv4) or /48 (IPv6) network of an address.
pub fn network(address: &str) -> String {
    match address.parse() {
        Ok(IpAddr::V4(ip)) => format!("{}/24", ip & std::net::Ipv4Addr::from_bits(!0xff)),
        Ok(IpAddr::V6(ip)) => format!("{}/48", ip & std::net::Ipv6Addr::from_bits(!0 << 80)),
        Err(_) => String::new(),
    }
}

#[derive(Debug, Default)]
struct Window {
    start: u64,
    /// Hashes of the distinct items counted.
    items: Vec<i64>,
    is_raised: bool,
}

/// The state of the alarm rules at one node.
#[derive(Debug, Default)]
pub struct AlarmDetector {
    windows: BTreeMap<(Rule, i64), Window>,
    /// True on the one node that raises [`Rule::RootUsed`] for the status reads of all nodes. A
    /// command sends those to every node at once, before any node can know of another's alarm.
    pub reports_status_reads: bool,
}

fn hash(account: u64, text: &str) -> i64 {
    let term = |text: &str| Attribute::Principal.term(account, text);
    if text.contains('/') { term(&text.replace('/', ":")) } else { term(text) }
}

/// Returns the alarm for a successful change, if any.
fn alarm_for_change(event: &Event, caller: &str) -> Option<(Rule, String)> {
    let recovery = |status: &str| {
        let Event { account, address, .. } = event;
        let source = event.facts.get(RECOVERY_SOURCE).unwrap_or(address);
        let message =
            format!("the root user of {account:012} {status} (signed admin command from {source})");
        Some((Rule::RootRecovery, message))
    };
    // A gateway can give any name to an operation of another service.
    let name = if is_own_service(&event.service) { event.name.as_str() } else { "" };
    let (rule, target) = match name {
        "PasswordRecoveryRequested" => {
            return recovery(&format!("can be recovered after {}", event.facts.get(RECOVERY_DUE)?));
        }
        "PasswordRecoveryCompleted" => return recovery("was recovered"),
        "Quarantine" | "LiftQuarantine" => (Rule::Quarantine, event.resources.join(", ")),
        _ if event.facts.contains_key(WEAKENED) => {
            let change = event.facts.get(WEAKENED)?;
            return Some((Rule::ControlWeakened, format!("{caller} weakened {change}")));
        }
        _ if event.facts.contains_key(GUARDRAIL) => {
            let change = event.facts.get(GUARDRAIL)?;
            return Some((Rule::GuardrailChanged, format!("{caller} {change}")));
        }
        _ if event.facts.contains_key(SINK) => {
            let host = event.facts.get(SINK_HOST).map(|host| format!(", which delivers to {host}"));
            let sink = event.facts.get(SINK)?;
            (Rule::SinkChanged, format!("sink {sink}{}", host.unwrap_or_default()))
        }
        _ if event.facts.contains_key(CREDENTIAL_OWNER) => (
            Rule::AdministratorCredentialsChanged,
            format!("the credentials of {}", event.facts.get(ADMINISTRATOR)?),
        ),
        _ => (Rule::AdministratorChanged, event.facts.get(ADMINISTRATOR)?.clone()),
    };
    Some((rule, format!("{caller} called {} on {target}", event.name)))
}

/// Returns the alarm for a successful change that grants access outside an account.
fn external_access_alarm(event: &Event, caller: &str) -> Option<(Rule, String)> {
    let grant = event.facts.get(EXTERNAL_ACCESS)?;
    let message = format!("{caller} called {}, which grants {grant}", event.name);
    Some((Rule::ExternalAccessGranted, message))
}

/// Returns the alarms for a successful change in another account, which that account receives.
fn alarms_for_owner(event: &Event) -> Vec<Alarm> {
    let owner = event.facts.get(RESOURCE_OWNER).and_then(|owner| owner.parse::<u64>().ok());
    let Some(account) = owner.filter(|owner| *owner != event.account) else { return Vec::new() };
    // Like the owner's copy of the event, its alarm does not name another account's principal.
    let caller = format!("account {:012}", event.account);
    let mut cause_attributes = event.attributes_as_cause(&[Attribute::ResourceName]);
    cause_attributes.retain(|pair| !pair.contains(&format!(":{:012}:", event.account)));
    let import =
        alarm_for_change(event, &caller).filter(|_| event.facts.contains_key(CREDENTIAL_OWNER));
    let alarm = |(rule, message)| Alarm {
        account,
        cause: uuid(&event.derived_id(b"copy")),
        cause_attributes: cause_attributes.clone(),
        ..caused_by(event, rule, message)
    };
    external_access_alarm(event, &caller).into_iter().chain(import).map(alarm).collect()
}

/// Returns the alarm for outside access, followed by the alarms of the resource's owner.
fn access_alarms(event: &Event, caller: &str) -> Vec<Alarm> {
    let own = external_access_alarm(event, caller).map(|(rule, text)| caused_by(event, rule, text));
    own.into_iter().chain(alarms_for_owner(event)).collect()
}

/// Returns the alarms for a change of membership: one each for the caller's account, the member
/// and the management account.
fn membership_alarms(event: &Event, caller: &str) -> Vec<Alarm> {
    let Some(change) = event.facts.get(MEMBERSHIP) else { return Vec::new() };
    let rule = Rule::OrganizationMembershipChanged;
    let others = [MEMBER_ACCOUNT, MANAGEMENT_ACCOUNT]
        .into_iter()
        .filter_map(|fact| event.facts.get(fact)?.parse::<u64>().ok())
        .filter(|account| *account != event.account)
        // These accounts cannot read the event, and must not learn the caller's name.
        .map(|account| Alarm {
            cause_time: Some(event.time),
            ..Alarm::new(rule, account, format!("account {:012} {change}", event.account))
        });
    others.chain([caused_by(event, rule, format!("{caller} {change}"))]).collect()
}

/// Returns the management account's alarm for a quarantine that another account added in a member.
fn member_quarantine_alarm(event: &Event) -> Option<Alarm> {
    let message = format!("account {:012} {}", event.account, event.facts.get(MEMBER_QUARANTINE)?);
    let manager = event.facts.get(MANAGEMENT_ACCOUNT)?.parse().ok()?;
    let alarm = Alarm::new(Rule::Quarantine, manager, message);
    (manager != event.account).then_some(Alarm { cause_time: Some(event.time), ..alarm })
}

fn caused_by(event: &Event, rule: Rule, message: String) -> Alarm {
    let sink = event.facts.get(SINK).filter(|_| rule == Rule::SinkChanged);
    Alarm {
        cause: uuid(&event.id),
        cause_time: Some(event.time),
        cause_attributes: event.attributes_as_cause(&CAUSE_ATTRIBUTES),
        sink: sink.cloned().unwrap_or_default(),
        ..Alarm::new(rule, event.account, message)
    }
}

/// Returns true if a rule counts this event together with those of other nodes.
pub(crate) fn is_counted_cluster_wide(event: &Event) -> bool {
    event.is_denied() && !event.is_data
        || event.name == AuthenticationFailure::EVENT_NAME
        || event.facts.contains_key(NAME_HASH)
        || event.is_status_read && event.identity.kind == "Root"
}

impl AlarmDetector {
    /// Forgets half of the subjects. A flood of new ones does not reset those that are closer to
    /// an alarm.
    fn evict(&mut self, now: u64) {
        let rank = |window: &Window| {
            (now.abs_diff(window.start) < WINDOW_MILLIS, window.items.len(), window.start)
        };
        let mut ranked: Vec<_> = self.windows.iter().map(|(key, w)| (rank(w), *key)).collect();
        ranked.sort_unstable();
        for (_, key) in ranked.iter().take(SUBJECTS_MAX / 2) {
            self.windows.remove(key);
        }
    }

    fn window(&mut self, rule: Rule, subject: i64, now: u64) -> &mut Window {
        if self.windows.len() >= SUBJECTS_MAX {
            self.evict(now);
        }
        let window = self.windows.entry((rule, subject)).or_default();
        if now.abs_diff(window.start) >= WINDOW_MILLIS {
            *window = Window { start: now, ..Window::default() };
        }
        window
    }

    /// Runs the rules on an event. Events from all nodes are counted, but alarms are raised only
    /// for this node's own (`is_own`), except for [status reads](Self::reports_status_reads). `now`
    /// is in milliseconds since the Unix epoch.
    pub fn observe(&mut self, event: &Event, is_own: bool, now: u64) -> Vec<Alarm> {
        let Event { identity, name, address, .. } = event;
        let (account, name_hash) = (event.account, event.facts.get(NAME_HASH));
        // A node that is catching up receives days of events within seconds.
        if !is_own && now.abs_diff(event.time) > WINDOW_MILLIS {
            return Vec::new();
        }
        let reports_root = if event.is_status_read { self.reports_status_reads } else { is_own };
        let mut should_raise = |rule, subject, item: &str, threshold: usize| {
            let (window, item) = (self.window(rule, subject, now), hash(0, item));
            if window.items.len() < threshold && !window.items.contains(&item) {
                window.items.push(item);
            }
            (if rule == Rule::RootUsed { reports_root } else { is_own })
                && window.items.len() >= threshold
                && !core::mem::replace(&mut window.is_raised, true)
        };
        let mut triggered = Vec::new();
        let caller = if identity.arn.is_empty() { &identity.principal_id } else { &identity.arn };
        if identity.kind == "Root"
            && name_hash.is_none()
            && should_raise(Rule::RootUsed, hash(account, address), "", 1)
        {
            triggered.push((Rule::RootUsed, format!("the root user called {name} from {address}")));
        }
        if event.is_denied()
            && !event.is_data
            && !event.is_report
            && should_raise(
                Rule::ManyAccessDenials,
                hash(account, identity.principal()),
                &uuid(&event.id),
                DENIALS_THRESHOLD,
            )
        {
            let message =
                format!("{caller} was denied {DENIALS_THRESHOLD} times within ten minutes");
            triggered.push((Rule::ManyAccessDenials, message));
        }
        if (name == AuthenticationFailure::EVENT_NAME || name_hash.is_some())
            && should_raise(
                Rule::CredentialSpraying,
                hash(0, &network(address)),
                name_hash.unwrap_or(&identity.access_key),
                NAMES_THRESHOLD,
            )
        {
            let network = network(address);
            let message =
                format!("{network} failed to authenticate with {NAMES_THRESHOLD} different names");
            triggered.push((Rule::CredentialSpraying, message));
        }
        if let Some(network) = event.facts.get(NEW_NETWORK)
            && should_raise(Rule::DormantKeyUsed, hash(0, &identity.access_key), "", 1)
        {
            let key = &identity.access_key;
            triggered.push((
                Rule::DormantKeyUsed,
                format!(
                    "{key} of {caller} was used from {network} after {DORMANT_DAYS} days of \
                     inactivity"
                ),
            ));
        }
        let mut alarms = Vec::new();
        if is_own && event.error_code.is_empty() && !event.is_report {
            triggered.extend(alarm_for_change(event, caller));
            alarms = [access_alarms(event, caller), membership_alarms(event, caller)].concat();
            alarms.extend(member_quarantine_alarm(event));
        }
        alarms.extend(triggered.into_iter().map(|(rule, text)| caused_by(event, rule, text)));
        alarms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds 30 events, `interval_ms` apart, and returns the indices of those that raise an alarm.
    fn alarm_indices(rule: Rule, interval_ms: u64, change: impl Fn(u8, &mut Event)) -> Vec<u8> {
        let mut detector = AlarmDetector::default();
        let raises = |n: &u8| {
            let mut event = Event {
                id: vec![*n; 16].into(),
                service: "tidegate".into(),
                address: "10.0.0.1".into(),
                time: WINDOW_MILLIS,
                ..Event::default()
            };
            change(*n, &mut event);
            // The first five come from another node.
            let alarms =
                detector.observe(&event, *n >= 5, WINDOW_MILLIS + u64::from(*n) * interval_ms);
            assert!(alarms.iter().all(|alarm| alarm.rule == rule), "{alarms:?}");
            !alarms.is_empty()
        };
        (0..30).filter(raises).collect()
    }

    #[test]
    fn reports_root_once_per_window() {
        assert_eq!(
            alarm_indices(Rule::RootUsed, 60_000, |_, e| e.identity.kind = "Root".into()),
            [5, 10, 20]
        );
    }

    #[test]
    fn one_node_reports_the_status_reads_of_all() {
        let mut event = Event { is_status_read: true, ..Event::default() };
        event.identity.kind = "Root".into();
        for reports_status_reads in [false, true] {
            let mut detector = AlarmDetector { reports_status_reads, ..AlarmDetector::default() };
            let alarms = [false, true].map(|is_own| detector.observe(&event, is_own, 0).len());
            assert_eq!(alarms, [usize::from(reports_status_reads), 0]);
        }
    }

    #[test]
    fn flood_of_networks_does_not_reset_a_count() {
        let mut detector = AlarmDetector::default();
        let mut fail = |address: String, name: usize| {
            let mut event = Event { address, ..Event::default() };
            event.set_fact(NAME_HASH, name.to_string());
            detector.observe(&event, true, 0).len()
        };
        (1..NAMES_THRESHOLD).for_each(|name| assert_eq!(fail("10.0.0.1".into(), name), 0));
        (0..SUBJECTS_MAX).for_each(|n| assert_eq!(fail(format!("2001:db8:{n:x}::1"), 0), 0));
        assert_eq!(fail("10.0.0.1".into(), 0), 1);
    }

    #[test]
    fn counts_denials_across_nodes() {
        assert_eq!(
            alarm_indices(Rule::ManyAccessDenials, 1, |_, e| e.fail("AccessDenied", "")),
            [19]
        );
        assert!(
            alarm_indices(Rule::ManyAccessDenials, 60_000, |_, e| e.fail("AccessDenied", ""))
                .is_empty()
        );
        assert!(
            alarm_indices(Rule::ManyAccessDenials, 1, |_, e| e.fail("NoSuchEntity", "")).is_empty()
        );
    }

    #[test]
    fn counts_distinct_names_per_network() {
        let attempts = |names: u8| {
            alarm_indices(Rule::CredentialSpraying, 1, |n, e| {
                (e.name, e.address) =
                    (AuthenticationFailure::EVENT_NAME.into(), format!("10.0.0.{n}"));
                e.identity.access_key = (n % names).to_string();
            })
        };
        assert_eq!((attempts(30), attempts(9)), (vec![9], vec![]));
        assert_eq!(network("2001:db8:1:2::9"), "2001:db8:1::/48");
    }

    #[test]
    fn dormant_key_alarm_needs_new_network() {
        assert_eq!(
            alarm_indices(Rule::DormantKeyUsed, 1, |_, e| e.set_fact(NEW_NETWORK, "x")),
            [5]
        );
        assert!(
            alarm_indices(Rule::DormantKeyUsed, 1, |_, e| e.set_fact(DORMANT, "91")).is_empty()
        );
    }

    #[test]
    fn reports_each_successful_change() {
        let code = |n: u8| if n < 7 { String::new() } else { "NoSuchEntity".to_owned() };
        for name in ["Quarantine", "LiftQuarantine"] {
            assert_eq!(
                alarm_indices(Rule::Quarantine, 1, |n, e| (e.name, e.error_code) =
                    (name.into(), code(n))),
                [5, 6]
            );
        }
        for name in ["PasswordRecoveryRequested", "PasswordRecoveryCompleted"] {
            let recovers = |n, e: &mut Event| {
                e.set_fact(RECOVERY_DUE, "tomorrow");
                (e.name, e.error_code) = (name.into(), code(n));
            };
            assert_eq!(alarm_indices(Rule::RootRecovery, 1, recovers), [5, 6]);
        }
        let changes = |n, e: &mut Event| {
            e.set_fact(ADMINISTRATOR, "ada");
            e.error_code = code(n);
        };
        assert_eq!(alarm_indices(Rule::AdministratorChanged, 1, changes), [5, 6]);
        let changes_key = |n, e: &mut Event| {
            e.set_fact(CREDENTIAL_OWNER, "user/ada");
            changes(n, e);
        };
        assert_eq!(alarm_indices(Rule::AdministratorCredentialsChanged, 1, changes_key), [5, 6]);
        let changes_sink = |n, e: &mut Event| {
            e.set_fact(SINK, "pager");
            e.error_code = code(n);
        };
        assert_eq!(alarm_indices(Rule::SinkChanged, 1, changes_sink), [5, 6]);
    }

    #[test]
    fn alarm_about_a_sink_raises_no_further_alarm() {
        let is_alarm = |_, e: &mut Event| {
            e.set_fact(SINK, "pager");
            (e.name, e.is_report) = (EVENT_NAME.into(), true);
        };
        assert!(alarm_indices(Rule::SinkChanged, 1, is_alarm).is_empty());
    }
}
