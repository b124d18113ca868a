//! Searches for one string that matches some patterns and not others.

use std::collections::{BTreeSet, VecDeque};

use super::{CharClass, Matcher, Positions, filler, many};
use crate::reachability::prove::{Budget, Exhausted};

/// The steps charged for storing a state, which bounds the memory of a search.
const STATE_STEPS: usize = 40;

/// The patterns that can still match, with their indexes and positions.
type State = Vec<(usize, Positions)>;

/// Returns a shortest string that matches all of `matches` and none of `avoids`, or `None` if there
/// is none.
pub(crate) fn find(
    matches: &[Matcher],
    avoids: &[Matcher],
    allows_char: fn(char) -> bool,
    budget: &Budget<'_>,
) -> Result<Option<String>, Exhausted> {
    let patterns: Vec<&Matcher> = matches.iter().chain(avoids).collect();
    let start: State = patterns.iter().map(|pattern| pattern.start_state()).enumerate().collect();
    let mut visited = BTreeSet::from([start.clone()]);
    let mut queue = VecDeque::from([(start, String::new())]);
    while let Some((state, text)) = queue.pop_front() {
        // Each required pattern is live, so the rest are the ones to avoid.
        let live: Vec<LivePattern<'_>> = state
            .iter()
            .filter_map(|(index, positions)| {
                Some(LivePattern { index: *index, matcher: patterns.get(*index)?, positions })
            })
            .collect();
        let (required, avoided) = live.split_at_checked(matches.len()).ok_or(Exhausted)?;
        if avoided.iter().any(LivePattern::accepts_any_suffix) {
            continue;
        }
        if required.iter().all(LivePattern::accepts) && !avoided.iter().any(LivePattern::accepts) {
            return Ok(Some(text));
        }

        let mut chars = BTreeSet::new();
        for pattern in &live {
            pattern.matcher.next_chars(pattern.positions, &mut chars);
        }
        let other = filler(&chars, allows_char);
        for c in other.into_iter().chain(chars).filter(|c| allows_char(*c)) {
            budget.spend(matches.len() + 1)?;
            if required.iter().any(|pattern| pattern.step(c).is_empty()) {
                continue;
            }
            let positions: usize = live.iter().map(|pattern| pattern.positions.len()).sum();
            budget.spend(STATE_STEPS + text.len() / 8 + 2 * positions)?;

            let next = live.iter().map(|pattern| (pattern.index, pattern.step(c)));
            let next: State = next.filter(|(_, positions)| !positions.is_empty()).collect();
            if visited.insert(next.clone()) {
                queue.push_back((next, format!("{text}{c}")));
            }
        }
    }
    Ok(None)
}

/// A pattern that can still match an extension of the text so far.
struct LivePattern<'a> {
    index: usize,
    matcher: &'a Matcher,
    positions: &'a Positions,
}

impl LivePattern<'_> {
    fn accepts(&self) -> bool {
        self.matcher.accepts(self.positions)
    }

    /// Returns `true` if the pattern has reached a final `*`.
    fn accepts_any_suffix(&self) -> bool {
        self.matcher.0.last() == Some(&many(CharClass::Any)) && self.accepts()
    }

    fn step(&self, c: char) -> Positions {
        self.matcher.step(self.positions, c)
    }
}
