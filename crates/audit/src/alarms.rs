//! Small rules that pick the events that a person should look at.

use std::{collections::BTreeMap, net::IpAddr};

use crate::{Event, Failure, uuid};

/// The name of an alarm's own event.
pub const EVENT: &str = "Alarm";
/// The fact of an event that changes an administrator's policies. It names the entity.
pub const ADMINISTRATOR: &str = "administrator";
/// The fact of an event whose key was not used for [`QUIET_DAYS`]. It gives the days.
pub const QUIET: &str = "quietDays";
/// The fact of such an event if it comes from a new network.
pub const NEW_NETWORK: &str = "newNetwork";
/// The fact of a failed sign-in. It gives a keyed hash of the name: people type passwords there.
pub const TRIED_NAME: &str = "nameHash";
/// The fact of a root recovery request. It gives the time from which the recovery can be completed.
pub const RECOVERY_DUE: &str = "recoveryDue";
/// PCI DSS 8.2.6 calls an account inactive after so many days.
pub const QUIET_DAYS: u64 = 90;

/// Rules count within this time, and report one subject once in it.
const WINDOW_MILLIS: u64 = 600_000;
/// Refusals of one principal that raise the alarm.
const REFUSALS: usize = 20;
/// Names from one network that raise the alarm.
const NAMES: usize = 10;
/// Subjects that are counted. Past it the table begins anew.
const SUBJECTS_MAX: usize = 16_384;

/// A rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// A root user has called.
    RootUsed,
    /// A sink takes no records.
    SinkFailed,
    /// A node can't write its records, or has lost some.
    RecordsLost,
    /// The policies of somebody who can grant rights have changed.
    AdministratorChanged,
    /// One principal was denied often.
    ManyRefusals,
    /// One network has failed to authenticate under many names.
    ManyNamesTried,
    /// A key is used from a new network after a long quiet.
    DormantKeyUsed,
    /// A quarantine has begun or was lifted.
    Quarantine,
    /// An old refresh token or a used authorization code was shown again.
    TokenReused,
    /// The recovery of a root user was ordered or completed.
    RootRecovery,
}

impl Rule {
    /// All of them.
    pub const ALL: [Self; 10] = [
        Self::RootUsed,
        Self::SinkFailed,
        Self::RecordsLost,
        Self::AdministratorChanged,
        Self::ManyRefusals,
        Self::ManyNamesTried,
        Self::DormantKeyUsed,
        Self::Quarantine,
        Self::TokenReused,
        Self::RootRecovery,
    ];
}

/// A raised alarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alarm {
    /// Its rule.
    pub rule: Rule,
    /// The account that it concerns.
    pub account: u64,
    /// A sentence for people.
    pub message: String,
    /// The id of the event that raised it; empty: none did.
    pub cause: String,
}

/// The /24 or /48 of an address.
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
    /// Hashes of the different things that were counted.
    seen: Vec<i64>,
    is_raised: bool,
}

/// The memory of the rules at one node.
#[derive(Debug, Default)]
pub struct Watch(BTreeMap<(Rule, i64), Window>);

fn hash(account: u64, text: &str) -> i64 {
    let term = |text: &str| crate::Attribute::Principal.term(account, text);
    if text.contains('/') { term(&text.replace('/', ":")) } else { term(text) }
}

/// The alarm for a change that has succeeded.
fn of_change(event: &Event, caller: &str) -> Option<(Rule, String)> {
    let recovery = |status: &str| {
        let Event { account, address, .. } = event;
        let message =
            format!("the root user of {account:012} {status}, by an order from {address}");
        Some((Rule::RootRecovery, message))
    };
    let (rule, target) = match event.name.as_str() {
        "PasswordRecoveryRequested" => {
            return recovery(&format!(
                "can be recovered from {} on",
                event.facts.get(RECOVERY_DUE)?
            ));
        }
        "PasswordRecoveryCompleted" => return recovery("was recovered"),
        "Quarantine" | "LiftQuarantine" => (Rule::Quarantine, event.resources.join(", ")),
        _ => (Rule::AdministratorChanged, event.facts.get(ADMINISTRATOR)?.clone()),
    };
    Some((rule, format!("{caller} called {} on {target}", event.name)))
}

/// True if a rule counts this event together with those of other nodes.
pub(crate) fn counts_everywhere(event: &Event) -> bool {
    event.is_denied() && !event.is_data
        || event.name == Failure::EVENT
        || event.facts.contains_key(TRIED_NAME)
}

impl Watch {
    fn window(&mut self, rule: Rule, subject: i64, now: u64) -> &mut Window {
        if self.0.len() >= SUBJECTS_MAX {
            self.0.clear();
        }
        let window = self.0.entry((rule, subject)).or_default();
        if now.abs_diff(window.start) >= WINDOW_MILLIS {
            *window = Window { start: now, ..Window::default() };
        }
        window
    }

    /// Runs the rules on an event. The events of all nodes count, but a node raises alarms only for
    /// its own: `is_own`. `now` is in milliseconds since the Unix epoch.
    pub fn observe(&mut self, event: &Event, is_own: bool, now: u64) -> Vec<Alarm> {
        let Event { identity: who, name, address, .. } = event;
        let (account, tried) = (event.account, event.facts.get(TRIED_NAME));
        // A node that catches up sees the events of days within seconds.
        if !is_own && now.abs_diff(event.time) > WINDOW_MILLIS {
            return Vec::new();
        }
        let mut is_due = |rule, subject, item: &str, enough: usize| {
            let (window, item) = (self.window(rule, subject, now), hash(0, item));
            if window.seen.len() < enough && !window.seen.contains(&item) {
                window.seen.push(item);
            }
            is_own
                && window.seen.len() >= enough
                && !core::mem::replace(&mut window.is_raised, true)
        };
        let mut raised = Vec::new();
        let caller = if who.arn.is_empty() { &who.principal_id } else { &who.arn };
        if who.kind == "Root"
            && tried.is_none()
            && is_due(Rule::RootUsed, hash(account, address), "", 1)
        {
            raised.push((Rule::RootUsed, format!("the root user called {name} from {address}")));
        }
        if event.is_denied()
            && !event.is_data
            && !event.is_report
            && is_due(
                Rule::ManyRefusals,
                hash(account, who.principal()),
                &uuid(&event.id),
                REFUSALS,
            )
        {
            raised.push((
                Rule::ManyRefusals,
                format!("{caller} was denied {REFUSALS} times within ten minutes"),
            ));
        }
        if (name == Failure::EVENT || tried.is_some())
            && is_due(
                Rule::ManyNamesTried,
                hash(0, &network(address)),
                tried.unwrap_or(&who.access_key),
                NAMES,
            )
        {
            raised.push((
                Rule::ManyNamesTried,
                format!("{} failed to authenticate under {NAMES} names", network(address)),
            ));
        }
        if let Some(network) = event.facts.get(NEW_NETWORK)
            && is_due(Rule::DormantKeyUsed, hash(0, &who.access_key), "", 1)
        {
            let key = &who.access_key;
            raised.push((
                Rule::DormantKeyUsed,
                format!("{key} of {caller} is used from {network} after {QUIET_DAYS} quiet days"),
            ));
        }
        if is_own && event.error_code.is_empty() {
            raised.extend(of_change(event, caller));
        }
        raised
            .into_iter()
            .map(|(rule, message)| Alarm { rule, account, message, cause: uuid(&event.id) })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The places among 30 events, `apart` milliseconds each, at which alarms are raised.
    fn raised(rule: Rule, apart: u64, change: impl Fn(u8, &mut Event)) -> Vec<u8> {
        let mut watch = Watch::default();
        let raises = |n: &u8| {
            let mut event = Event {
                id: vec![*n; 16].into(),
                address: "10.0.0.1".into(),
                time: WINDOW_MILLIS,
                ..Event::default()
            };
            change(*n, &mut event);
            // The first five are another node's.
            let alarms = watch.observe(&event, *n >= 5, WINDOW_MILLIS + u64::from(*n) * apart);
            assert!(alarms.iter().all(|alarm| alarm.rule == rule), "{alarms:?}");
            !alarms.is_empty()
        };
        (0..30).filter(raises).collect()
    }

    #[test]
    fn root_is_reported_once_in_ten_minutes() {
        assert_eq!(
            raised(Rule::RootUsed, 60_000, |_, e| e.identity.kind = "Root".into()),
            [5, 10, 20]
        );
    }

    #[test]
    fn refusals_at_all_nodes_count_within_ten_minutes() {
        assert_eq!(raised(Rule::ManyRefusals, 1, |_, e| e.fail("AccessDenied", "")), [19]);
        assert!(raised(Rule::ManyRefusals, 60_000, |_, e| e.fail("AccessDenied", "")).is_empty());
        assert!(raised(Rule::ManyRefusals, 1, |_, e| e.fail("NoSuchEntity", "")).is_empty());
    }

    #[test]
    fn different_names_from_one_network_count() {
        let tries = |names: u8| {
            raised(Rule::ManyNamesTried, 1, |n, e| {
                (e.name, e.address) = (Failure::EVENT.into(), format!("10.0.0.{n}"));
                e.identity.access_key = (n % names).to_string();
            })
        };
        assert_eq!((tries(30), tries(9)), (vec![9], vec![]));
        assert_eq!(network("2001:db8:1:2::9"), "2001:db8:1::/48");
    }

    #[test]
    fn a_quiet_key_needs_a_new_network() {
        assert_eq!(raised(Rule::DormantKeyUsed, 1, |_, e| e.note(NEW_NETWORK, "x")), [5]);
        assert!(raised(Rule::DormantKeyUsed, 1, |_, e| e.note(QUIET, "91")).is_empty());
    }

    #[test]
    fn each_change_that_succeeds_is_reported() {
        let code = |n: u8| if n < 7 { String::new() } else { "NoSuchEntity".to_owned() };
        for name in ["Quarantine", "LiftQuarantine"] {
            assert_eq!(
                raised(Rule::Quarantine, 1, |n, e| (e.name, e.error_code) = (name.into(), code(n))),
                [5, 6]
            );
        }
        for name in ["PasswordRecoveryRequested", "PasswordRecoveryCompleted"] {
            let recovers = |n, e: &mut Event| {
                e.note(RECOVERY_DUE, "tomorrow");
                (e.name, e.error_code) = (name.into(), code(n));
            };
            assert_eq!(raised(Rule::RootRecovery, 1, recovers), [5, 6]);
        }
        let changes = |n, e: &mut Event| {
            e.note(ADMINISTRATOR, "ada");
            e.error_code = code(n);
        };
        assert_eq!(raised(Rule::AdministratorChanged, 1, changes), [5, 6]);
    }
}
