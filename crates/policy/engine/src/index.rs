//! An index that finds the statements matching an action and resource without scanning the rest.
//!
//! A pattern's *head* is the text before its first wildcard or variable, and its *tail* is the
//! remainder. A lookup finds the patterns that match the action and the heads that are prefixes of
//! the resource, then intersects the two. If many resource patterns share a head, such as those
//! starting with a wildcard, they are indexed by a 4-byte gram from the tail instead.

use core::ops::ControlFlow;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::{
    Action, Budget, CompiledPolicy, Request,
    action_matcher::{ActionMatcher, Initials},
    document::StatementEffect,
    gram_map::GramMap,
    prefix_map::PrefixMap,
    statement::CompiledStatement,
    wildcard::TailMatcher,
};

mod build;

/// An index over the statements of one or more policies, by resource and action.
#[derive(Clone, Debug)]
pub(crate) struct StatementIndex {
    /// The distinct action patterns, by ID.
    actions: Box<[ActionMatcher]>,
    /// Action patterns by head (`s3:get` for `s3:Get*`). Empty unless some group is large.
    by_action: PrefixMap<Box<[ActionPattern]>>,
    /// Entries by resource head (`arn:aws:s3:::photos/` for `arn:aws:s3:::photos/*`).
    by_resource: PrefixMap<EntryGroup>,
    /// Entries whose head is too common, keyed by a gram from the tail.
    by_gram: Option<GramMap<EntryGroup>>,
    /// All entries. Each group is contiguous and sorted by action ID.
    entries: Box<[IndexEntry]>,
    /// The indexed statements, by ID.
    statements: Box<[IndexedStatement]>,
    /// The distinct pattern tails.
    tails: Box<[TailMatcher]>,
}

/// A distinct action pattern.
#[derive(Clone, Debug)]
struct ActionPattern {
    number: u32,
    tail: PackedTail,
}

impl ActionPattern {
    const NOT_ACTION: Self = Self { number: NOT_ACTION, tail: PackedTail::UNINDEXED };
}

/// A contiguous range of entries.
#[derive(Clone, Copy, Debug)]
struct EntryGroup {
    start: u32,
    end: u32,
    /// The union of the entries' action initials.
    initials: Initials,
}

/// One pair of action and resource pattern from a statement. Takes 16 bytes.
#[derive(Clone, Copy, Debug)]
struct IndexEntry {
    /// The action pattern's ID.
    action: u32,
    initials: Initials,
    /// An index into `StatementIndex::statements`.
    statement_id: u32,
    resource: PackedTail,
}

/// A statement's position, with the flags that evaluation checks first.
#[derive(Clone, Copy, Debug)]
struct IndexedStatement {
    policy: u32,
    statement: u32,
    is_deny: bool,
    has_principals: bool,
}

/// A `TailKind` packed into a `u32`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PackedTail(u32);

/// How to match the part of a pattern after its head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TailKind {
    /// The tail is empty.
    End,
    /// The tail is `*`, which matches anything.
    Star,
    /// The element is not indexed, because it is negated, absent or too large.
    Unindexed,
    /// An index into `StatementIndex::tails`.
    Tail(u32),
    /// Match the statement's resource pattern at this index in full. Used for patterns with
    /// variables and those found by gram.
    Pattern(u32),
}

impl PackedTail {
    const END: Self = Self(0);
    const STAR: Self = Self(1);
    const UNINDEXED: Self = Self(2);

    /// Policy size limits keep this from overflowing.
    const fn tail(number: u32) -> Self {
        Self(3 + 2 * number)
    }

    const fn pattern(number: u32) -> Self {
        Self(4 + 2 * number)
    }

    #[inline]
    const fn unpack(self) -> TailKind {
        match self.0 {
            0 => TailKind::End,
            1 => TailKind::Star,
            2 => TailKind::Unindexed,
            tail if tail % 2 == 1 => TailKind::Tail((tail - 3) / 2),
            pattern => TailKind::Pattern((pattern - 4) / 2),
        }
    }
}

/// A statement that matches the request's action and resource.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate<'a> {
    pub(crate) policy: &'a Arc<CompiledPolicy>,
    /// The policy's position in the indexed list.
    pub(crate) policy_index: usize,
    pub(crate) statement_index: usize,
    pub(crate) is_deny: bool,
    pub(crate) has_principals: bool,
}

impl<'a> Candidate<'a> {
    pub(crate) fn statement(&self) -> Option<&'a CompiledStatement> {
        self.policy.statements().get(self.statement_index)
    }
}

/// IDs of the patterns that match an action, such as `*`, `s3:*` and `s3:Get*`. Rarely more than
/// 16.
type ActionIds = SmallVec<u32, 16>;

/// Largest group that is scanned linearly. Larger groups are binary searched for each matching
/// action pattern. Finding those patterns costs about a dozen comparisons and happens once.
const LINEAR_SCAN_MAX: usize = 16;

/// The cost of visiting a group or an entry, in steps.
const ENTRY_STEPS: usize = 32;

impl StatementIndex {
    /// Calls `visit` for each statement that matches the request's action and resource, until it
    /// breaks. A statement may be visited more than once. `policies` must be the indexed policies,
    /// in the same order.
    pub(crate) fn for_each_candidate<'a>(
        &'a self,
        policies: &'a [Arc<CompiledPolicy>],
        request: &'a Request<'a>,
        mut visit: impl FnMut(Candidate<'a>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        if request.unknown_resource().is_some() {
            return self.scan(policies, request, &mut visit);
        }
        let mut matching = None;
        let budget = request.budget;
        // An exhausted budget ends the search like a deny.
        let spend = |steps| {
            if budget.spend(steps) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        };
        let mut visit_group = |group: &EntryGroup, rest| {
            spend(ENTRY_STEPS)?;
            self.for_each_action_match(*group, request, &mut matching, |entry| {
                spend(ENTRY_STEPS)?;
                let indexed = self.statements.get(entry.statement_id as usize);
                let Some(indexed) =
                    indexed.filter(|_| self.matches_tail(entry.resource, rest, budget))
                else {
                    return ControlFlow::Continue(());
                };
                let (policy_index, number) = (indexed.policy as usize, indexed.statement as usize);
                let Some(policy) = policies.get(policy_index) else {
                    return ControlFlow::Continue(());
                };
                let &IndexedStatement { is_deny, has_principals, .. } = indexed;
                let candidate = Candidate {
                    policy,
                    policy_index,
                    statement_index: number,
                    is_deny,
                    has_principals,
                };
                if entry.matches_unindexed(candidate, request) {
                    visit(candidate)
                } else {
                    ControlFlow::Continue(())
                }
            })
        };
        self.by_resource.for_each_prefix(request.resource.as_bytes(), &mut visit_group)?;
        if self.by_gram.is_some() {
            spend(2 * request.resource.len())?;
        }
        for group in self.by_gram.iter().flat_map(|grams| grams.search(request.resource)) {
            visit_group(group, &[])?;
        }
        ControlFlow::Continue(())
    }

    /// Like [`Self::for_each_candidate`], for a resource that is unknown and cannot be looked up.
    #[cold]
    fn scan<'a>(
        &self,
        policies: &'a [Arc<CompiledPolicy>],
        request: &Request<'_>,
        visit: &mut dyn FnMut(Candidate<'a>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        for &IndexedStatement { policy, statement, is_deny, has_principals } in &self.statements {
            if !request.budget.spend(ENTRY_STEPS) {
                return ControlFlow::Break(());
            }
            let (policy_index, statement_index) = (policy as usize, statement as usize);
            let Some(policy) = policies.get(policy_index) else { continue };
            let found =
                Candidate { policy, policy_index, statement_index, is_deny, has_principals };
            let statement = found.statement();
            if statement.is_some_and(|s| s.covers_action(request) && s.covers_resource(request)) {
                visit(found)?;
            }
        }
        ControlFlow::Continue(())
    }

    /// Returns the IDs of the patterns that match `action`.
    fn matching_actions(&self, action: &Action, budget: Budget<'_>) -> ActionIds {
        let mut matching = ActionIds::new();
        // The callback never breaks.
        let _ = self.by_action.for_each_prefix(action.lower().as_bytes(), |patterns, rest| {
            let matches =
                patterns.iter().filter(|pattern| self.matches_tail(pattern.tail, rest, budget));
            matching.extend(matches.map(|pattern| pattern.number));
            ControlFlow::Continue(())
        });
        matching
    }

    /// Calls `visit_entry` for each entry in `group` whose action matches.
    #[inline]
    fn for_each_action_match<'a>(
        &'a self,
        group: EntryGroup,
        request: &Request<'_>,
        matching: &mut Option<ActionIds>,
        mut visit_entry: impl FnMut(&'a IndexEntry) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let (action, budget) = (request.action, request.budget);
        let initial = action.initial();
        if !group.initials.intersects(initial) {
            return ControlFlow::Continue(());
        }
        let entries = self.entries.get(group.start as usize..group.end as usize);
        let entries = entries.unwrap_or_default();
        if entries.len() <= LINEAR_SCAN_MAX {
            for entry in entries.iter().filter(|entry| entry.initials.intersects(initial)) {
                let matcher = self.actions.get(entry.action as usize);
                if matcher.is_some_and(|matcher| matcher.matches(action, budget)) {
                    visit_entry(entry)?;
                }
            }
            return ControlFlow::Continue(());
        }
        for number in &*matching.get_or_insert_with(|| self.matching_actions(action, budget)) {
            budget.spend(ENTRY_STEPS);
            let start = entries.partition_point(|entry| entry.action < *number);
            let remaining = entries.get(start..).unwrap_or_default();
            remaining
                .iter()
                .take_while(|entry| entry.action == *number)
                .try_for_each(&mut visit_entry)?;
        }
        ControlFlow::Continue(())
    }

    /// Matches `rest` against a pattern's tail. Returns `true` if the statement itself must be
    /// checked.
    #[inline]
    fn matches_tail(&self, packed: PackedTail, rest: &[u8], budget: Budget<'_>) -> bool {
        match packed.unpack() {
            TailKind::End => rest.is_empty(),
            TailKind::Star | TailKind::Pattern(_) | TailKind::Unindexed => true,
            TailKind::Tail(number) => {
                self.tails.get(number as usize).is_some_and(|tail| tail.matches(rest, budget))
            }
        }
    }
}

/// Action ID for `NotAction` lists, which are checked on the statement itself.
const NOT_ACTION: u32 = 0;

impl IndexedStatement {
    fn new((policy, number): (u32, u32), statement: &CompiledStatement) -> Self {
        Self {
            policy,
            statement: number,
            is_deny: statement.effect == StatementEffect::Deny,
            has_principals: statement.has_principals(),
        }
    }
}

impl IndexEntry {
    /// Checks the elements that the index does not cover.
    #[inline]
    fn matches_unindexed(&self, candidate: Candidate<'_>, request: &Request<'_>) -> bool {
        let check = |check: fn(&CompiledStatement, &Request<'_>) -> bool| {
            candidate.statement().is_some_and(|statement| check(statement, request))
        };
        let covers_action = self.action != NOT_ACTION || check(CompiledStatement::covers_action);
        covers_action
            && match self.resource.unpack() {
                TailKind::End | TailKind::Star | TailKind::Tail(_) => true,
                TailKind::Unindexed => check(CompiledStatement::covers_resource),
                TailKind::Pattern(number) => candidate
                    .statement()
                    .is_some_and(|statement| statement.covers_by_pattern(number as usize, request)),
            }
    }
}

#[cfg(test)]
mod tests;
