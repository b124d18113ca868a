//! Suggestions for misspelled names.

use tidegate_policy::internals::is_typo;

/// Shorter names are one edit away from too many others.
const LENGTH_MIN: usize = 4;

/// Returns the known name that is one typo away from `name`, ignoring case, if there is exactly
/// one.
///
/// Allowing two edits would match distinct names, such as `ValidateSource` and `ValidateResource`,
/// or `CreateConnector` and `CreateConnectorV2`.
pub(crate) fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() < LENGTH_MIN {
        return None;
    }
    let name = name.to_ascii_lowercase();
    let mut candidates = known.filter(|known| {
        known.len().abs_diff(name.len()) <= 1
            && is_typo(name.as_bytes(), known.to_ascii_lowercase().as_bytes())
    });
    let first = candidates.next()?;
    candidates.all(|other| other.eq_ignore_ascii_case(first)).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_only_unambiguous_matches() {
        let known = ["GetObject", "GetObjects", "ListBucket", "s3"];
        for (name, expected) in [
            ("listbuckets", Some("ListBucket")),
            ("ListBukcet", Some("ListBucket")),
            ("GetObjectx", None),
            ("DeleteBucket", None),
            ("s4", None),
        ] {
            assert_eq!(nearest(name, known.into_iter()), expected, "{name}");
        }
    }
}
