//! String helpers.

/// Returns the text before the first separator, or all of it if there is none.
pub(crate) fn before<const N: usize>(text: &str, separators: [char; N]) -> &str {
    text.split_once(separators).map_or(text, |(start, _)| start)
}
