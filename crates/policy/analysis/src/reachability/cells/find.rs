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
        let live = || state.iter().filter_map(|(n, at)| Some((*n, *patterns.get(*n)?, at)));
        // Each required pattern is live, so the rest are the ones to avoid.
        let (required, avoided) = (|| live().take(matches.len()), || live().skip(matches.len()));
        if avoided().any(|(_, pattern, at)| accepts_any_suffix(pattern, at)) {
            continue;
        }
        if required().all(|(_, pattern, at)| pattern.accepts(at))
            && !avoided().any(|(_, pattern, at)| pattern.accepts(at))
        {
            return Ok(Some(text));
        }
        let mut chars = BTreeSet::new();
        live().for_each(|(_, pattern, at)| pattern.next_chars(at, &mut chars));
        let other = filler(&chars, allows_char);
        for c in other.into_iter().chain(chars).filter(|c| allows_char(*c)) {
            budget.spend(matches.len() + 1)?;
            if required().any(|(_, pattern, at)| pattern.step(at, c).is_empty()) {
                continue;
            }
            budget.spend(
                STATE_STEPS + text.len() / 8 + state.iter().map(|s| 2 * s.1.len()).sum::<usize>(),
            )?;
            let next = live().map(|(n, pattern, at)| (n, pattern.step(at, c)));
            let next: State = next.filter(|(_, at)| !at.is_empty()).collect();
            if visited.insert(next.clone()) {
                queue.push_back((next, format!("{text}{c}")));
            }
        }
    }
    Ok(None)
}

/// Returns `true` if `pattern` has reached a final `*`.
fn accepts_any_suffix(pattern: &Matcher, positions: &Positions) -> bool {
    pattern.0.last() == Some(&many(CharClass::Any)) && pattern.accepts(positions)
}
