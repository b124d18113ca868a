//! Markdown tables with the median over rounds, the range in parentheses and the ratio to the first
//! engine.

use crate::{
    measure::{Cell, Row},
    workload::Shape,
};

fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

fn format_number(value: f64) -> String {
    match value {
        v if v < 10.0 => format!("{v:.2}"),
        v if v < 100.0 => format!("{v:.1}"),
        v => format!("{v:.0}"),
    }
}

/// Formats `(min to max)`.
fn format_range(values: &[f64]) -> String {
    let min = values.iter().copied().fold(f64::INFINITY, f64::min);
    let max = values.iter().copied().fold(0.0, f64::max);
    format!("({} to {})", format_number(min), format_number(max))
}

/// Formats `median (min to max)`.
fn format_spread(values: &[f64]) -> String {
    format!("{} {}", format_number(median(values)), format_range(values))
}

/// Returns the per-round ratios to the first engine.
fn ratios(values: &[f64], first: &[f64]) -> Vec<f64> {
    values.iter().zip(first).map(|(value, first)| value / first).collect()
}

type Column = fn(&Row) -> &Vec<f64>;

/// Prints one metric for one shape, with a row per engine and columns per policy count.
fn print_table(cells: &[&Cell], measure: Column) {
    print!("| engine |");
    for cell in cells {
        print!(" K = {} | ratio |", cell.policies);
    }
    println!("\n|---|{}", "---|---|".repeat(cells.len()));
    let mut names: Vec<&str> = Vec::new();
    for row in cells.iter().flat_map(|cell| &cell.rows) {
        if !names.contains(&row.name) {
            names.push(row.name);
        }
    }
    for name in names {
        print!("| {name} |");
        for cell in cells {
            let row = cell.rows.iter().find(|row| row.name == name);
            match (row, cell.rows.first()) {
                (Some(row), Some(first)) => {
                    let values = measure(row);
                    let ratios = ratios(values, measure(first));
                    print!(
                        " {} | **{}** {} |",
                        format_spread(values),
                        format_number(median(&ratios)),
                        format_range(&ratios)
                    );
                }
                _ => print!(" skipped | |"),
            }
        }
        println!();
    }
    println!();
}

/// Prints the full report.
pub(crate) fn print(cells: &[Cell], command: &str, requests: usize) {
    println!("    {command}\n");
    for shape in Shape::ALL {
        let cells: Vec<&Cell> = cells.iter().filter(|cell| cell.shape == shape).collect();
        println!("### {}\n", shape.title());
        println!("µs per decision, with a prebuilt request:\n");
        print_table(&cells, |row| &row.decide);
        println!("µs per decision, including request construction:\n");
        print_table(&cells, |row| &row.build_and_decide);
        println!("µs to load the policies (parse and compile):\n");
        print_table(&cells, |row| &row.load);
        print_memory(&cells);
    }
    print_verification(cells, requests);
}

fn print_memory(cells: &[&Cell]) {
    let Some(cell) = cells.last() else { return };
    let Some(first) = cell.rows.first() else { return };
    println!(
        "| engine | KiB retained, K = {} | ratio | ratio to {:.0} KiB of JSON |\n|---|---|---|---|",
        cell.policies,
        cell.json_bytes as f64 / 1024.0
    );
    for row in &cell.rows {
        let ratio = row.bytes as f64 / first.bytes as f64;
        let json_ratio = row.bytes as f64 / cell.json_bytes as f64;
        println!(
            "| {} | {:.0} | **{ratio:.2}** | {json_ratio:.1} |",
            row.name,
            row.bytes as f64 / 1024.0
        );
    }
    println!();
}

/// Prints how many decisions were verified, and any mismatches.
fn print_verification(cells: &[Cell], requests: usize) {
    println!("### Correctness\n");
    println!("The decision for every timed request was first compared with the expected effect.\n");
    let mut wrong = Vec::new();
    println!("| shape | K | engine | checked | mismatches |\n|---|---|---|---|---|");
    for cell in cells {
        let shape = cell.shape.title().split(' ').next().unwrap_or_default();
        for row in cell.rows.iter().filter(|row| row.verify < requests || row.mismatches > 0) {
            let Row { name, verify: checked, mismatches: wrong, .. } = row;
            println!("| {shape} | {} | {name} | {checked} | {wrong} |", cell.policies);
        }
        wrong.extend(
            cell.rows.iter().filter_map(|row| Some((row.name, row.first_mismatch.as_ref()?))),
        );
        for reason in &cell.skipped {
            println!("| {shape} | {} | skipped: {reason} | | |", cell.policies);
        }
    }
    println!("| all others | | | {requests} | 0 |\n");
    for (name, input) in wrong {
        println!("- {name} returned a wrong decision, for example for `{input:?}`");
    }
}
