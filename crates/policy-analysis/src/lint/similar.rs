//! Which known name somebody may have meant.

use tidegate_policy::internals::is_typo;

/// A name shorter than this is near to everything.
const LETTERS_MIN: usize = 4;

/// The only known name that is a slip away from `name`, whatever its case. Two slips would often be another word: AWS has `ValidateSource`
/// and `ValidateResource`, `CreateConnector` and `CreateConnectorV2`.
pub(super) fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() < LETTERS_MIN {
        return None;
    }
    let name = name.to_ascii_lowercase();
    let mut near = known.filter(|known| {
        known.len().abs_diff(name.len()) <= 1
            && is_typo(name.as_bytes(), known.to_ascii_lowercase().as_bytes())
    });
    let first = near.next()?;
    near.all(|other| other.eq_ignore_ascii_case(first)).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_only_nearest_name_is_meant() {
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
