//! The result of planning.

/// A condition on a resource's name and tags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Filter {
    /// True for all resources, or for none. Occurs only at the root.
    Constant(bool),
    /// True if all of at least two operands are.
    All(Vec<Self>),
    /// True if any of at least two operands is.
    Any(Vec<Self>),
    /// True if the operand is false.
    Not(Box<Self>),
    /// A test of the name or of one tag.
    Comparison(Comparison),
}

/// A test of one attribute. It is false if the resource does not have the attribute.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Comparison {
    /// The attribute to test.
    pub attribute: Attribute,
    /// The test of its value.
    pub test: Test,
}

/// A property of a resource that is unknown during planning.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Attribute {
    /// The part of the ARN after the prefix.
    Name,
    /// The tag with this key, which is not empty and has no uppercase ASCII letters.
    Tag(String),
}

/// A test of a string.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Test {
    /// True for any value.
    Exists,
    /// Case-sensitive equality.
    Equals(String),
    /// Equality with this value after converting ASCII letters to lowercase.
    EqualsIgnoreAsciiCase(String),
    /// A match of the whole value. `*` matches any code points, `?` matches one, and a backslash
    /// makes the next character literal.
    Like(String),
    /// The value is a number less than this one. Both are rounded to the nearest `f64`. This test
    /// and the following ones are false for a value that does not parse.
    NumberLessThan(String),
    /// The value is a number less than or equal to this one.
    NumberLessThanEquals(String),
    /// The value is a number greater than this one.
    NumberGreaterThan(String),
    /// The value is a number greater than or equal to this one.
    NumberGreaterThanEquals(String),
    /// The value is a date before this one, in milliseconds since the Unix epoch.
    DateLessThan(i64),
    /// The value is a date at or after this one.
    DateGreaterThanEquals(i64),
}

impl Comparison {
    /// Returns the size of the tag key and the value, in bytes.
    pub(super) fn text_len(&self) -> usize {
        let key = match &self.attribute {
            Attribute::Name => 0,
            Attribute::Tag(key) => key.len(),
        };
        match &self.test {
            Test::Exists | Test::DateLessThan(_) | Test::DateGreaterThanEquals(_) => key,
            Test::Equals(text)
            | Test::EqualsIgnoreAsciiCase(text)
            | Test::Like(text)
            | Test::NumberLessThan(text)
            | Test::NumberLessThanEquals(text)
            | Test::NumberGreaterThan(text)
            | Test::NumberGreaterThanEquals(text) => key + text.len(),
        }
    }
}

impl Filter {
    /// Returns the number of comparisons, and the size of their text in bytes.
    pub(super) fn size(&self) -> (usize, usize) {
        match self {
            Self::Constant(_) => (0, 0),
            Self::All(operands) | Self::Any(operands) => {
                operands.iter().map(Self::size).fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1))
            }
            Self::Not(operand) => operand.size(),
            Self::Comparison(comparison) => (1, comparison.text_len()),
        }
    }
}
