//! Output helpers shared by both worlds.

use std::{fs, io, path::Path};

use tidegate_sim::timeline::Timeline;

/// Prints the command that reproduces a seed.
pub(super) fn print_replay_command(argv: &[String]) {
    println!("reproduce with: cargo xtask sim {}", argv.join(" "));
}

/// Prints a reduced fault list that still triggers the failure.
pub(super) fn print_shrunk_faults(planned: usize, faults: &[(usize, String)], argv: &[String]) {
    println!("shrunk {planned} faults to {}:", faults.len());
    for (index, fault) in faults {
        println!("  {index}: {fault}");
    }
    print_replay_command(argv);
}

/// Formats fault indexes for `--only`.
pub(super) fn join_indexes(list: &[usize]) -> String {
    list.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Writes a timeline as HTML or text, depending on the file extension.
pub(super) fn write_timeline(timeline: &Timeline, file: &Path) -> io::Result<()> {
    let is_html = file.extension().is_some_and(|e| e.eq_ignore_ascii_case("html"));
    fs::write(file, if is_html { timeline.html() } else { timeline.text() })
}
