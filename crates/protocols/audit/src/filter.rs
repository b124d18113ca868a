//! Searchable event attributes and their index terms.

use std::collections::BTreeMap;

use crate::{
    Event,
    event::{CAUSE_ATTRIBUTES_MAX, Tally, short_name},
    record::source,
    resource_type, uuid,
};

/// A searchable attribute of an event. The discriminants are part of the stored terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attribute {
    /// The event's UUID.
    EventId = 1,
    /// The operation. An alarm also matches the name of its rule.
    EventName = 2,
    /// `true` or `false`.
    ReadOnly = 3,
    /// The user name or session name.
    Username = 4,
    /// Such as `AWS::IAM::User`.
    ResourceType = 5,
    /// The name or ARN of a resource.
    ResourceName = 6,
    /// Such as `iam.amazonaws.com`.
    EventSource = 7,
    /// The access key that signed the request, or that of the session which it issued.
    AccessKeyId = 8,
    /// Such as `AccessDenied`. The suffix `Exception` is optional.
    ErrorCode = 9,
    /// The client's address.
    SourceIpAddress = 10,
    /// The name or access key of a session.
    Session = 11,
    /// The name or ARN of the caller or of its role, or its source identity.
    Principal = 12,
    /// `Management` or `Data`. A request that a gateway denied matches both.
    Category = 13,
    /// `true` or `false`: whether the request failed or was denied, with or without an error code.
    Failed = 14,
}

/// One step of FNV-1a.
fn fnv_step(hash: u64, byte: u8) -> u64 {
    (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
}

impl Attribute {
    /// The attribute names for `LookupEvents`: AWS's eight, followed by Tidegate's own.
    pub const NAMES: [(&str, Self); 14] = [
        ("EventId", Self::EventId),
        ("EventName", Self::EventName),
        ("ReadOnly", Self::ReadOnly),
        ("Username", Self::Username),
        ("ResourceType", Self::ResourceType),
        ("ResourceName", Self::ResourceName),
        ("EventSource", Self::EventSource),
        ("AccessKeyId", Self::AccessKeyId),
        ("ErrorCode", Self::ErrorCode),
        ("SourceIPAddress", Self::SourceIpAddress),
        ("Session", Self::Session),
        ("Principal", Self::Principal),
        ("Category", Self::Category),
        ("Failed", Self::Failed),
    ];

    /// Returns true if the index has terms for this attribute. A search checks any other attribute
    /// on each event that the indexed ones select, which also works for the logs of old versions.
    pub fn is_indexed(self) -> bool {
        self != Self::Failed
    }

    /// Looks up an attribute by name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::NAMES.into_iter().find(|(known, _)| *known == name).map(|(_, attribute)| attribute)
    }

    /// Returns the index term for a value in an account: a case-insensitive FNV-1a hash. An ARN has
    /// the same term as its name. Collisions only cost time, because every candidate event is
    /// checked.
    pub fn term(self, account: u64, value: &str) -> i64 {
        let mut hash = self.seed(account);
        for byte in short_name(value).as_bytes() {
            hash = fnv_step(hash, byte.to_ascii_lowercase());
        }
        hash.cast_signed()
    }

    fn seed(self, account: u64) -> u64 {
        let mut hash = 0xcbf2_9ce4_8422_2325;
        for byte in &account.to_le_bytes() {
            hash = fnv_step(hash, *byte);
        }
        fnv_step(hash, self as u8)
    }

    fn visit(self, event: &Event, mut value: impl FnMut(&str)) {
        let identity = &event.identity;
        match self {
            Self::EventId => value(&uuid(&event.id)),
            Self::EventName => {
                value(&event.name);
                if event.is_alarm()
                    && let Some(rule) = event.facts.get(crate::event::RULE)
                {
                    value(rule);
                }
            }
            Self::ReadOnly => value(if event.read_only { "true" } else { "false" }),
            Self::Username => value(&identity.name),
            Self::ResourceType => {
                event.resources.iter().for_each(|arn| value(resource_type(arn)));
                event.credential_resources().iter().for_each(|(kind, _)| value(kind));
            }
            Self::ResourceName => {
                event.resources.iter().for_each(|arn| value(arn));
                event.credential_resources().iter().for_each(|(_, name)| value(name));
            }
            Self::EventSource => value(&source(&event.service)),
            Self::AccessKeyId => {
                value(&identity.access_key);
                if let Some(key) = event.issued_session_key() {
                    value(&key);
                }
            }
            Self::ErrorCode => {
                value(&event.error_code);
                // Clients see the code without the suffix.
                if let Some(code) = event.error_code.strip_suffix("Exception") {
                    value(code);
                }
            }
            Self::Failed => value(if event.failure().is_some() { "true" } else { "false" }),
            Self::SourceIpAddress => value(&event.address),
            Self::Session if identity.issued == 0 => {}
            Self::Session => [&*identity.name, &identity.access_key].into_iter().for_each(value),
            Self::Principal => {
                [&*identity.name, &identity.arn, &identity.issuer_arn, &identity.source_identity]
                    .into_iter()
                    .for_each(value);
            }
            Self::Category => {
                value(if event.is_data { "Data" } else { "Management" });
                // Searches default to management events, and should find every denied request.
                if event.is_data && event.is_denied() && event.name != "Authorize" {
                    value("Management");
                }
            }
        }
    }
}

impl Event {
    /// Returns the [`Event::cause_attributes`] of an alarm that this event raises, limited to
    /// `attributes`.
    pub(crate) fn attributes_as_cause(&self, attributes: &[Attribute]) -> Vec<String> {
        let mut found = Vec::new();
        for (name, attribute) in Attribute::NAMES.iter().filter(|row| attributes.contains(&row.1)) {
            attribute.visit(self, |value| {
                found.extend((!value.is_empty()).then(|| format!("{name}={value}")));
            });
        }
        found.truncate(CAUSE_ATTRIBUTES_MAX);
        found
    }

    /// Returns the values that the cause of an alarm has for `attribute`.
    fn cause_values(&self, attribute: Attribute) -> impl Iterator<Item = &str> {
        let pairs = self.cause_attributes.iter().filter_map(|pair| pair.split_once('='));
        pairs.filter(move |pair| Attribute::from_name(pair.0) == Some(attribute)).map(|pair| pair.1)
    }
}

/// Returns the index term for an event id.
pub fn id_term(account: u64, id: &[u8]) -> i64 {
    Attribute::EventId.term(account, &uuid(id))
}

/// The search index of one block's events.
#[derive(Clone, Debug, Default)]
pub struct BlockIndex {
    /// The times of the oldest and newest event; `None` if there are no events.
    pub times: Option<(u64, u64)>,
    /// The term of each event's id, in block order.
    pub ids: Vec<i64>,
    /// All other terms, each with the sorted positions of its events.
    other_terms: BTreeMap<i64, Vec<u8>>,
    pub(crate) tally: Tally,
}

impl BlockIndex {
    /// Adds the next event of the block.
    pub(crate) fn add(&mut self, event: &Event) {
        let position = u8::try_from(self.ids.len()).unwrap_or(u8::MAX);
        let (oldest, newest) = self.times.unwrap_or((event.time, event.time));
        self.times = Some((oldest.min(event.time), newest.max(event.time)));
        self.tally.add(event);
        self.ids.push(id_term(event.account, &event.id));
        for (_, attribute) in &Attribute::NAMES {
            if *attribute == Attribute::EventId || !attribute.is_indexed() {
                continue;
            }
            let mut add = |value: &str| {
                if value.is_empty() {
                    return;
                }
                let positions =
                    self.other_terms.entry(attribute.term(event.account, value)).or_default();
                if positions.last() != Some(&position) {
                    positions.push(position);
                }
            };
            attribute.visit(event, &mut add);
            event.cause_values(*attribute).for_each(add);
        }
    }

    /// Returns all terms except event ids, each with the sorted positions of its events.
    pub fn other_terms(&self) -> impl Iterator<Item = (i64, &[u8])> {
        self.other_terms.iter().map(|(term, positions)| (*term, positions.as_slice()))
    }

    /// Returns all terms, each with the sorted positions of its events.
    pub fn terms(&self) -> BTreeMap<i64, Vec<u8>> {
        let mut terms = self.other_terms.clone();
        for (position, id) in (0..=u8::MAX).zip(&self.ids) {
            let positions = terms.entry(*id).or_default();
            if let Err(slot) = positions.binary_search(&position) {
                positions.insert(slot, position);
            }
        }
        terms
    }
}

/// A search filter for one account's audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    /// The account.
    pub account: u64,
    /// The inclusive time range, in milliseconds since the Unix epoch.
    pub times: core::ops::RangeInclusive<u64>,
    /// An event must match all of these.
    pub attributes: Vec<(Attribute, String)>,
    /// The event's `awsRegion`; `None` matches all regions.
    pub region: Option<String>,
}

impl Filter {
    /// Returns true if the event matches the filter. In a search by event name, an alarm also has
    /// the caller and the resources of its cause. Other searches find only the request, as in AWS.
    pub fn matches(&self, event: &Event) -> bool {
        let is_by_name = self.attributes.iter().any(|found| found.0 == Attribute::EventName);
        let has = |(attribute, expected): &(Attribute, String)| {
            let mut is_match = false;
            let mut compare = |value: &str| {
                is_match |= value.eq_ignore_ascii_case(expected)
                    || short_name(value).eq_ignore_ascii_case(expected);
            };
            attribute.visit(event, &mut compare);
            if is_by_name {
                event.cause_values(*attribute).for_each(compare);
            }
            is_match
        };
        event.account == self.account
            && self.times.contains(&event.time)
            && self.region.as_ref().is_none_or(|region| region == event.aws_region())
            && self.attributes.iter().all(has)
    }
}
