//! Decides when to warn that the target of a quarantine is about to regain access.

use tidegate_base::UnixMillis;
use tidegate_model::node_local::Quarantine;

/// The longest time before an expiry at which the warning starts, in milliseconds (one day).
const WARNING_MILLIS_MAX: u64 = 24 * 3_600_000;

/// Returns the text that follows "until" in a description of `quarantine`.
pub fn describe_end(quarantine: &Quarantine) -> String {
    quarantine.expiry().map_or_else(|| "lifted".to_owned(), |end| UnixMillis(end).to_string())
}

/// Returns when the warning about the expiry of `quarantine` starts: with a quarter of its duration
/// left, but at most a day.
///
/// Returns `None` if its end gives nobody access, because it does not expire, its key is deleted or
/// one of the `active` quarantines has the same target for longer.
pub fn warning_start<'a>(
    quarantine: &Quarantine,
    active: impl IntoIterator<Item = &'a Quarantine>,
) -> Option<UnixMillis> {
    let expiry = quarantine.expiry()?;
    // The ARN is only for display, and changes with a rename.
    let extends = |other: &Quarantine| {
        let targets = other.target.as_ref().zip(quarantine.target.as_ref());
        other.until > expiry
            && other.account == quarantine.account
            && targets.is_some_and(|(a, b)| a.kind == b.kind && a.id == b.id)
    };
    if quarantine.key_deleted || active.into_iter().any(extends) {
        return None;
    }
    let notice = (expiry.saturating_sub(quarantine.issued) / 4).min(WARNING_MILLIS_MAX);
    Some(UnixMillis(expiry - notice))
}

/// Returns true if the warning about the expiry of `quarantine` has started by `now`.
pub fn is_warning_due<'a>(
    quarantine: &Quarantine,
    active: impl IntoIterator<Item = &'a Quarantine>,
    now: UnixMillis,
) -> bool {
    // Few are due, so most need no comparison with the others.
    warning_start(quarantine, []).is_some_and(|start| start <= now)
        && warning_start(quarantine, active).is_some()
}

#[cfg(test)]
mod tests {
    use tidegate_model::node_local::{NO_EXPIRY, Target, target_kind};

    use super::*;

    const HOUR: u64 = 3_600_000;

    fn quarantine(key: &str, until: u64) -> Quarantine {
        let target = Target { kind: target_kind::ACCESS_KEY, id: key.into(), arn: String::new() };
        Quarantine { until, target: Some(target), ..Quarantine::default() }
    }

    #[test]
    fn warns_with_a_quarter_left_but_at_most_a_day() {
        for (hours, start) in [(4, 3), (24, 18), (168, 144)] {
            let timed = quarantine("a", hours * HOUR);
            assert_eq!(warning_start(&timed, [&timed]), Some(UnixMillis(start * HOUR)));
        }
    }

    #[test]
    fn does_not_warn_if_nobody_regains_access() {
        let timed = quarantine("a", 4 * HOUR);
        assert_eq!(warning_start(&quarantine("a", NO_EXPIRY), []), None);
        assert_eq!(warning_start(&Quarantine { key_deleted: true, ..timed.clone() }, []), None);
        assert_eq!(warning_start(&timed, [&quarantine("a", 5 * HOUR)]), None);
        assert!(warning_start(&timed, [&quarantine("b", 5 * HOUR)]).is_some());
    }
}
