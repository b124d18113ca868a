//! The attributes that events are found by, and the terms under which an index has them.

use std::collections::BTreeMap;

use crate::{Event, event::short_name, record::source, resource_type, uuid};

/// An attribute of an event. The numbers are part of the stored terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attribute {
    /// Its UUID.
    EventId = 1,
    /// The operation.
    EventName = 2,
    /// `true` or `false`.
    ReadOnly = 3,
    /// The name of the user or of the session.
    Username = 4,
    /// Such as `AWS::IAM::User`.
    ResourceType = 5,
    /// The name or ARN of a resource.
    ResourceName = 6,
    /// Such as `iam.amazonaws.com`.
    EventSource = 7,
    /// The key that signed.
    AccessKeyId = 8,
    /// Such as `AccessDenied`.
    ErrorCode = 9,
    /// The client's address.
    SourceIpAddress = 10,
    /// The name or access key of a session.
    Session = 11,
    /// The name or ARN of the caller or of its role, or its source identity.
    Principal = 12,
    /// `Management` or `Data`.
    Category = 13,
}

/// One step of FNV-1a.
fn step(hash: u64, byte: u8) -> u64 {
    (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
}

impl Attribute {
    /// The names of `LookupEvents`: AWS's eight, and Tidegate's own.
    pub const NAMED: [(&str, Self); 13] = [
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
    ];

    /// The attribute with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::NAMED.into_iter().find(|(known, _)| *known == name).map(|(_, attribute)| attribute)
    }

    /// The term of a value in an account: FNV-1a, without regard to case. An ARN has the term of its
    /// name. Collisions cost time alone, since every event that a term finds is compared.
    pub fn term(self, account: u64, value: &str) -> i64 {
        let mut hash = self.seed(account);
        for byte in short_name(value).as_bytes() {
            hash = step(hash, byte.to_ascii_lowercase());
        }
        hash.cast_signed()
    }

    fn seed(self, account: u64) -> u64 {
        let mut hash = 0xcbf2_9ce4_8422_2325;
        for byte in &account.to_le_bytes() {
            hash = step(hash, *byte);
        }
        step(hash, self as u8)
    }

    fn visit(self, event: &Event, mut value: impl FnMut(&str)) {
        let who = &event.identity;
        match self {
            Self::EventId => value(&uuid(&event.id)),
            Self::EventName => value(&event.name),
            Self::ReadOnly => value(if event.read_only { "true" } else { "false" }),
            Self::Username => value(&who.name),
            Self::ResourceType => event.resources.iter().for_each(|arn| value(resource_type(arn))),
            Self::ResourceName => event.resources.iter().for_each(|arn| value(arn)),
            Self::EventSource => value(&source(&event.service)),
            Self::AccessKeyId => value(&who.access_key),
            Self::ErrorCode => value(&event.error_code),
            Self::SourceIpAddress => value(&event.address),
            Self::Session if who.issued == 0 => {}
            Self::Session => [&*who.name, &who.access_key].into_iter().for_each(value),
            Self::Principal => {
                [&*who.name, &who.arn, &who.issuer_arn, &who.source_identity]
                    .into_iter()
                    .for_each(value);
            }
            Self::Category => value(if event.is_data { "Data" } else { "Management" }),
        }
    }
}

/// The term that finds an event by its id.
pub fn id_term(account: u64, id: &[u8]) -> i64 {
    Attribute::EventId.term(account, &uuid(id))
}

/// All that an archive needs to know of a block's events.
#[derive(Clone, Debug, Default)]
pub struct Index {
    /// The times of the oldest and the newest event; `None`: there are no events.
    pub times: Option<(u64, u64)>,
    /// The term of each event's id, in the order of the block.
    pub ids: Vec<i64>,
    /// The other terms, each with the ascending places of its events.
    others: BTreeMap<i64, Vec<u8>>,
}

impl Index {
    /// Adds the next event of the block.
    pub(crate) fn add(&mut self, event: &Event) {
        let place = u8::try_from(self.ids.len()).unwrap_or(u8::MAX);
        let (oldest, newest) = self.times.unwrap_or((event.time, event.time));
        self.times = Some((oldest.min(event.time), newest.max(event.time)));
        self.ids.push(id_term(event.account, &event.id));
        for (_, attribute) in Attribute::NAMED.iter().filter(|(_, a)| *a != Attribute::EventId) {
            attribute.visit(event, |value| {
                if value.is_empty() {
                    return;
                }
                let places = self.others.entry(attribute.term(event.account, value)).or_default();
                if places.last() != Some(&place) {
                    places.push(place);
                }
            });
        }
    }

    /// All terms but those of ids, each with the ascending places of its events.
    pub fn others(&self) -> impl Iterator<Item = (i64, &[u8])> {
        self.others.iter().map(|(term, places)| (*term, places.as_slice()))
    }

    /// All terms, each with the ascending places of its events.
    pub fn terms(&self) -> BTreeMap<i64, Vec<u8>> {
        let mut all = self.others.clone();
        for (place, id) in (0..=u8::MAX).zip(&self.ids) {
            let places = all.entry(*id).or_default();
            if let Err(at) = places.binary_search(&place) {
                places.insert(at, place);
            }
        }
        all
    }
}

/// A search in one account's trail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    /// The account.
    pub account: u64,
    /// The first and last time, in milliseconds since the Unix epoch.
    pub times: core::ops::RangeInclusive<u64>,
    /// An event must have all of these.
    pub attributes: Vec<(Attribute, String)>,
}

impl Filter {
    /// True if the search finds the event.
    pub fn matches(&self, event: &Event) -> bool {
        let has = |(attribute, wanted): &(Attribute, String)| {
            let mut is_there = false;
            attribute.visit(event, |value| {
                is_there |= value.eq_ignore_ascii_case(wanted)
                    || short_name(value).eq_ignore_ascii_case(wanted);
            });
            is_there
        };
        event.account == self.account
            && self.times.contains(&event.time)
            && self.attributes.iter().all(has)
    }
}
