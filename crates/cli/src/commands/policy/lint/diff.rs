//! Unified diffs, compatible with `patch`.

use similar::TextDiff;

/// Returns a diff with three lines of context, or an empty string if the texts are equal.
pub(super) fn unified(file: &str, from: &str, to: &str) -> String {
    // `patch` does not end a line at a lone carriage return, but `TextDiff::from_lines` does.
    let [old, new] = [from, to].map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
    let diff = TextDiff::configure().newline_terminated(true).diff_slices(&old, &new);
    let file = tidegate_base::text::escape(file);
    diff.unified_diff().header(&file, &file).to_string()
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
            "--- p\n+++ p\n@@ -1 +1 @@\n-{}\n\\ No newline at end of file\n+{ }\n\\ No \
             newline at end of file\n"
        );
        assert_eq!(unified("p", "a\nb\n", "a\n"), "--- p\n+++ p\n@@ -1,2 +1 @@\n a\n-b\n");
        assert_eq!(unified("p", "a\n", "a\na\n"), "--- p\n+++ p\n@@ -1 +1,2 @@\n a\n+a\n");
    }
}
