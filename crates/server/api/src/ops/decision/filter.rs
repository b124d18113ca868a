//! Converts the filter of a query plan to protobuf.

use tidegate_policy::plan::{Attribute, Comparison, Filter, Test};
use tidegate_proto::decision::v1::{self as pb, ComparisonOperator, filter::Node};

pub(super) fn to_wire_filter(filter: Filter) -> pb::Filter {
    let list = |operands: Vec<Filter>| pb::FilterList {
        operands: operands.into_iter().map(to_wire_filter).collect(),
    };
    let node = match filter {
        Filter::Constant(value) => Node::Constant(value),
        Filter::All(operands) => Node::AllOf(list(operands)),
        Filter::Any(operands) => Node::AnyOf(list(operands)),
        Filter::Not(operand) => Node::Negation(Box::new(to_wire_filter(*operand))),
        Filter::Comparison(comparison) => Node::Comparison(to_wire_comparison(comparison)),
    };
    pb::Filter { node: Some(node) }
}

fn to_wire_comparison(comparison: Comparison) -> pb::Comparison {
    let tag = match comparison.attribute {
        Attribute::Name => String::new(),
        Attribute::Tag(key) => key,
    };
    let (operator, value) = match comparison.test {
        Test::Exists => (ComparisonOperator::Exists, String::new()),
        Test::Equals(value) => (ComparisonOperator::Equals, value),
        Test::EqualsIgnoreAsciiCase(value) => (ComparisonOperator::EqualsIgnoreAsciiCase, value),
        Test::Like(pattern) => (ComparisonOperator::Like, pattern),
        Test::NumberLessThan(bound) => (ComparisonOperator::NumberLessThan, bound),
        Test::NumberLessThanEquals(bound) => (ComparisonOperator::NumberLessThanEquals, bound),
        Test::NumberGreaterThan(bound) => (ComparisonOperator::NumberGreaterThan, bound),
        Test::NumberGreaterThanEquals(bound) => {
            (ComparisonOperator::NumberGreaterThanEquals, bound)
        }
        Test::DateLessThan(millis) => (ComparisonOperator::DateLessThan, millis.to_string()),
        Test::DateGreaterThanEquals(millis) => {
            (ComparisonOperator::DateGreaterThanEquals, millis.to_string())
        }
    };
    pb::Comparison { tag, operator: operator.into(), value }
}
