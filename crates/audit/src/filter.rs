//! The attributes that events are found by, and the terms under which an index has them.

use std::collections::BTreeMap;

use crate::{
    Event,
    event::{short_name, with_uuid},
    resource_type,
};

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
        let name = short_name(value).bytes().map(|byte| byte.to_ascii_lowercase());
        let bytes = account.to_le_bytes().into_iter().chain([self as u8]).chain(name);
        let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        bytes.fold(0xcbf2_9ce4_8422_2325, step).cast_signed()
    }

    fn visit(self, event: &Event, mut value: impl FnMut(&str)) {
        let who = &event.identity;
        match self {
            Self::EventId => with_uuid(&event.id, value),
            Self::EventName => value(&event.name),
            Self::ReadOnly => value(if event.read_only { "true" } else { "false" }),
            Self::Username => value(&who.name),
            Self::ResourceType => event.resources.iter().for_each(|arn| value(resource_type(arn))),
            Self::ResourceName => event.resources.iter().for_each(|arn| value(arn)),
            Self::EventSource => value(&event.source()),
            Self::AccessKeyId => value(&who.access_key),
            Self::ErrorCode => value(&event.error_code),
            Self::SourceIpAddress => value(&event.address),
            Self::Session if who.issued == 0 => {}
            Self::Session => [&*who.name, &who.access_key].into_iter().for_each(value),
            Self::Principal => [&*who.name, &who.arn, &who.issuer_arn, &who.source_identity]
                .into_iter()
                .for_each(value),
            Self::Category => value(if event.is_data { "Data" } else { "Management" }),
        }
    }
}

/// The term that finds an event by its id.
pub(crate) fn id_term(account: u64, id: &[u8]) -> i64 {
    with_uuid(id, |id| Attribute::EventId.term(account, id))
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
        for (_, attribute) in Attribute::NAMED.into_iter().filter(|(_, a)| *a != Attribute::EventId)
        {
            attribute.visit(event, |value| {
                if !value.is_empty() {
                    let places =
                        self.others.entry(attribute.term(event.account, value)).or_default();
                    places.extend((places.last() != Some(&place)).then_some(place));
                }
            });
        }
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
