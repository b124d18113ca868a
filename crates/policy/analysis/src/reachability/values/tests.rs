//! Tests for boundary values.

use super::*;
use tidegate_policy::internals::Order;

fn values_for(comparison: Comparison, listed: &[&str]) -> Vec<String> {
    boundary_values(comparison, &listed.iter().map(|text| Box::from(*text)).collect::<Vec<_>>())
}

#[test]
fn covers_both_sides_of_each_value() {
    assert_eq!(
        values_for(Comparison::Numeric(Order::LessThan), &["10", "5"]),
        ["10", "5", "4", "11", "7.5"]
    );
    assert_eq!(
        values_for(
            Comparison::Date(Order::LessThan),
            &["2026-01-01T00:00:00Z", "2026-01-01T00:00:01Z"]
        ),
        [
            "2026-01-01T00:00:00Z",
            "2026-01-01T00:00:01Z",
            "2025-12-31T23:59:59Z",
            "2026-01-01T00:00:02Z",
            "2026-01-01T00:00:00.500Z"
        ]
    );
    let found = values_for(Comparison::IpAddress, &["10.0.0.0/8", "255.255.255.255"]);
    assert!(
        ["10.0.0.0", "11.0.0.0", "255.255.255.255", "0.0.0.0"]
            .iter()
            .all(|text| found.contains(&(*text).to_owned()))
    );
}
