//! Unified diffs, compatible with `patch`.

const CONTEXT_LINES: usize = 3;

/// Size limit of the LCS table. Larger changes are shown as a full replacement.
const PAIRS_MAX: usize = 4_000_000;

/// Returns a single-hunk diff from the first to the last differing line, or an empty string if the
/// texts are equal.
pub(super) fn unified(file: &str, from: &str, to: &str) -> String {
    if from == to {
        return String::new();
    }
    let old: Vec<&str> = from.split_inclusive('\n').collect();
    let new: Vec<&str> = to.split_inclusive('\n').collect();
    let prefix_len = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let (_, old_rest) = old.split_at(prefix_len);
    let (_, new_rest) = new.split_at(prefix_len);
    let ends = old_rest.iter().rev().zip(new_rest.iter().rev());
    let suffix_len = ends.take_while(|(a, b)| a == b).count();
    let (old_changed, suffix) = old_rest.split_at(old_rest.len() - suffix_len);
    let (new_changed, _) = new_rest.split_at(new_rest.len() - suffix_len);
    let first = prefix_len.saturating_sub(CONTEXT_LINES);
    let context = prefix_len - first + suffix_len.min(CONTEXT_LINES);
    let range = |changed: &[&str]| {
        let count = changed.len() + context;
        format!("{},{count}", if count == 0 { first } else { first + 1 })
    };
    let (from, to) = (range(old_changed), range(new_changed));
    let mut out = format!("--- {file}\n+++ {file}\n@@ -{from} +{to} @@\n");
    let lines = old.iter().take(prefix_len).skip(first).map(|line| (' ', *line));
    let lines = lines.chain(diff_lines(old_changed, new_changed));
    for (marker, line) in lines.chain(suffix.iter().take(CONTEXT_LINES).map(|line| (' ', *line))) {
        out.push(marker);
        out.push_str(line);
        if !line.ends_with('\n') {
            out.push_str("\n\\ No newline at end of file\n");
        }
    }
    out
}

/// Diffs two line sequences by their longest common subsequence (LCS).
fn diff_lines<'t>(old: &[&'t str], new: &[&'t str]) -> Vec<(char, &'t str)> {
    let width = new.len() + 1;
    let is_small = (old.len() + 1).saturating_mul(width) <= PAIRS_MAX;
    // The LCS length of `old[i..]` and `new[j..]`, for each `i` and `j`.
    let mut lcs = vec![0_u32; if is_small { (old.len() + 1) * width } else { 0 }];
    let lcs_at = |lcs: &[u32], i: usize, j: usize| lcs.get(i * width + j).copied().unwrap_or(0);
    if is_small {
        for (i, old_line) in old.iter().enumerate().rev() {
            for (j, new_line) in new.iter().enumerate().rev() {
                let best = if old_line == new_line {
                    lcs_at(&lcs, i + 1, j + 1) + 1
                } else {
                    lcs_at(&lcs, i + 1, j).max(lcs_at(&lcs, i, j + 1))
                };
                if let Some(cell) = lcs.get_mut(i * width + j) {
                    *cell = best;
                }
            }
        }
    }
    let (mut i, mut j) = (0, 0);
    let mut lines = Vec::with_capacity(old.len() + new.len());
    loop {
        match (old.get(i), new.get(j)) {
            (Some(old_line), Some(new_line)) if is_small && old_line == new_line => {
                lines.push((' ', *old_line));
                (i, j) = (i + 1, j + 1);
            }
            (Some(old_line), new_line)
                if new_line.is_none() || lcs_at(&lcs, i + 1, j) >= lcs_at(&lcs, i, j + 1) =>
            {
                lines.push(('-', *old_line));
                i += 1;
            }
            (_, Some(new_line)) => {
                lines.push(('+', *new_line));
                j += 1;
            }
            (_, None) => return lines,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_context_lines() {
        let lines = |changed: &str| format!("1\n2\n3\n4\n{changed}6\n7\n8\n9\n");
        assert_eq!(
            unified("p", &lines("5\n"), &lines("five\nand a half\n")),
            "--- p\n+++ p\n@@ -2,7 +2,8 @@\n 2\n 3\n 4\n-5\n+five\n+and a half\n 6\n 7\n 8\n"
        );
        assert_eq!(unified("p", "a\n", "a\n"), "");
    }

    #[test]
    fn keeps_unchanged_lines_between_changes() {
        assert_eq!(
            unified("p", "{\na\nb\nc\nd\n}\n", "{\nnew\na\nb\nC\nd\n}\n"),
            "--- p\n+++ p\n@@ -1,6 +1,7 @@\n {\n+new\n a\n b\n-c\n+C\n d\n }\n"
        );
        let (old, new) = ("a\n".repeat(2_100), "b\n".repeat(2_100));
        let diff = unified("p", &old, &new);
        let marked = |marker| diff.lines().skip(3).filter(|line| line.starts_with(marker)).count();
        assert_eq!((marked('-'), marked('+')), (2_100, 2_100));
    }

    #[test]
    fn marks_missing_final_newline() {
        assert_eq!(
            unified("p", "{}", "{ }"),
            "--- p\n+++ p\n@@ -1,1 +1,1 @@\n-{}\n\\ No newline at end of file\n+{ }\n\\ No \
             newline at end of file\n"
        );
        assert_eq!(unified("p", "a\nb\n", "a\n"), "--- p\n+++ p\n@@ -1,2 +1,1 @@\n a\n-b\n");
        assert_eq!(unified("p", "a\n", "a\na\n"), "--- p\n+++ p\n@@ -1,1 +1,2 @@\n a\n+a\n");
    }
}
