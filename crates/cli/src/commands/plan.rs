//! `tidegate plan`: prints the condition under which an action is allowed.

use std::process::ExitCode;

use tidegate_base::UnixMillis;
use tidegate_client::Client;
use tidegate_proto::decision::v1::{
    AuthorizationRequest, Comparison, ComparisonOperator, Filter, FilterList, PlanResourcesRequest,
    filter::Node,
};

use super::{
    BoxError, GlobalOptions,
    output::{print, print_structured},
    rpc,
};

const UNKNOWN: &str = "the filter has an element that this version of tidegate does not know";

pub(super) async fn run(
    client: &Client,
    request: AuthorizationRequest,
    absent_keys: Vec<String>,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let consistency = globals.consistency.0.clone();
    let request = PlanResourcesRequest { request: Some(request), consistency, absent_keys };
    let (response, json) = rpc::send(client, request).await?;
    if !print_structured(globals.output, &json)? {
        print(&response.filter.and_then(|filter| render(&filter, 0, false)).ok_or(UNKNOWN)?)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Renders a filter as an indented tree. Returns `None` if it has an unknown element.
fn render(filter: &Filter, depth: usize, is_negated: bool) -> Option<String> {
    let start = format!("{}{}", "  ".repeat(depth), if is_negated { "not " } else { "" });
    let list = |title: &str, list: &FilterList| {
        let operands = list.operands.iter().map(|operand| render(operand, depth + 1, false));
        Some(format!("{start}{title}:\n{}", operands.collect::<Option<String>>()?))
    };
    match filter.node.as_ref()? {
        Node::Constant(true) => Some(format!("{start}always\n")),
        Node::Constant(false) => Some(format!("{start}never\n")),
        Node::AllOf(operands) => list("all of", operands),
        Node::AnyOf(operands) => list("any of", operands),
        Node::Negation(operand) => render(operand, depth, !is_negated),
        Node::Comparison(comparison) => Some(format!("{start}{}\n", describe(comparison)?)),
    }
}

fn describe(comparison: &Comparison) -> Option<String> {
    let Comparison { tag, value, .. } = comparison;
    let attribute = if tag.is_empty() { "name".to_owned() } else { format!("tag {tag:?}") };
    Some(match comparison.operator() {
        ComparisonOperator::Unspecified => return None,
        ComparisonOperator::Exists => format!("{attribute} exists"),
        ComparisonOperator::Equals => format!("{attribute} = {value:?}"),
        ComparisonOperator::EqualsIgnoreAsciiCase => {
            format!("{attribute} = {value:?}, ignoring ASCII case")
        }
        ComparisonOperator::Like => format!("{attribute} like {value:?}"),
        ComparisonOperator::NumberLessThan => format!("{attribute} < {value}"),
        ComparisonOperator::NumberLessThanEquals => format!("{attribute} <= {value}"),
        ComparisonOperator::NumberGreaterThan => format!("{attribute} > {value}"),
        ComparisonOperator::NumberGreaterThanEquals => format!("{attribute} >= {value}"),
        ComparisonOperator::DateLessThan => format!("{attribute} < {}", describe_date(value)?),
        ComparisonOperator::DateGreaterThanEquals => {
            format!("{attribute} >= {}", describe_date(value)?)
        }
    })
}

/// Formats milliseconds since the epoch, as RFC 3339 for the years 1970 to 9999.
fn describe_date(value: &str) -> Option<String> {
    const YEAR_10000: i64 = 253_402_300_800_000;
    let millis: i64 = value.parse().ok()?;
    if !(0..YEAR_10000).contains(&millis) {
        return Some(format!("{millis} ms since 1970"));
    }
    let date = UnixMillis(millis.unsigned_abs()).to_string();
    Some(match millis % 1000 {
        0 => date,
        fraction => date.replace('Z', &format!(".{fraction:03}Z")),
    })
}
