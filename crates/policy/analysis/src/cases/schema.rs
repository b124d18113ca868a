//! The schema of a test file. Unknown fields are errors.

use core::{fmt, marker::PhantomData};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{
    Deserialize, Deserializer,
    de::{IgnoredAny, MapAccess, Visitor, value::MapAccessDeserializer},
};
use tidegate_yaml::Value as Yaml;

use super::principal::PrincipalSpec;
use tidegate_policy::Organization;

/// The top level of a test file.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct FileSpec {
    /// The default `source` for all cases.
    pub(crate) source: Option<String>,
    /// Ignored. A location for YAML anchors (`&name`) that are used elsewhere (`*name`,
    /// `<<: *name`).
    #[serde(default, rename = "fragments")]
    _fragments: Option<IgnoredAny>,
    /// Policies by name.
    #[serde(default, deserialize_with = "by_name")]
    pub(crate) policies: BTreeMap<String, Yaml>,
    /// Principals by name.
    #[serde(default, deserialize_with = "by_name")]
    pub(crate) principals: BTreeMap<String, PrincipalSpec>,
    /// Request contexts by name.
    #[serde(default, deserialize_with = "by_name")]
    pub(crate) contexts: BTreeMap<String, OrderedMap<Yaml>>,
    /// Default field values for all cases.
    #[serde(default)]
    pub(crate) defaults: CaseSpec,
    pub(crate) cases: Vec<CaseSpec>,
}

/// A test case, or the file's defaults.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CaseSpec {
    /// Must be unique in the file.
    pub(crate) name: Option<String>,
    /// The documentation page that the case is based on.
    pub(crate) source: Option<String>,
    /// The checklist entries that the case covers.
    pub(crate) covers: Option<OneOrMany<String>>,
    /// Marks a known failure and explains it. The case is reported separately, and fails if it
    /// starts to pass.
    pub(crate) known: Option<String>,

    pub(crate) principal: Option<PrincipalRef>,
    /// Policies of the user or role.
    pub(crate) identity: Option<OneOrMany<Yaml>>,
    /// Policies of the user's groups, by group name.
    pub(crate) groups: Option<OrderedMap<OneOrMany<Yaml>>>,
    /// The permissions boundary.
    pub(crate) boundary: Option<Yaml>,
    /// Session policies. An empty list differs from omitting the field.
    pub(crate) session_policies: Option<OneOrMany<Yaml>>,
    /// The resource-based policy.
    pub(crate) resource_policy: Option<Yaml>,
    /// The trust policy of the role being assumed.
    pub(crate) trust_policy: Option<Yaml>,
    /// Service control policies of the principal's account, one list per level from the root to the
    /// account.
    pub(crate) scp: Option<Vec<OneOrMany<Yaml>>>,
    /// The policy of the VPC endpoint that the request goes through.
    pub(crate) endpoint_policy: Option<Yaml>,
    /// Resource control policies of the resource's account, one list per level from the root to the
    /// account.
    pub(crate) rcp: Option<Vec<OneOrMany<Yaml>>>,

    /// Each action is evaluated against each resource.
    pub(crate) action: Option<OneOrMany<String>>,
    /// Defaults to `*`.
    pub(crate) resource: Option<OneOrMany<String>>,
    /// The account that owns the resource. Defaults to its ARN's, or else to the principal's.
    pub(crate) resource_account: Option<String>,
    pub(crate) resource_tags: Option<OrderedMap<String>>,
    /// The organization of the resource's account.
    pub(crate) resource_org: Option<OrgSpec>,
    /// Requires an allow in the resource policy, as for a KMS key.
    pub(crate) resource_policy_must_allow: Option<bool>,
    /// Request condition keys: a mapping, a context name or a list of either. Later entries take
    /// precedence.
    pub(crate) context: Option<OneOrMany<Yaml>>,

    pub(crate) expect: Option<Expected>,
    /// The policy type that denies the request or fails to allow it.
    pub(crate) decided_by: Option<DecidedBy>,
    /// The `Sid`s of the deciding statements, in any order.
    pub(crate) sids: Option<OneOrMany<String>>,

    /// A policy to parse and lint instead of evaluating a request.
    pub(crate) document: Option<Yaml>,
    /// The policy type of `document`.
    pub(crate) kind: Option<KindSpec>,
    /// The parse error that `document` must produce.
    pub(crate) error: Option<ErrorSpec>,
    /// Lint codes that must be reported for `document`.
    pub(crate) finds: Option<OneOrMany<String>>,
    /// Lint codes that must not be reported for `document`.
    pub(crate) does_not_find: Option<OneOrMany<String>>,
}

/// The organization of an account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OrgSpec {
    /// `o-…`.
    pub(crate) id: String,
    /// The account's path from the root: `o-…/r-…/ou-…/`.
    #[serde(default)]
    pub(crate) path: String,
}

impl OrgSpec {
    pub(crate) fn organization(&self) -> Arc<Organization> {
        Arc::new(Organization::new(&self.id, &self.path))
    }
}

/// An expected parse error. Omitted fields match anything.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ErrorSpec {
    pub(crate) line: Option<usize>,
    pub(crate) column: Option<usize>,
    /// A substring of the message.
    pub(crate) text: Option<String>,
}

/// The expected outcome. Decisions are named as in the IAM policy simulator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Expected {
    Allowed,
    ImplicitDeny,
    ExplicitDeny,
    /// The document fails to parse.
    Malformed,
    /// The document parses.
    WellFormed,
}

/// The policy type that determined a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DecidedBy {
    Identity,
    Boundary,
    Session,
    Resource,
    Trust,
    Scp,
    Rcp,
    Endpoint,
}

/// The policy type of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KindSpec {
    Identity,
    Boundary,
    Session,
    Resource,
    Trust,
    Scp,
    Rcp,
}

/// A principal, by name or inline.
#[derive(Clone, Debug)]
pub(crate) enum PrincipalRef {
    Text(String),
    Inline(Box<PrincipalSpec>),
}

impl<'de> Deserialize<'de> for PrincipalRef {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;
        impl<'de> Visitor<'de> for Reader {
            type Value = PrincipalRef;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a principal: a name, an ARN, a service, `anonymous`, or a mapping")
            }
            fn visit_str<E>(self, text: &str) -> Result<PrincipalRef, E> {
                Ok(PrincipalRef::Text(text.to_owned()))
            }
            // An untagged enum would lose the line numbers of errors.
            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<PrincipalRef, A::Error> {
                PrincipalSpec::deserialize(MapAccessDeserializer::new(map))
                    .map(|spec| PrincipalRef::Inline(Box::new(spec)))
            }
        }
        deserializer.deserialize_any(Reader)
    }
}

/// A list that may be written as a single item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OneOrMany<T>(pub(crate) Vec<T>);

impl<T> Default for OneOrMany<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de> Deserialize<'de> for OneOrMany<Yaml> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(match Yaml::deserialize(deserializer)? {
            Yaml::Sequence(items) => items,
            one => vec![one],
        }))
    }
}

impl<'de> Deserialize<'de> for OneOrMany<String> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = |value: Yaml| match value {
            Yaml::String(text) => Ok(text),
            _ => Err(serde::de::Error::custom("expected a string or a list of strings")),
        };
        let many = OneOrMany::<Yaml>::deserialize(deserializer)?;
        many.0.into_iter().map(text).collect::<Result<_, _>>().map(Self)
    }
}

/// A mapping with unique keys that preserves their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OrderedMap<T>(pub(crate) Vec<(String, T)>);

impl<T> Default for OrderedMap<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

/// Deserializes a mapping for lookups. Unlike `BTreeMap`'s own code, it rejects duplicate keys.
fn by_name<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, T>, D::Error> {
    Ok(OrderedMap::<T>::deserialize(deserializer)?.0.into_iter().collect())
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for OrderedMap<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for Reader<T> {
            type Value = OrderedMap<T>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a mapping of names")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<OrderedMap<T>, A::Error> {
                let mut entries = OrderedMap(Vec::new());
                let mut names = BTreeSet::new();
                while let Some(name) = map.next_key::<String>()? {
                    if !names.insert(name.clone()) {
                        let message = format!("duplicate key `{name}`");
                        return Err(serde::de::Error::custom(message));
                    }
                    let value = map.next_value()?;
                    entries.0.push((name, value));
                }
                Ok(entries)
            }
        }
        deserializer.deserialize_map(Reader(PhantomData))
    }
}
