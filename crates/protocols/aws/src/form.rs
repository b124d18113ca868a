//! Parses a POST body or URL query into a bounded tree of parameters, such as `Tags.member.1.Key`.

use std::collections::BTreeMap;

use tidegate_base::percent_decode;

/// Maximum size of a form, in bytes.
pub const FORM_BYTES_MAX: usize = 2 << 20;
/// Maximum number of parameters in a form. The largest request that AWS accepts has a few thousand:
/// 100 each of policies, resources and context keys.
pub const PARAMETERS_MAX: usize = 8_192;
/// Maximum number of dot-separated segments in a parameter name.
pub const DEPTH_MAX: usize = 16;

/// An error parsing a form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormError {
    /// The form exceeds [`FORM_BYTES_MAX`].
    #[error("the form has more than {FORM_BYTES_MAX} bytes")]
    TooLong,
    /// The form exceeds [`PARAMETERS_MAX`].
    #[error("the form has more than {PARAMETERS_MAX} parameters")]
    TooMany,
    /// A parameter name exceeds [`DEPTH_MAX`].
    #[error("a parameter is nested deeper than {DEPTH_MAX} levels")]
    TooDeep,
    /// Not percent-encoded UTF-8.
    #[error("a parameter is not percent-encoded UTF-8")]
    Encoding,
    /// A parameter occurs more than once.
    #[error("a parameter is specified more than once")]
    Duplicate,
}

/// A node in the parameter tree: an optional value and the parameters nested under it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Form {
    value: Option<String>,
    children: BTreeMap<String, Form>,
}

/// Percent-decodes a name or value, with `+` as a space.
fn decode(text: &str) -> Result<String, FormError> {
    percent_decode(&text.replace('+', " ")).ok_or(FormError::Encoding)
}

/// Parses the number of a list member or map entry. Numbers start at 1.
fn index(name: &str) -> Option<u32> {
    name.parse().ok().filter(|n| *n > 0)
}

impl Form {
    /// Parses one or more forms, such as a URL query and a body, into one tree.
    pub fn parse(texts: &[&str]) -> Result<Self, FormError> {
        if texts.iter().map(|t| t.len()).sum::<usize>() > FORM_BYTES_MAX {
            return Err(FormError::TooLong);
        }
        let mut form = Self::default();
        let pairs = texts.iter().flat_map(|t| t.split('&')).filter(|p| !p.is_empty());
        for (n, pair) in pairs.enumerate() {
            if n >= PARAMETERS_MAX {
                return Err(FormError::TooMany);
            }
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            form.insert(&decode(name)?, decode(value)?)?;
        }
        Ok(form)
    }

    fn insert(&mut self, name: &str, value: String) -> Result<(), FormError> {
        let mut node = self;
        for (depth, part) in name.split('.').enumerate() {
            if depth >= DEPTH_MAX {
                return Err(FormError::TooDeep);
            }
            node = node.children.entry(part.to_owned()).or_default();
        }
        if node.value.replace(value).is_some() {
            return Err(FormError::Duplicate);
        }
        Ok(())
    }

    /// Returns this parameter's own value.
    pub fn value(&self) -> Option<&str> {
        self.value.as_deref()
    }

    /// Returns the child parameter `name`.
    pub fn get(&self, name: &str) -> Option<&Self> {
        self.children.get(name)
    }

    /// Returns the name and value of each direct child that has a value.
    pub fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.children.iter().filter_map(|(name, form)| Some((name.as_str(), form.value()?)))
    }

    /// Returns the value of the direct child `name`.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.value()
    }

    /// Returns the numbered children, ordered by number.
    pub(crate) fn numbered(&self) -> Vec<(u32, &Self)> {
        let mut items: Vec<_> =
            self.children.iter().filter_map(|(name, form)| Some((index(name)?, form))).collect();
        items.sort_by_key(|(n, _)| *n);
        items
    }

    /// Returns the name of a child that is not a positive integer, if any.
    pub(crate) fn first_invalid_index(&self) -> Option<&str> {
        self.children.keys().map(String::as_str).find(|name| index(name).is_none())
    }

    /// Returns true if there are no children and the value is empty, which encodes an empty list.
    pub(crate) fn is_empty(&self) -> bool {
        self.children.is_empty() && self.value.as_deref().is_none_or(str::is_empty)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn parses_dotted_names_into_tree() {
        let form =
            Form::parse(&["Action=CreateUser&UserName=a%2Bb+c", "Tags.member.1.Key=k&x"]).unwrap();
        assert_eq!(form.text("UserName"), Some("a+b c"));
        assert_eq!(form.text("x"), Some(""));
        let tags = form.get("Tags").unwrap().get("member").unwrap();
        assert_eq!(tags.numbered()[0].1.text("Key"), Some("k"));
        assert!(tags.value().is_none());
    }

    #[test]
    fn rejects_invalid_and_oversized_forms() {
        let check = |text: &str, error| assert_eq!(Form::parse(&[text]), Err(error), "{text}");
        check("a=%zz", FormError::Encoding);
        check("a=%4", FormError::Encoding);
        check("a=%", FormError::Encoding);
        check("a=%%41", FormError::Encoding);
        check("a=%+1", FormError::Encoding);
        check("a=%4ü", FormError::Encoding);
        check("%zz=a", FormError::Encoding);
        check("a=%ff", FormError::Encoding);
        check("a=1&a=2", FormError::Duplicate);
        check(&"a.".repeat(40), FormError::TooDeep);
        check(&"a".repeat(FORM_BYTES_MAX + 1), FormError::TooLong);
        let many: Vec<String> = (0..=PARAMETERS_MAX).map(|n| format!("p{n}=")).collect();
        check(&many.join("&"), FormError::TooMany);
    }

    proptest! {
        #[test]
        fn never_panics_and_round_trips_values(text in ".{0,200}", value in ".{0,40}") {
            let _is_valid = Form::parse(&[&text]).is_ok();
            let encoded = value.bytes().map(|b| format!("%{b:02x}")).collect::<Vec<_>>().concat();
            let form = Form::parse(&[&format!("a.b={encoded}")]).unwrap();
            prop_assert_eq!(form.get("a").unwrap().text("b"), Some(value.as_str()));
        }
    }
}
