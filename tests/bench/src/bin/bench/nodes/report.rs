//! The table of results by node count, and the check that a read replica's cost is low and flat.

use std::time::Duration;

/// The factor by which a read replica's cost may grow from the smallest cluster to the largest.
const GROWTH_MAX: f64 = 1.5;
/// One link to each of the three voters and the standby.
const CONNECTIONS_MAX: f64 = 4.0;
/// The packets that an idle read replica may send per second.
const PACKETS_MAX: f64 = 12.0;

const HEADER: &str = "\
    | nodes | replica CPU | replica connections | replica kB/s | replica packets sent/s \
    | busiest voter CPU | busiest voter connections | total CPU | connections opened \
    | kB per write and replica | write visible on all nodes, p50 |\n\
    |---|---|---|---|---|---|---|---|---|---|---|\n";

/// The cost of an idle cluster. Replica values are medians over the read replicas, except for the
/// mean CPU time. Voter values are those of the voter that used the most CPU time.
#[derive(Default)]
pub(super) struct IdleCost {
    pub(super) replica_cpu_percent: f64,
    pub(super) replica_connections: f64,
    pub(super) replica_kilobytes_per_second: f64,
    pub(super) replica_packets_per_second: f64,
    pub(super) voter_cpu_percent: f64,
    pub(super) voter_connections: usize,
    pub(super) total_cpu_percent: f64,
    pub(super) opened_connections: usize,
}

impl IdleCost {
    fn cells(&self) -> String {
        format!(
            "{:.2}% | {:.0} | {:.1} | {:.1} | {:.1}% | {} | {:.0}% | {}",
            self.replica_cpu_percent,
            self.replica_connections,
            self.replica_kilobytes_per_second,
            self.replica_packets_per_second,
            self.voter_cpu_percent,
            self.voter_connections,
            self.total_cpu_percent,
            self.opened_connections,
        )
    }
}

/// The cost of one write.
#[derive(Default)]
pub(super) struct WriteCost {
    /// The median traffic of a read replica, net of its idle traffic.
    pub(super) replica_kilobytes: f64,
    /// The median time from the request until all nodes have confirmed the write.
    pub(super) visible_p50: Duration,
}

impl WriteCost {
    fn cells(&self) -> String {
        format!("{:.1} | {:.0} ms", self.replica_kilobytes, self.visible_p50.as_secs_f64() * 1e3)
    }
}

/// The costs of one cluster. An overloaded cluster has an idle cost even if its writes fail.
pub(super) struct Measurement {
    pub(super) idle: IdleCost,
    pub(super) writes: Result<WriteCost, String>,
}

/// The result for one cluster size.
pub(super) struct Row {
    pub(super) nodes: u16,
    pub(super) result: Result<Measurement, String>,
}

/// Returns the first line of an error in a form that is valid in a table cell.
fn summary(error: &str) -> String {
    error.lines().next().unwrap_or_default().replace('|', "\\|")
}

impl Row {
    /// Returns the reason why all or part of the measurement is missing.
    pub(super) fn error(&self) -> Option<&str> {
        match &self.result {
            Err(error) | Ok(Measurement { writes: Err(error), .. }) => Some(error.as_str()),
            Ok(_) => None,
        }
    }

    /// Formats the row without a trailing newline.
    pub(super) fn to_markdown(&self) -> String {
        let cells = match &self.result {
            Ok(Measurement { idle, writes: Ok(writes) }) => {
                format!("{} | {}", idle.cells(), writes.cells())
            }
            Ok(Measurement { idle, writes: Err(error) }) => {
                format!("{} | failed: {} |", idle.cells(), summary(error))
            }
            Err(error) => format!("failed: {} | | | | | | | | |", summary(error)),
        };
        format!("| {} | {cells} |", self.nodes)
    }
}

/// Formats the rows as a Markdown table.
pub(super) fn table(rows: &[Row]) -> String {
    let lines: Vec<String> = rows.iter().map(Row::to_markdown).collect();
    format!("{HEADER}{}\n", lines.join("\n"))
}

/// Checks one metric of a read replica against `limit`, and its growth from the smallest cluster to
/// the largest.
fn check_metric(
    rows: &[Row],
    name: &str,
    limit: f64,
    metric: fn(&IdleCost) -> f64,
) -> Result<(), String> {
    let mut values = Vec::new();
    for row in rows {
        let value = row.result.as_ref().map_or(0.0, |measurement| metric(&measurement.idle));
        // A running replica always has traffic, so zero means that the measurement is broken.
        if !value.is_normal() {
            return Err(format!("measured no {name} of a read replica with {} nodes", row.nodes));
        }
        if value > limit {
            return Err(format!(
                "a read replica has {value:.1} {name} with {} nodes, but the limit is {limit}",
                row.nodes
            ));
        }
        values.push((row.nodes, value));
    }
    values.sort_by_key(|(nodes, _)| *nodes);
    match values.as_slice() {
        [(few, before), .., (many, after)] if few < many => {
            if *after > before * GROWTH_MAX {
                return Err(format!(
                    "a read replica has {after:.1} {name} with {many} nodes, which is more than \
                     {GROWTH_MAX} times the {before:.1} with {few} nodes"
                ));
            }
            Ok(())
        }
        _ => Err("the check needs at least two cluster sizes; list them with `--nodes`".to_owned()),
    }
}

/// Fails if a measurement is missing, or if a read replica's cost is too high or grows.
pub(super) fn check(rows: &[Row]) -> Result<(), String> {
    for row in rows {
        if let Some(error) = row.error() {
            return Err(format!("failed to measure {} nodes: {}", row.nodes, summary(error)));
        }
    }
    check_metric(rows, "connections", CONNECTIONS_MAX, |idle| idle.replica_connections)?;
    check_metric(rows, "packets per second", PACKETS_MAX, |idle| idle.replica_packets_per_second)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(nodes: u16, replica_connections: f64, replica_packets_per_second: f64) -> Row {
        let idle =
            IdleCost { replica_connections, replica_packets_per_second, ..IdleCost::default() };
        Row { nodes, result: Ok(Measurement { idle, writes: Ok(WriteCost::default()) }) }
    }

    fn not_ready(nodes: u16) -> Row {
        Row { nodes, result: Err("not ready\nlog".to_owned()) }
    }

    fn without_writes(nodes: u16) -> Row {
        let mut row = row(nodes, 2.0, 6.0);
        row.result.as_mut().unwrap().writes = Err("no quorum".to_owned());
        row
    }

    #[test]
    fn passes_if_the_cost_stays_within_the_limit() {
        assert_eq!(check(&[row(5, 2.0, 6.0), row(35, 3.0, 9.0)]), Ok(()));
        assert_eq!(check(&[row(5, 2.0, 6.0), row(35, 1.0, 2.0)]), Ok(()));
    }

    #[test]
    fn fails_if_the_cost_grows_or_was_not_measured() {
        let small = || row(5, 2.0, 6.0);
        for (rows, expected) in [
            (vec![small(), row(35, 3.5, 6.0)], "3.5 connections with 35 nodes"),
            (vec![small(), row(35, 2.0, 9.1)], "9.1 packets per second with 35 nodes"),
            (vec![row(35, 3.5, 6.0), small(), row(17, 2.0, 6.0)], "3.5 connections"),
            (vec![row(5, 4.0, 6.0), row(35, 5.0, 6.0)], "35 nodes, but the limit is 4"),
            (vec![row(5, 4.0, 12.5), row(35, 4.0, 12.0)], "5 nodes, but the limit is 12"),
            (vec![small(), row(35, 0.0, 6.0)], "measured no connections"),
            (vec![small(), row(35, 2.0, 0.0)], "measured no packets"),
            (vec![small(), row(35, 2.0, f64::NAN)], "measured no packets"),
            (vec![row(5, 0.0, 0.0), row(35, 0.0, 0.0)], "measured no connections"),
            (vec![small(), not_ready(17), row(35, 2.0, 6.0)], "17 nodes: not ready"),
            (vec![small(), without_writes(35)], "35 nodes: no quorum"),
            (vec![small(), small()], "two cluster sizes"),
            (vec![small()], "two cluster sizes"),
            (vec![], "two cluster sizes"),
        ] {
            let error = check(&rows).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn every_row_has_all_columns() {
        let table = table(&[row(5, 2.0, 6.0), without_writes(17), not_ready(35)]);
        let separators: Vec<usize> = table.lines().map(|line| line.matches('|').count()).collect();
        assert_eq!(separators, [12; 5]);
    }
}
