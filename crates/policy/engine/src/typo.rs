//! Detects near misses between names.

/// Returns whether the names are equal or differ by one insertion, deletion, substitution or
/// transposition of adjacent bytes.
pub fn is_typo(one: &[u8], two: &[u8]) -> bool {
    let same = one.iter().zip(two).take_while(|(a, b)| a == b).count();
    let (one, two) = (one.get(same..).unwrap_or_default(), two.get(same..).unwrap_or_default());
    match (one, two) {
        ([], []) => true,
        ([_, rest @ ..], two) if rest == two => true,
        (one, [_, rest @ ..]) if one == rest => true,
        ([_, one @ ..], [_, two @ ..]) if one == two => true,
        ([a, b, one @ ..], [c, d, two @ ..]) => (a, b) == (d, c) && one == two,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_are_distinguished_from_other_words() {
        for (one, two, expected) in [
            ("getobject", "getobject", true),
            ("getobject", "getobjects", true),
            ("getobject", "getobjet", true),
            ("getobject", "gotobject", true),
            ("getobject", "getojbect", true),
            ("getobject", "putobject", false),
            ("getobject", "getobjectss", false),
            ("ab", "", false),
            ("", "a", true),
        ] {
            assert_eq!(is_typo(one.as_bytes(), two.as_bytes()), expected, "{one} {two}");
            assert_eq!(is_typo(two.as_bytes(), one.as_bytes()), expected, "{two} {one}");
        }
    }
}
