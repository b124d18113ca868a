//! What is known of a request besides who, what and on what: condition keys and their values.
//!
//! Values are text in the form in which policies write them; the operator of a condition gives them their type. That is AWS's model:
//! a key has no type of its own when a decision is made.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::catalogue;

/// The value or values of one condition key, as text: numbers, booleans and dates in the form that policies write them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A single-valued key.
    One(String),
    /// A multivalued key, possibly of no value.
    Many(Vec<String>),
}

impl Value {
    /// All values.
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

/// Condition keys with their values. Keys are compared without regard to case, tag keys too. The few keys of a usual request are
/// stored in place.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Context {
    entries: SmallVec<[(Box<str>, Value); 4]>,
    /// Whether it speaks before the principal and the resource do, as only a simulation's does.
    first: bool,
    /// Whether the keys of tags in it are keys of IAM's own tags: those have no case.
    of_iam_tags: bool,
    /// What holds of many requests, and was written once for all of them.
    general: Option<Arc<Self>>,
}

impl Context {
    /// Sets `key`, in place of an earlier value.
    pub fn insert(&mut self, key: &str, value: impl Into<Value>) {
        let value = value.into();
        match self.entries.iter_mut().find(|(k, _)| k.eq_ignore_ascii_case(key)) {
            Some((_, old)) => *old = value,
            None => self.entries.push((key.to_ascii_lowercase().into(), value)),
        }
    }

    /// Sets a key for which somebody outside the cluster speaks, such as an identity provider. A key that is there stays as it is, and keys
    /// of AWS and its services are left out, whoever says them: a provider can't speak for the node, whatever its name.
    pub fn insert_claim(&mut self, key: &str, value: impl Into<Value>) {
        let prefix = key.split(':').next().unwrap_or_default();
        let is_word = prefix.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        let reserved = prefix.eq_ignore_ascii_case("aws")
            || (is_word
                && !prefix.eq_ignore_ascii_case("saml")
                && catalogue::service(prefix).is_some());
        if !reserved && self.get(key).is_none() {
            self.insert(key, value);
        }
    }

    /// The context with `key` set.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.insert(key, value);
        self
    }

    /// Removes the keys that `keep` rejects, which it receives in lower case. Keys that were put
    /// behind this context with [`Self::over`] stay.
    pub fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.entries.retain(|(key, _)| keep(key));
    }

    /// Returns the steps that looking up a key takes.
    pub(crate) fn lookup_cost(&self) -> usize {
        2 * self.entries.len() + 16
    }

    /// Returns the steps that cloning the context takes.
    pub(crate) fn clone_cost(&self) -> usize {
        let values = self.entries.iter().flat_map(|(_, value)| value.as_slice());
        values.map(|value| value.len() / 8 + 64).sum::<usize>() + 64 * self.entries.len()
    }

    /// Says that the request puts tags of IAM on something or takes them off. `Team` and `TEAM` are one of them, so conditions on
    /// `aws:TagKeys` compare them without regard to case.
    pub fn speak_of_iam_tags(&mut self) {
        self.of_iam_tags = true;
    }

    /// Whether the keys of tags in it have no case.
    pub(crate) fn is_of_iam_tags(&self) -> bool {
        self.of_iam_tags
    }

    /// The context with `general` behind it: what holds of many requests, where this one does not say
    /// otherwise.
    #[must_use]
    pub fn over(mut self, general: Arc<Self>) -> Self {
        self.general = Some(general);
        self
    }

    /// The values of `key`; `None` when the request has no such key.
    pub fn get(&self, key: &str) -> Option<&Value> {
        let own = self.entries.iter().find(|(k, _)| k.eq_ignore_ascii_case(key)).map(|(_, v)| v);
        own.or_else(|| self.general.as_ref()?.get(key))
    }

    /// The values of a key that is in lower case already.
    pub(crate) fn get_lower(&self, key: &str) -> Option<&Value> {
        let own = self.entries.iter().find(|(k, _)| **k == *key).map(|(_, v)| v);
        own.or_else(|| self.general.as_ref()?.get_lower(key))
    }

    /// The same for a simulation: what it says of a key goes before what follows from the principal or the resource. No request that
    /// somebody makes is ever decided with such a context.
    #[must_use]
    pub(crate) fn speaking_first(mut self) -> Self {
        self.first = true;
        self
    }

    /// Whether it speaks before the principal and the resource do.
    pub(crate) fn speaks_first(&self) -> bool {
        self.first
    }

    /// All keys in lower case with their values, in the order in which they were set; then the general
    /// ones.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        let mut all: Vec<(&str, &Value)> = self.entries.iter().map(|(k, v)| (&**k, v)).collect();
        let mut general = self.general.as_deref();
        while let Some(context) = general {
            for (key, value) in &context.entries {
                if all.iter().all(|(known, _)| **known != **key) {
                    all.push((key, value));
                }
            }
            general = context.general.as_deref();
        }
        all.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_one_whatever_their_case_and_the_last_value_stays() {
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
    fn what_holds_of_many_requests_stands_behind_what_one_says() {
        let times = Arc::new(Context::default().with("aws:EpochTime", "7").with("a:b", "general"));
        let mut context = Context::default().with("A:B", "own").over(times);
        assert_eq!(context.get("aws:epochtime"), Some(&Value::from("7")));
        assert_eq!(context.get("a:b"), Some(&Value::from("own")));
        assert_eq!(context.iter().map(|(k, _)| k).collect::<Vec<_>>(), ["a:b", "aws:epochtime"]);
        context.insert("aws:EpochTime", "8");
        assert_eq!(context.get_lower("aws:epochtime"), Some(&Value::from("8")));
        assert_eq!(context.iter().count(), 2);
    }

    #[test]
    fn a_claim_replaces_nothing_and_is_no_key_of_a_service() {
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
