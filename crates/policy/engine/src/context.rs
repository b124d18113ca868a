//! The request context: condition keys and their values.
//!
//! As in AWS, values are untyped strings. A condition's operator determines how they are parsed.

mod entries;
mod supplied;

use std::sync::Arc;

use self::{entries::Entries, supplied::Supplied};
use crate::{ProviderClaims, catalog, global_keys};

/// The value or values of a condition key. Numbers, booleans and dates use policy syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A single-valued key.
    One(String),
    /// A multivalued key, which may be empty.
    Many(Vec<String>),
}

impl Value {
    /// Returns all values.
    pub fn as_slice(&self) -> &[String] {
        match self {
            Self::One(value) => core::slice::from_ref(value),
            Self::Many(values) => values,
        }
    }
}

impl From<&str> for Value {
    fn from(value: &str) -> Self {
        Self::One(value.to_owned())
    }
}

impl From<String> for Value {
    fn from(value: String) -> Self {
        Self::One(value)
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::One(value.to_string())
    }
}

impl From<Vec<String>> for Value {
    fn from(values: Vec<String>) -> Self {
        Self::Many(values)
    }
}

/// The prefixes of the condition keys for which a request can have several tags.
const TAG_PREFIXES: [&str; 3] =
    [global_keys::REQUEST_TAG, global_keys::RESOURCE_TAG, "iam:ResourceTag/"];

/// How the target of a request treats tag keys that differ only in case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TagKeyCase {
    /// They are the same tag, as on users, roles and sessions. Conditions on `aws:TagKeys` ignore
    /// case.
    Ignored,
    /// They are different tags, as on policies, but `aws:ResourceTag/key` refers to all of them.
    /// A key in `aws:TagKeys` that matches only if case is ignored triggers a deny and does not
    /// satisfy an allow.
    Distinct,
}

/// The assumed result of a condition or resource pattern that refers to an unknown key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assumption {
    /// It matches in a `Deny` and not in an `Allow`. An allow then holds for any values.
    Worst,
    /// It matches in an `Allow` and not in a `Deny`. A deny then holds for any values.
    Best,
}

/// The condition keys of a request whose values are unknown. A final `*` in a name stands for any
/// suffix, but not for a provider's claim that the context has. Keys that are derived from the
/// principal are always known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnknownKeys {
    /// The keys that the evaluation's assumption applies to.
    pub undetermined: Vec<String>,
    /// The keys whose values were authorized with an earlier request. [`Assumption::Best`] always
    /// applies to them.
    pub inherited: Vec<String>,
}

/// A map from condition keys to values. Keys, including tag keys, are case-insensitive. Small
/// contexts are stored inline.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Context {
    entries: Entries,
    /// Whether these entries override keys derived from the principal and resource. Simulation
    /// only.
    overrides: bool,
    /// How IAM treats the tag keys in this context; `None` for the tags of other services.
    tag_key_case: Option<TagKeyCase>,
    /// The further values of tag keys that are in `entries`, from tags that differ only in case.
    tag_variants: Vec<(Box<str>, String)>,
    /// Fallback entries shared by many requests.
    fallback: Option<Arc<Self>>,
    /// The keys that are neither present nor known to be absent.
    unknown_keys: Option<(Arc<UnknownKeys>, Assumption)>,
    /// Set if some of the keys are an identity provider's claims.
    provider_claims: Option<Arc<ProviderClaims>>,
    /// Set if an application supplied lists or principal tags.
    supplied: Option<Box<Supplied>>,
}

/// Returns `true` if a key is in the `aws` or a service namespace.
fn is_reserved(key: &str) -> bool {
    let prefix = key.split(':').next().unwrap_or_default();
    let is_word = prefix.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    prefix.eq_ignore_ascii_case("aws")
        || (is_word && !prefix.eq_ignore_ascii_case("saml") && catalog::service(prefix).is_some())
}

impl Context {
    /// Sets `key`, replacing any previous value.
    pub fn insert(&mut self, key: &str, value: impl Into<Value>) {
        self.tag_variants.retain(|(k, _)| !k.eq_ignore_ascii_case(key));
        if let Some(supplied) = &mut self.supplied {
            supplied.lists.remove(key.to_ascii_lowercase().as_str());
        }
        self.entries.insert(key, value.into());
    }

    /// Like [`Self::insert`], but keeps every value of a request or resource tag. Tags such as
    /// `Env` and `env` have the same condition key. If they give a condition different results, the
    /// condition triggers a deny and does not satisfy an allow.
    pub fn add(&mut self, key: &str, value: impl Into<Value>) {
        let is_variant = Self::is_tag_key(key) && self.entries.get(key).is_some();
        match value.into() {
            Value::One(value) if is_variant => {
                if self.get(key).is_none_or(|first| !first.as_slice().contains(&value)) {
                    self.tag_variants.push((key.to_ascii_lowercase().into(), value));
                }
            }
            value => self.insert(key, value),
        }
    }

    /// Keeps `value` besides the value of `key`, as [`Self::add`] does for tags. For any key that a
    /// request can have under several names that differ only in case.
    pub fn add_variant(&mut self, key: &str, value: &str) {
        if matches!(self.get(key), Some(Value::One(first)) if first != value) {
            self.tag_variants.push((key.to_ascii_lowercase().into(), value.to_owned()));
        }
    }

    /// Declares that the values of some keys are unknown, and how to evaluate them.
    pub fn set_unknown_keys(&mut self, keys: Arc<UnknownKeys>, assumption: Assumption) {
        let is_empty = keys.undetermined.is_empty() && keys.inherited.is_empty();
        self.unknown_keys = (!is_empty).then_some((keys, assumption));
    }

    /// Returns the context with another assumption about its unknown keys.
    #[must_use]
    pub fn assuming(mut self, assumption: Assumption) -> Self {
        self.unknown_keys = self.unknown_keys.map(|(keys, _)| (keys, assumption));
        self
    }

    pub(crate) fn unknown_keys(&self) -> Option<&(Arc<UnknownKeys>, Assumption)> {
        self.unknown_keys.as_ref()
    }

    /// Declares which keys are an identity provider's claims.
    pub fn set_provider_claims(&mut self, claims: Option<ProviderClaims>) {
        self.provider_claims = claims.map(Arc::new);
    }

    pub(crate) fn provider_claims(&self) -> Option<&ProviderClaims> {
        self.provider_claims.as_deref()
    }

    /// Returns `true` if [`Self::add`] keeps several values for the condition key `key`.
    pub fn is_tag_key(key: &str) -> bool {
        TAG_PREFIXES.iter().any(|prefix| global_keys::is(key, prefix))
    }

    /// Returns `true` if any tag key has more than one value.
    pub(crate) fn has_tag_variants(&self) -> bool {
        !self.tag_variants.is_empty()
    }

    /// Iterates over the values of a lowercase tag key, except for the first.
    pub fn tag_variants<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.prefixed_tag_variants("", key)
    }

    /// Like [`Self::tag_variants`], for the key that consists of `prefix` and `name`.
    pub(crate) fn prefixed_tag_variants<'a>(
        &'a self,
        prefix: &'a str,
        name: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        let variants = self.tag_variants.iter();
        variants
            .filter(move |(key, _)| global_keys::tag_name(key, prefix) == Some(name))
            .map(|(_, value)| value.as_str())
    }

    /// Sets a key asserted by an external party, such as an identity provider. Existing keys and
    /// keys in the `aws` or a service namespace are ignored, so that a provider cannot forge them.
    pub fn insert_claim(&mut self, key: &str, value: impl Into<Value>) {
        if !is_reserved(key) && self.get(key).is_none() {
            self.insert(key, value);
        }
    }

    /// Sets keys as [`Self::insert_claim`] does. Returns the keys that were ignored.
    pub fn insert_claims<'k>(
        &mut self,
        claims: impl Iterator<Item = (&'k str, Value)>,
    ) -> Vec<&'k str> {
        let mut ignored = Vec::new();
        for (key, value) in claims {
            if is_reserved(key) || self.get(key).is_some() {
                ignored.push(key);
            } else {
                self.entries.insert(key, value);
            }
        }
        ignored
    }

    /// Returns the context with `key` set.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.insert(key, value);
        self
    }

    /// Removes the entries whose lowercase key `keep` rejects. Entries added with
    /// [`Self::with_fallback`] are not affected.
    pub fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.entries.retain(&keep);
        self.tag_variants.retain(|(key, _)| keep(key));
    }

    /// Copies the entries whose lowercase key `keep` accepts, including those of the fallback.
    /// Returns `None` if there are none.
    pub(crate) fn select(&self, keep: impl Fn(&str) -> bool) -> Option<Self> {
        let mut selected = Self::default();
        for context in core::iter::successors(Some(self), |context| context.fallback.as_deref()) {
            for (key, value) in context.entries.as_slice() {
                if keep(key) && selected.get_lower(key).is_none() {
                    selected.entries.insert(key, value.clone());
                }
            }
        }
        (!selected.entries.as_slice().is_empty()).then_some(selected)
    }

    /// Returns the steps that looking up a key is charged. They are those of a linear search, and
    /// only a new apply version can change them.
    pub(crate) fn lookup_cost(&self) -> usize {
        let supplied = self.supplied.as_ref().map_or(0, |s| s.lists.len() + s.principal_tags.len());
        2 * (self.entries.as_slice().len() + self.tag_variants.len() + supplied) + 16
    }

    /// Returns the steps that cloning the context takes.
    pub(crate) fn clone_cost(&self) -> usize {
        let values = self.entries.as_slice().iter().flat_map(|(_, value)| value.as_slice());
        let values = values.chain(self.tag_variants.iter().map(|(_, value)| value));
        values.map(|value| value.len() / 8 + 64).sum::<usize>() + 64 * self.entries.as_slice().len()
    }

    /// Marks the request's tags as IAM tags, whose keys are treated according to `case`.
    pub fn mark_iam_tag_keys(&mut self, case: TagKeyCase) {
        self.tag_key_case = Some(case);
    }

    /// Returns how IAM treats the request's tag keys, or `None` if they are not IAM tags.
    pub(crate) fn tag_key_case(&self) -> Option<TagKeyCase> {
        self.tag_key_case
    }

    /// Returns the context with a shared fallback for keys that it does not set.
    #[must_use]
    pub fn with_fallback(mut self, fallback: Arc<Self>) -> Self {
        self.fallback = Some(fallback);
        self
    }

    /// Returns the values of `key`, or `None` if it is absent.
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.entries.get(key).or_else(|| self.fallback.as_ref()?.get(key))
    }

    /// Like `get`, for a key that is already lowercase.
    pub(crate) fn get_lower(&self, key: &str) -> Option<&Value> {
        self.entries.get_lower(key).or_else(|| self.fallback.as_ref()?.get_lower(key))
    }

    /// Makes the entries override keys derived from the principal and resource. Only for
    /// simulations; never use it to authorize a real request.
    #[must_use]
    pub(crate) fn into_overriding(mut self) -> Self {
        self.overrides = true;
        self
    }

    /// Returns `true` if the entries override keys derived from the principal and resource.
    pub(crate) fn is_overriding(&self) -> bool {
        self.overrides
    }

    /// Iterates over the lowercase keys without allocating. A key that shadows one in the fallback
    /// occurs more than once.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        core::iter::successors(Some(self), |context| context.fallback.as_deref())
            .flat_map(|context| context.entries.as_slice().iter().map(|(key, _)| &**key))
    }

    /// Iterates over the lowercase keys and their values in insertion order, followed by the
    /// fallback entries.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        let mut all: Vec<(&str, &Value)> =
            self.entries.as_slice().iter().map(|(k, v)| (&**k, v)).collect();
        let mut fallback = self.fallback.as_deref();
        while let Some(context) = fallback {
            for (key, value) in context.entries.as_slice() {
                if all.iter().all(|(known, _)| **known != **key) {
                    all.push((key, value));
                }
            }
            fallback = context.fallback.as_deref();
        }
        all.into_iter()
    }
}

#[cfg(test)]
mod tag_tests;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insert_replaces_ignoring_case() {
        let mut context = Context::default()
            .with("aws:SourceIp", "10.0.0.1")
            .with("s3:TagKeys", vec!["a".to_owned()]);
        context.insert("AWS:sourceip", "10.0.0.2");
        assert_eq!(context.get("aws:SOURCEIP"), Some(&Value::from("10.0.0.2")));
        assert_eq!(context.get("s3:tagkeys").map(Value::as_slice), Some(&["a".to_owned()][..]));
        assert_eq!(context.get("aws:username"), None);
        assert_eq!(
            context.iter().map(|(k, _)| k).collect::<Vec<_>>(),
            ["aws:sourceip", "s3:tagkeys"]
        );
    }

    #[test]
    fn own_entries_shadow_fallback() {
        let times = Arc::new(Context::default().with("aws:EpochTime", "7").with("a:b", "general"));
        let mut context = Context::default().with("A:B", "own").with_fallback(times);
        assert_eq!(context.get("aws:epochtime"), Some(&Value::from("7")));
        assert_eq!(context.get("a:b"), Some(&Value::from("own")));
        assert_eq!(context.iter().map(|(k, _)| k).collect::<Vec<_>>(), ["a:b", "aws:epochtime"]);
        context.insert("aws:EpochTime", "8");
        assert_eq!(context.get_lower("aws:epochtime"), Some(&Value::from("8")));
        assert_eq!(context.iter().count(), 2);
        assert!(context.select(|_| true).unwrap().iter().eq(context.iter()));
    }

    #[test]
    fn claim_cannot_set_existing_or_reserved_keys() {
        let mut context = Context::default().with("aws:SourceIp", "10.0.0.1");
        let known = context.clone();
        for key in
            ["AWS:sourceip", "aws:SourceVpc", "sts:ExternalId", "STS:externalid", "s3:prefix"]
        {
            context.insert_claim(key, "forged");
        }
        assert_eq!(context, known);
        for key in ["idp.example.com:sub", "saml:sub", "keycloak:sub", "localhost:99/realm:sub"] {
            context.insert_claim(key, "ada");
            context.insert_claim(&key.to_uppercase(), "forged");
            assert_eq!(context.get(key), Some(&Value::from("ada")), "{key}");
        }
    }
}
