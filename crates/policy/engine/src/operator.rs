//! Condition operators.

use core::{cmp::Ordering, fmt};

/// The kind of comparison that an operator performs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "the variant and field names are self-explanatory")]
pub enum Comparison {
    StringEquals,
    StringEqualsIgnoreCase,
    StringLike,
    Numeric(Order),
    Date(Order),
    Bool,
    BinaryEquals,
    IpAddress,
    ArnLike,
    Null,
}

impl Comparison {
    /// Returns `true` for the comparisons of the `String` operators.
    pub fn is_string(self) -> bool {
        matches!(self, Self::StringEquals | Self::StringEqualsIgnoreCase | Self::StringLike)
    }
}

/// The required ordering of two numbers or dates, with the request's value on the left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "the variant and field names are self-explanatory")]
pub enum Order {
    Equals,
    LessThan,
    LessThanEquals,
    GreaterThan,
    GreaterThanEquals,
}

impl Order {
    /// Returns `true` if `found` satisfies this ordering. Incomparable values never do.
    pub(crate) fn allows(self, found: Option<Ordering>) -> bool {
        found.is_some_and(|found| match self {
            Self::Equals => found.is_eq(),
            Self::LessThan => found.is_lt(),
            Self::LessThanEquals => found.is_le(),
            Self::GreaterThan => found.is_gt(),
            Self::GreaterThanEquals => found.is_ge(),
        })
    }
}

/// A set operator, which determines how a multivalued key is matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Qualifier {
    /// No prefix, for single-valued keys.
    None,
    /// `ForAllValues:`. Every request value must match. True if there are none.
    ForAllValues,
    /// `ForAnyValue:`. At least one request value must match.
    ForAnyValue,
}

impl Qualifier {
    /// Returns the operator name prefix.
    fn prefix(self) -> &'static str {
        match self {
            Self::None => "",
            Self::ForAllValues => "ForAllValues:",
            Self::ForAnyValue => "ForAnyValue:",
        }
    }
}

/// A condition operator with its prefix and suffix, such as `ForAnyValue:StringLikeIfExists`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Operator {
    /// The set qualifier.
    pub qualifier: Qualifier,
    /// The comparison, without negation.
    pub comparison: Comparison,
    /// Whether the comparison is negated, as in `StringNotEquals`.
    pub negated: bool,
    /// Whether the operator has the `IfExists` suffix.
    pub if_exists: bool,
    /// The operator's name, kept because `ArnEquals` and `ArnLike` share one comparison.
    name: &'static str,
}

use Comparison as C;
use Order as O;

/// Each operator's name, comparison and negation (AWS, "IAM JSON policy elements: Condition
/// operators").
const OPERATORS: [(&str, Comparison, bool); 27] = [
    ("StringEquals", C::StringEquals, false),
    ("StringNotEquals", C::StringEquals, true),
    ("StringEqualsIgnoreCase", C::StringEqualsIgnoreCase, false),
    ("StringNotEqualsIgnoreCase", C::StringEqualsIgnoreCase, true),
    ("StringLike", C::StringLike, false),
    ("StringNotLike", C::StringLike, true),
    ("NumericEquals", C::Numeric(O::Equals), false),
    ("NumericNotEquals", C::Numeric(O::Equals), true),
    ("NumericLessThan", C::Numeric(O::LessThan), false),
    ("NumericLessThanEquals", C::Numeric(O::LessThanEquals), false),
    ("NumericGreaterThan", C::Numeric(O::GreaterThan), false),
    ("NumericGreaterThanEquals", C::Numeric(O::GreaterThanEquals), false),
    ("DateEquals", C::Date(O::Equals), false),
    ("DateNotEquals", C::Date(O::Equals), true),
    ("DateLessThan", C::Date(O::LessThan), false),
    ("DateLessThanEquals", C::Date(O::LessThanEquals), false),
    ("DateGreaterThan", C::Date(O::GreaterThan), false),
    ("DateGreaterThanEquals", C::Date(O::GreaterThanEquals), false),
    ("Bool", C::Bool, false),
    ("BinaryEquals", C::BinaryEquals, false),
    ("IpAddress", C::IpAddress, false),
    ("NotIpAddress", C::IpAddress, true),
    ("ArnEquals", C::ArnLike, false),
    ("ArnLike", C::ArnLike, false),
    ("ArnNotEquals", C::ArnLike, true),
    ("ArnNotLike", C::ArnLike, true),
    ("Null", C::Null, false),
];

impl Operator {
    /// Parses an operator, ignoring case. `NullIfExists` is invalid. As in AWS, a qualifier on
    /// `Null` is accepted and has no effect.
    pub fn parse(text: &str) -> Option<Self> {
        let (qualifier, rest) = match text.split_once(':') {
            Some((q, rest)) if q.eq_ignore_ascii_case("ForAllValues") => {
                (Qualifier::ForAllValues, rest)
            }
            Some((q, rest)) if q.eq_ignore_ascii_case("ForAnyValue") => {
                (Qualifier::ForAnyValue, rest)
            }
            Some(_) => return None,
            None => (Qualifier::None, text),
        };
        let suffix =
            rest.len().checked_sub("IfExists".len()).and_then(|n| rest.split_at_checked(n));
        let (base, if_exists) = match suffix {
            Some((base, suffix)) if suffix.eq_ignore_ascii_case("IfExists") => (base, true),
            _ => (rest, false),
        };
        let known = OPERATORS.iter().find(|(name, ..)| name.eq_ignore_ascii_case(base));
        let (name, comparison, negated) = *known?;
        (comparison != C::Null || !if_exists).then_some(Self {
            qualifier,
            comparison,
            negated,
            if_exists,
            name,
        })
    }

    /// Parses an operator case-sensitively.
    pub(crate) fn parse_exact(text: &str) -> Option<Self> {
        let operator = Self::parse(text)?;
        let suffix = if operator.if_exists { "IfExists" } else { "" };
        let name = text.strip_prefix(operator.qualifier.prefix())?.strip_suffix(suffix)?;
        (name == operator.name).then_some(operator)
    }

    /// Returns `true` for case-sensitive string and ARN operators that are not negated.
    pub(crate) fn is_case_sensitive(self) -> bool {
        matches!(self.comparison, C::StringEquals | C::StringLike | C::ArnLike) && !self.negated
    }

    /// Returns the operator with another set qualifier.
    #[must_use]
    pub fn with_qualifier(self, qualifier: Qualifier) -> Self {
        Self { qualifier, ..self }
    }

    /// Returns the operator without its qualifier, negation and `IfExists` suffix.
    #[must_use]
    pub fn plain(self) -> Self {
        let name = match self.name {
            "StringNotEquals" => "StringEquals",
            "StringNotEqualsIgnoreCase" => "StringEqualsIgnoreCase",
            "StringNotLike" => "StringLike",
            "NumericNotEquals" => "NumericEquals",
            "DateNotEquals" => "DateEquals",
            "NotIpAddress" => "IpAddress",
            "ArnNotEquals" => "ArnEquals",
            "ArnNotLike" => "ArnLike",
            name => name,
        };
        Self { qualifier: Qualifier::None, negated: false, if_exists: false, name, ..self }
    }

    /// Returns the wildcard equivalent of `StringEquals` or `StringNotEquals`, or `None` for other
    /// operators.
    pub fn with_wildcards(self) -> Option<Self> {
        if self.comparison != C::StringEquals {
            return None;
        }
        let name = if self.negated { "StringNotLike" } else { "StringLike" };
        Some(Self { comparison: C::StringLike, name, ..self })
    }

    /// Returns `true` for string and ARN operators, whose values may contain policy variables.
    /// AWS's operator reference also lists `Bool`, but its variable reference does not; this
    /// follows the latter.
    pub fn supports_variables(self) -> bool {
        self.comparison.is_string() || self.comparison == C::ArnLike
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.qualifier.prefix())?;
        f.write_str(self.name)?;
        f.write_str(if self.if_exists { "IfExists" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operators_round_trip() {
        for (name, comparison, _) in OPERATORS {
            for prefix in ["", "ForAllValues:", "ForAnyValue:"] {
                for suffix in ["", "IfExists"] {
                    let text = format!("{prefix}{name}{suffix}");
                    let read = Operator::parse(&text).map(|o| o.to_string());
                    let known = comparison != C::Null || suffix.is_empty();
                    let expected = known.then(|| text.clone());
                    assert_eq!(read, expected, "{text}");
                }
            }
        }
    }

    #[test]
    fn ignores_case_and_rejects_unknown_names() {
        assert_eq!(
            Operator::parse("foranyvalue:stringlikeifexists").unwrap().to_string(),
            "ForAnyValue:StringLikeIfExists"
        );
        for text in [
            "",
            "IfExists",
            "StringEqual",
            "ForSome:StringEquals",
            "ForAllValues:",
            "StringEqualsIfExist",
        ] {
            assert_eq!(Operator::parse(text), None, "{text}");
        }
    }

    #[test]
    fn every_operator_has_a_plain_form() {
        for (name, ..) in OPERATORS {
            let suffix = if name == "Null" { "" } else { "IfExists" };
            let operator = Operator::parse(&format!("ForAnyValue:{name}{suffix}")).unwrap();
            assert_eq!(Some(operator.plain()), Operator::parse(&name.replace("Not", "")));
        }
    }
}
