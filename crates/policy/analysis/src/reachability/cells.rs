//! Partitions strings into cells: two strings are in the same cell if the same patterns match them.
//! One representative per cell covers everything that the patterns can distinguish.
//!
//! Representatives come from a breadth-first search of the patterns' product automaton, so the
//! shortest are found first. Characters that no pattern expects next are equivalent, and one stands
//! in for all. Once a pattern reaches a `*`, its earlier positions are redundant and are dropped,
//! which keeps the state space small.

use std::collections::{BTreeSet, VecDeque};

use smallvec::SmallVec;

use crate::glob::{Glob, Step};

mod find;

pub(crate) use find::find;

/// The characters that one item of a pattern matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CharClass {
    Any,
    /// Any character within an ARN field.
    NotColon,
    /// Any character within a name.
    NotSlash,
    Digit,
    Exact(char),
    IgnoreCase(char),
}

impl CharClass {
    fn matches(self, c: char) -> bool {
        match self {
            Self::Any => true,
            Self::NotColon => c != ':',
            Self::NotSlash => c != '/',
            Self::Digit => c.is_ascii_digit(),
            Self::Exact(expected) => c == expected,
            Self::IgnoreCase(expected) => c.to_lowercase().eq(expected.to_lowercase()),
        }
    }
}

/// A character class that matches once or, if `repeated`, any number of times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PatternItem {
    class: CharClass,
    repeated: bool,
}

/// A pattern as a nondeterministic automaton.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Matcher(Vec<PatternItem>);

const fn one(class: CharClass) -> PatternItem {
    PatternItem { class, repeated: false }
}

const fn many(class: CharClass) -> PatternItem {
    PatternItem { class, repeated: true }
}

impl Matcher {
    /// Appends one character of `class`.
    pub(crate) fn one(mut self, class: CharClass) -> Self {
        self.0.push(one(class));
        self
    }

    /// Appends any number of characters of `class`.
    pub(crate) fn many(mut self, class: CharClass) -> Self {
        if self.0.last() != Some(&many(class)) {
            self.0.push(many(class));
        }
        self
    }

    /// Appends exactly `text`.
    pub(crate) fn text(self, text: &str) -> Self {
        text.chars().map(CharClass::Exact).fold(self, Self::one)
    }

    /// Appends any account ID.
    pub(crate) fn account(self) -> Self {
        [CharClass::Digit; 12].into_iter().fold(self, Self::one)
    }

    /// Appends any name without a path.
    pub(crate) fn name(self) -> Self {
        self.one(CharClass::NotSlash).many(CharClass::NotSlash)
    }

    /// Creates a matcher for a glob.
    pub(crate) fn glob(glob: &Glob) -> Self {
        Self(glob.steps().iter().map(|step| to_item(*step, CharClass::Any)).collect())
    }

    /// Creates a case-insensitive matcher for a glob.
    pub(crate) fn glob_ignore_case(glob: &Glob) -> Self {
        let item = |step: &Step| match step {
            Step::Char(c) => one(CharClass::IgnoreCase(*c)),
            step => to_item(*step, CharClass::Any),
        };
        Self(glob.steps().iter().map(item).collect())
    }

    /// Creates a matcher for exactly `text`.
    pub(crate) fn literal(text: &str) -> Self {
        Self(text.chars().map(|c| one(CharClass::Exact(c))).collect())
    }

    /// Creates a case-insensitive matcher for `text`.
    pub(crate) fn literal_ignore_case(text: &str) -> Self {
        Self(text.chars().map(|c| one(CharClass::IgnoreCase(c))).collect())
    }

    /// Creates a matcher that compares field by field, like the ARN operators. Returns `None` if
    /// the glob has too few fields to match anything.
    pub(crate) fn arn(glob: &Glob) -> Option<Self> {
        let mut colons = 0;
        let items = glob.steps().iter().map(|step| {
            let class = if colons < COLONS { CharClass::NotColon } else { CharClass::Any };
            if *step == Step::Char(':') {
                colons += 1;
            }
            to_item(*step, class)
        });
        let items = items.collect();
        (colons >= COLONS).then_some(Self(items))
    }

    /// Matches any string with the six fields of an ARN.
    pub(crate) fn any_arn() -> Self {
        let mut matcher = Self::default();
        for _ in 0..COLONS {
            matcher = matcher.many(CharClass::NotColon).text(":");
        }
        matcher.many(CharClass::Any)
    }

    /// Matches an ARN that starts with `arn:`, and has a partition, a service and a resource.
    pub(crate) fn well_formed_arn() -> Self {
        let field = |matcher: Self| matcher.many(CharClass::NotColon).text(":");
        let partition = field(Self::literal("arn:").one(CharClass::NotColon));
        let service = field(partition.one(CharClass::NotColon));
        let region = field(service);
        let account = field(region);
        account.one(CharClass::Any).many(CharClass::Any)
    }

    /// Matches any `service:name` action.
    pub(crate) fn any_action() -> Self {
        let word = |matcher: Self| matcher.one(CharClass::NotColon).many(CharClass::NotColon);
        word(word(Self::default()).text(":"))
    }

    pub(crate) fn matches(&self, text: &str) -> bool {
        // Most texts differ from a pattern's literal prefix, which is much cheaper to check.
        let mut chars = text.chars();
        let mut position: u16 = 0;
        for item in &self.0 {
            let PatternItem { class: CharClass::Exact(expected), repeated: false } = *item else {
                break;
            };
            if chars.next() != Some(expected) {
                return false;
            }
            position += 1;
        }
        if self.0.get(usize::from(position)..).is_some_and(|rest| rest == [many(CharClass::Any)]) {
            return true;
        }

        let mut state = self.state_at(position);
        for c in chars {
            if state.is_empty() {
                return false;
            }
            state = self.step(&state, c);
        }
        self.accepts(&state)
    }

    fn start_state(&self) -> Positions {
        self.state_at(0)
    }

    fn state_at(&self, position: u16) -> Positions {
        let mut state = Positions::new();
        self.add_position(&mut state, position);
        self.prune(state)
    }

    /// Adds a position and those reachable by skipping repeated items.
    fn add_position(&self, state: &mut Positions, position: u16) {
        if let Err(index) = state.binary_search(&position) {
            state.insert(index, position);
            if self.0.get(usize::from(position)).is_some_and(|p| p.repeated) {
                self.add_position(state, position + 1);
            }
        }
    }

    fn step(&self, state: &Positions, c: char) -> Positions {
        let mut next = Positions::new();
        for position in state {
            match self.0.get(usize::from(*position)) {
                Some(item) if item.class.matches(c) => {
                    self.add_position(
                        &mut next,
                        if item.repeated { *position } else { *position + 1 },
                    );
                }
                _ => {}
            }
        }
        self.prune(next)
    }

    /// Drops the positions before the last unrestricted `*`.
    fn prune(&self, state: Positions) -> Positions {
        let is_star =
            |position: &&u16| self.0.get(usize::from(**position)) == Some(&many(CharClass::Any));
        match state.iter().rev().find(is_star).copied() {
            Some(star) if state.first() != Some(&star) => {
                state.into_iter().filter(|position| *position >= star).collect()
            }
            _ => state,
        }
    }

    fn accepts(&self, state: &Positions) -> bool {
        state.last().is_some_and(|position| usize::from(*position) == self.0.len())
    }

    /// Adds the characters that `state` distinguishes next to `all`.
    fn next_chars(&self, state: &Positions, all: &mut BTreeSet<char>) {
        for position in state {
            match self.0.get(usize::from(*position)).map(|item| item.class) {
                Some(CharClass::Exact(c)) => {
                    all.insert(c);
                }
                Some(CharClass::IgnoreCase(c)) => {
                    all.extend(c.to_lowercase().chain(c.to_uppercase()).chain([c]));
                    // The Kelvin sign is the only other character that folds to an ASCII letter.
                    if c.eq_ignore_ascii_case(&'k') {
                        all.insert('\u{212a}');
                    }
                }
                Some(CharClass::NotColon) => {
                    all.insert(':');
                }
                Some(CharClass::NotSlash) => {
                    all.insert('/');
                }
                Some(CharClass::Digit) => all.extend('0'..='9'),
                Some(CharClass::Any) | None => {}
            }
        }
    }
}

/// Number of colons that separate the fields of an ARN.
const COLONS: usize = 5;

/// The sorted set of positions that a pattern can be in.
type Positions = SmallVec<u16, 2>;

fn to_item(step: Step, class: CharClass) -> PatternItem {
    match step {
        Step::Star => many(class),
        Step::Any => one(class),
        Step::Char(c) => one(CharClass::Exact(c)),
    }
}

/// One representative string per cell.
#[derive(Clone, Debug)]
pub(crate) struct Cells {
    /// The representatives, starting with those taken from the seeds.
    pub(crate) texts: Vec<String>,
    /// False if the search hit a limit and may have missed cells.
    pub(crate) complete: bool,
    /// The pattern steps that the search took.
    pub(crate) steps: usize,
}

/// Maximum pattern steps per search.
const STEPS_MAX: usize = 3_000_000;
/// Maximum states per search. A single pattern such as `*a????????????????????` has millions.
const STATES_MAX: usize = 200_000;
/// Pattern steps between two calls of `should_continue`.
const POLL_STEPS: usize = 1_024;
/// Candidates to represent the characters that no pattern expects.
const FILLER_CHARS: &str = "xyzwqkjvXYZWQKJV0123456789_-.,;+=@~!#%&";

/// Returns a permitted character that is not in `expected`, if there is one. A filter must permit
/// either only ASCII characters or all others too.
fn filler(expected: &BTreeSet<char>, allows_char: fn(char) -> bool) -> Option<char> {
    let others = ('\u{a1}'..=char::MAX).take(expected.len() + 1);
    let mut all = FILLER_CHARS.chars().chain(' '..='~').chain(others);
    all.find(|c| !expected.contains(c) && allows_char(*c))
}

/// Returns `true` for the characters of a lowercase action.
pub(crate) fn is_action_char(c: char) -> bool {
    c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_' | '.' | ':')
}

/// Returns `true` for the characters that a policy can contain.
pub(crate) fn is_policy_char(c: char) -> bool {
    (' '..='\u{ff}').contains(&c)
}

/// Constraints on representatives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CellFilter<'a> {
    /// A pattern that every representative must match.
    pub(crate) must_match: Option<&'a Matcher>,
    /// The permitted characters.
    pub(crate) allows_char: fn(char) -> bool,
}

/// Indexes of the patterns that match a string.
pub(crate) type Signature = Vec<usize>;

/// Returns the indexes of the patterns that match `text`.
pub(crate) fn signature(patterns: &[Matcher], text: &str) -> Signature {
    let matching = patterns.iter().enumerate().filter(|(_, pattern)| pattern.matches(text));
    matching.map(|(index, _)| index).collect()
}

/// Returns one representative per cell: the first matching seed, or else the shortest string. The
/// result is incomplete if `should_continue` returns `false`.
pub(crate) fn cells(
    patterns: &[Matcher],
    seeds: impl IntoIterator<Item = String>,
    filter: CellFilter<'_>,
    should_continue: &dyn Fn() -> bool,
) -> Cells {
    let patterns: Vec<Matcher> =
        patterns.iter().collect::<BTreeSet<_>>().into_iter().cloned().collect();
    let mut seen: BTreeSet<Signature> = BTreeSet::new();
    let mut texts: Vec<String> = Vec::new();
    let mut unpolled = 0;
    let mut must_stop = |steps: usize| {
        unpolled += steps;
        let is_due = unpolled >= POLL_STEPS;
        unpolled %= POLL_STEPS;
        is_due && !should_continue()
    };

    for text in seeds {
        if must_stop(patterns.len() * text.len()) {
            return Cells { texts, complete: false, steps: 0 };
        }
        let is_valid = text.chars().all(filter.allows_char)
            && filter.must_match.is_none_or(|must_match| must_match.matches(&text));
        if is_valid && seen.insert(signature(&patterns, &text)) {
            texts.push(text);
        }
    }

    let match_all = Matcher::glob(&Glob::new("*"));
    let must_match = filter.must_match.unwrap_or(&match_all);
    let start = ProductState {
        must_match: must_match.start_state(),
        live: patterns.iter().map(Matcher::start_state).enumerate().collect(),
    };
    let mut steps = 0;
    let mut visited: BTreeSet<ProductState> = BTreeSet::from([start.clone()]);
    let mut queue = VecDeque::from([(start, String::new())]);
    while let Some((current, text)) = queue.pop_front() {
        if steps > STEPS_MAX || visited.len() > STATES_MAX {
            return Cells { texts, complete: false, steps };
        }
        if must_match.accepts(&current.must_match) && seen.insert(current.accepted(&patterns)) {
            texts.push(text.clone());
        }

        let mut next_chars = BTreeSet::new();
        must_match.next_chars(&current.must_match, &mut next_chars);
        for (pattern, state) in current.patterns(&patterns) {
            pattern.next_chars(state, &mut next_chars);
        }
        let other = filler(&next_chars, filter.allows_char);
        for c in other.into_iter().chain(next_chars).filter(|c| (filter.allows_char)(*c)) {
            steps += current.live.len() + 1;
            if must_stop(current.live.len() + 1) {
                return Cells { texts, complete: false, steps };
            }
            let next = current.step(must_match, &patterns, c);
            // Prune strings that can no longer satisfy the filter.
            if !next.must_match.is_empty() && !visited.contains(&next) {
                visited.insert(next.clone());
                queue.push_back((next, format!("{text}{c}")));
            }
        }
    }
    Cells { texts, complete: true, steps }
}

/// A state of the product automaton.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ProductState {
    /// The state of the filter's pattern.
    must_match: Positions,
    /// The patterns that can still match, with their indexes.
    live: Vec<(usize, Positions)>,
}

impl ProductState {
    fn patterns<'a>(
        &'a self,
        patterns: &'a [Matcher],
    ) -> impl Iterator<Item = (&'a Matcher, &'a Positions)> {
        self.live.iter().filter_map(|(index, state)| Some((patterns.get(*index)?, state)))
    }

    fn accepted(&self, patterns: &[Matcher]) -> Signature {
        let accepts = |(index, state): &&(usize, Positions)| {
            patterns.get(*index).is_some_and(|p| p.accepts(state))
        };
        self.live.iter().filter(accepts).map(|(index, _)| *index).collect()
    }

    fn step(&self, must_match: &Matcher, patterns: &[Matcher], c: char) -> Self {
        let live = self.live.iter().filter_map(|(item, state)| {
            let next = patterns.get(*item)?.step(state, c);
            (!next.is_empty()).then_some((*item, next))
        });
        Self { must_match: must_match.step(&self.must_match, c), live: live.collect() }
    }
}

#[cfg(test)]
mod tests;
