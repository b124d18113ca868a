//! A verified identity from an external provider: condition keys, session tags and source identity.

use std::collections::BTreeMap;

/// Maximum number of session tags (AWS, "Passing session tags").
const TAGS_MAX: usize = 50;
/// Maximum lengths of a tag's key and value.
const TAG_CHARS_MAX: (usize, usize) = (128, 256);
/// Maximum total length, in bytes, of the values of a condition key that a session token stores.
pub(crate) const SESSION_KEY_BYTES_MAX: usize = 2_048;
/// The tag and length that precede each value in a session token.
const VALUE_OVERHEAD_BYTES: usize = 2;

/// Condition keys asserted by an identity provider. Policies compare keys case-insensitively, so
/// keys are unique ignoring case, and additional claims cannot override verified ones.
///
/// A `Deny` does not apply to an absent key, so a claim whose values cannot be tested is kept as
/// unknown. Only trust policies see the values of additional claims.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claims {
    verified: Vec<(String, Vec<String>)>,
    /// The other claims, by their key in lowercase.
    additional: BTreeMap<String, AdditionalClaim>,
}

/// A claim that only trust policies can test.
#[derive(Clone, Debug, PartialEq, Eq)]
struct AdditionalClaim {
    /// The condition key, as the provider spelled it.
    key: String,
    /// The values, or `None` if they are unknown.
    values: Option<Vec<String>>,
}

impl Claims {
    /// Creates a set from the verified claims, such as subject and audience. Sessions retain these.
    pub fn verified(keys: impl IntoIterator<Item = (String, Vec<String>)>) -> Self {
        Self { verified: keys.into_iter().collect(), additional: BTreeMap::new() }
    }

    /// Adds a claim beyond the verified ones. A verified key is never overwritten.
    ///
    /// The key becomes unknown if `values` is `None`, or if an earlier claim gave it other values.
    pub fn add(&mut self, key: String, values: Option<Vec<String>>) {
        if self.verified.iter().any(|(verified, _)| verified.eq_ignore_ascii_case(&key)) {
            return;
        }
        let lowercase = key.to_ascii_lowercase();
        match self.additional.get_mut(&lowercase) {
            Some(earlier) if earlier.values == values => {}
            Some(earlier) => earlier.values = None,
            None => {
                self.additional.insert(lowercase, AdditionalClaim { key, values });
            }
        }
    }

    /// Returns `true` if the provider asserted `key`, whether or not its values are known.
    pub fn contains(&self, key: &str) -> bool {
        self.verified.iter().any(|(verified, _)| verified.eq_ignore_ascii_case(key))
            || self.additional.contains_key(&key.to_ascii_lowercase())
    }

    /// Makes sessions retain an additional claim, if its values are known and fit into a token.
    pub(crate) fn retain_in_session(&mut self, key: &str) {
        let lowercase = key.to_ascii_lowercase();
        let claim = self.additional.get(&lowercase);
        let Some(values) = claim.and_then(|claim| claim.values.as_ref()) else { return };
        let size: usize = values.iter().map(|value| value.len() + VALUE_OVERHEAD_BYTES).sum();
        if size <= SESSION_KEY_BYTES_MAX {
            self.verified.push((key.to_owned(), values.clone()));
            self.additional.remove(&lowercase);
        }
    }

    /// Returns the keys whose values are known, with those values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[String])> {
        let additional = self.additional.values();
        let known = additional.filter_map(|claim| Some((&*claim.key, claim.values.as_deref()?)));
        self.session_keys().chain(known)
    }

    /// Returns the keys that the provider asserted, but whose values a policy cannot test.
    pub fn unknown_keys(&self) -> impl Iterator<Item = &str> {
        let unknown = self.additional.values().filter(|claim| claim.values.is_none());
        unknown.map(|claim| claim.key.as_str())
    }

    /// Returns the keys that have values, known or not, which a session does not retain.
    pub fn unretained_keys(&self) -> impl Iterator<Item = &str> {
        let has_values =
            |claim: &&AdditionalClaim| claim.values.as_ref().is_none_or(|all| !all.is_empty());
        self.additional.values().filter(has_values).map(|claim| claim.key.as_str())
    }

    /// Returns the verified keys, which a session retains.
    pub fn session_keys(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.verified.iter().map(|(key, values)| (key.as_str(), values.as_slice()))
    }
}

/// An identity asserted by an external provider.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FederatedIdentity {
    /// The provider's identifier for the user.
    pub subject: String,
    /// The OIDC issuer URL or SAML entity id.
    pub issuer: String,
    /// The token's intended audience.
    pub audience: String,
    /// Condition keys available to the role's trust policy.
    pub claims: Claims,
    /// Session tags.
    pub tags: Vec<(String, String)>,
    /// Keys of the tags that chained sessions inherit.
    pub transitive_tag_keys: Vec<String>,
    /// The source identity, which chained sessions inherit.
    pub source_identity: Option<String>,
    /// A readable name, or empty for none. Users can often edit it, so it must never decide access.
    pub display_name: String,
    /// True if `claims` includes those from the provider's userinfo endpoint.
    pub has_userinfo: bool,
}

impl FederatedIdentity {
    /// Returns an error message if the tags or source identity are invalid, using AWS's text where
    /// known.
    pub(crate) fn validation_error(&self) -> Option<String> {
        if self.tags.len() > TAGS_MAX {
            return Some(format!("Session tags must not be more than {TAGS_MAX}"));
        }
        for (n, (key, value)) in self.tags.iter().enumerate() {
            let (key_max, value_max) = TAG_CHARS_MAX;
            let is_valid = (1..=key_max).contains(&key.chars().count())
                && value.chars().count() <= value_max
                && !key.to_ascii_lowercase().starts_with("aws:")
                && key.chars().chain(value.chars()).all(is_tag_char);
            if !is_valid {
                return Some(format!("Session tag `{key:.128}` is not valid"));
            }
            let earlier = self.tags.iter().take(n);
            if earlier.into_iter().any(|(other, _)| other.eq_ignore_ascii_case(key)) {
                return Some(format!("Session tag key `{key}` is duplicated"));
            }
        }
        let known = |key: &String| self.tags.iter().any(|(k, _)| k == key);
        if let Some(key) = self.transitive_tag_keys.iter().find(|key| !known(key)) {
            return Some(format!("Transitive tag key `{key:.128}` is not among the session tags"));
        }
        let source = self.source_identity.as_deref()?;
        (!is_session_name(source) || source.to_ascii_lowercase().starts_with("aws:")).then(|| {
            "Source Identity must match [a-zA-Z_0-9+=,.@-]{2,64} and not begin with \"aws:\""
                .to_owned()
        })
    }
}

/// `[\p{L}\p{Z}\p{N}_.:/=+\-@]`.
fn is_tag_char(c: char) -> bool {
    c.is_alphanumeric()
        || c == ' '
        || "_.:/=+-@".contains(c)
        || (c.is_whitespace() && !c.is_control())
}

/// Returns true if `name` is a valid session name or source identity.
pub fn is_session_name(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "_+=,.@-".contains(c);
    (2..=64).contains(&name.len()) && name.chars().all(allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn validates_tags_and_source_identity() {
        let tag = |k: &str, v: &str| (k.to_owned(), v.to_owned());
        let is_invalid =
            |tags: Vec<(String, String)>, transitive: &[&str], source: Option<&str>| {
                FederatedIdentity {
                    tags,
                    transitive_tag_keys: transitive.iter().map(|t| (*t).to_owned()).collect(),
                    source_identity: source.map(ToOwned::to_owned),
                    ..FederatedIdentity::default()
                }
                .validation_error()
                .is_some()
            };
        assert!(!is_invalid(vec![], &[], None));
        assert!(!is_invalid(
            vec![tag("Team", "blue é"), tag("Cost", "")],
            &["Team"],
            Some("ada@x.y")
        ));
        assert!(is_invalid(vec![tag("Team", "a"), tag("TEAM", "b")], &[], None));
        assert!(is_invalid(vec![tag("aws:x", "a")], &[], None));
        assert!(is_invalid(vec![tag("", "a")], &[], None));
        assert!(is_invalid(vec![tag("k", "<")], &[], None));
        assert!(is_invalid(vec![tag("k", &"v".repeat(257))], &[], None));
        assert!(is_invalid(vec![tag("k", "v")], &["other"], None));
        assert!(is_invalid((0..51).map(|n| tag(&format!("k{n}"), "v")).collect(), &[], None));
        for bad in ["a", "aws:ada", "a b", ""] {
            assert!(is_invalid(vec![], &[], Some(bad)), "{bad}");
        }
    }
}
