//! Index construction.

use std::collections::BTreeMap;

use super::{
    ActionPattern, EntryGroup, IndexEntry, IndexedStatement, LINEAR_SCAN_MAX, NOT_ACTION,
    PackedTail, StatementIndex,
};
use crate::{
    action_matcher::{ActionMatcher, Initials},
    gram_map::{self, Gram, GramMap},
    injected_bugs::{Bug, bug},
    prefix_map::PrefixMap,
    statement::CompiledStatement,
    template::Template,
    wildcard::{TailMatcher, literal_head},
};

/// A statement with more action and resource pairs than this has its resources left unindexed,
/// which bounds the index size.
const MAX_PAIRS: usize = 256;

/// Heads shared by more entries than this are indexed by gram where possible. A gram lookup costs
/// about five pattern matches, and the action filters out some entries first.
const GRAM_THRESHOLD: usize = 16;

impl StatementIndex {
    /// Indexes the statements of several policies, which are identified by position.
    pub(crate) fn new<'a>(policies: impl Iterator<Item = &'a [CompiledStatement]>) -> Self {
        let mut builder = IndexBuilder::default();
        for (policy, statements) in (0u32..).zip(policies) {
            for (number, statement) in (0u32..).zip(statements) {
                builder.insert((policy, number), statement);
            }
        }
        builder.build()
    }
}

#[derive(Default)]
struct IndexBuilder<'a> {
    /// IDs of the distinct action patterns.
    action_ids: BTreeMap<&'a str, u32>,
    by_resource: BTreeMap<&'a str, Vec<Row<'a>>>,
    statements: Vec<IndexedStatement>,
    tails: TailInterner<'a>,
}

/// An entry and its resource pattern, if any.
#[derive(Clone, Copy)]
struct Row<'a> {
    entry: IndexEntry,
    pattern: Option<(u32, &'a Template)>,
}

/// Interns pattern tails.
#[derive(Default)]
struct TailInterner<'a>(BTreeMap<&'a str, u32>);

impl<'a> TailInterner<'a> {
    /// Returns the packed form of a tail without variables.
    fn intern(&mut self, tail: &'a str) -> PackedTail {
        match tail {
            "" => PackedTail::END,
            "*" => PackedTail::STAR,
            tail if bug(Bug::IndexIgnoresTextAfterWildcard) && tail.starts_with('*') => {
                PackedTail::STAR
            }
            tail => {
                let next = to_u32(self.0.len());
                PackedTail::tail(*self.0.entry(tail).or_insert(next))
            }
        }
    }

    /// Compiles the tails in ID order.
    fn finish(self) -> Box<[TailMatcher]> {
        let mut in_order: Vec<(u32, &str)> = self.0.into_iter().map(|(t, n)| (n, t)).collect();
        in_order.sort_unstable();
        in_order.into_iter().map(|(_, text)| TailMatcher::new(text)).collect()
    }
}

/// Converts an index to `u32`. Policy size limits keep it in range.
fn to_u32(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}

impl<'a> IndexBuilder<'a> {
    fn insert(&mut self, position: (u32, u32), statement: &'a CompiledStatement) {
        let statement_id = to_u32(self.statements.len());
        self.statements.push(IndexedStatement::new(position, statement));
        let actions = self.intern_actions(statement);
        let resources = match &statement.resources {
            Some(list) if !list.negated && list.patterns.len() * actions.len() <= MAX_PAIRS => {
                &*list.patterns
            }
            _ => {
                self.push("", statement_id, &actions, None, false);
                return;
            }
        };
        for (number, pattern) in (0u32..).zip(resources) {
            // A pattern with two interpretations has the same head in both, but its tail may
            // differ.
            let has_grams = statement.strict_resources.is_none();
            let row = (number, pattern);
            self.push(pattern.head(), statement_id, &actions, Some(row), has_grams);
        }
    }

    /// Returns the ID and initials of each of the statement's action patterns.
    fn intern_actions(&mut self, statement: &'a CompiledStatement) -> Vec<(u32, Initials)> {
        if statement.actions.negated || statement.exempt_action.is_some() {
            return vec![(NOT_ACTION, Initials::ALL)];
        }
        let mut number = |pattern: &'a str| {
            let next = to_u32(self.action_ids.len() + 1);
            let number = *self.action_ids.entry(pattern).or_insert(next);
            (number, Initials::from_pattern(pattern))
        };
        statement.actions.patterns.iter().map(|pattern| number(pattern)).collect()
    }

    fn push(
        &mut self,
        head: &'a str,
        statement_id: u32,
        actions: &[(u32, Initials)],
        pattern: Option<(u32, &'a Template)>,
        has_grams: bool,
    ) {
        let resource = pattern.map_or(PackedTail::UNINDEXED, |(number, pattern)| {
            let tail = pattern.as_plain().and_then(|text| text.get(head.len()..));
            // Leave `?` to the statement, because its meaning depends on the matching rules.
            let tail = tail.filter(|tail| !tail.contains('?'));
            tail.map_or(PackedTail::pattern(number), |tail| self.tails.intern(tail))
        });
        let rows = self.by_resource.entry(head).or_default();
        rows.extend(actions.iter().map(|&(action, initials)| Row {
            entry: IndexEntry { action, initials, statement_id, resource },
            pattern: pattern.filter(|_| has_grams),
        }));
    }

    fn build(mut self) -> StatementIndex {
        let mut entries = EntriesBuilder::default();
        let by_gram = self.by_gram(&mut entries);
        let by_resource = core::mem::take(&mut self.by_resource).into_iter().map(|(head, rows)| {
            let rows = rows.into_iter().map(|row| row.entry);
            (head, entries.group(rows))
        });
        let by_resource = PrefixMap::new(by_resource.collect());
        let by_action =
            if entries.largest > LINEAR_SCAN_MAX { self.by_action() } else { BTreeMap::new() };
        let mut actions: Vec<(u32, &str)> =
            self.action_ids.into_iter().map(|(p, n)| (n, p)).collect();
        // Matches any action, deferring the check to the statement.
        actions.push((NOT_ACTION, "*"));
        actions.sort_unstable();
        StatementIndex {
            actions: actions.into_iter().map(|(_, pattern)| ActionMatcher::new(pattern)).collect(),
            by_action: PrefixMap::new(by_action),
            by_resource,
            by_gram,
            entries: entries.rows.into(),
            statements: self.statements.into(),
            tails: self.tails.finish(),
        }
    }

    fn by_action(&mut self) -> BTreeMap<&'a str, Box<[ActionPattern]>> {
        let mut by_head = BTreeMap::from([("", vec![ActionPattern::NOT_ACTION])]);
        for (pattern, number) in &self.action_ids {
            let (head, tail) = pattern.split_at(literal_head(pattern).len());
            let pattern = ActionPattern { number: *number, tail: self.tails.intern(tail) };
            by_head.entry(head).or_default().push(pattern);
        }
        by_head.into_iter().map(|(head, patterns)| (head, patterns.into())).collect()
    }

    /// Moves entries from oversized groups into a gram map where possible.
    fn by_gram(&mut self, entries: &mut EntriesBuilder) -> Option<GramMap<EntryGroup>> {
        let mut moved: Vec<(IndexEntry, &'a Template)> = Vec::new();
        let mut from = usize::MAX;
        for (head, rows) in
            self.by_resource.iter_mut().filter(|(_, rows)| rows.len() > GRAM_THRESHOLD)
        {
            let known = moved.len();
            rows.retain(|row| {
                let pattern = row
                    .pattern
                    .filter(|(_, pattern)| gram_map::grams(pattern.pieces()).next().is_some());
                let entry = |(number, pattern)| {
                    (IndexEntry { resource: PackedTail::pattern(number), ..row.entry }, pattern)
                };
                moved.extend(pattern.map(entry));
                pattern.is_none()
            });
            if moved.len() > known {
                from = from.min(head.len());
            }
        }
        let mut counts: BTreeMap<Gram, usize> = BTreeMap::new();
        for gram in moved.iter().flat_map(|(_, pattern)| gram_map::grams(pattern.pieces())) {
            *counts.entry(gram).or_default() += 1;
        }
        let mut groups: BTreeMap<Gram, Vec<IndexEntry>> = BTreeMap::new();
        for (entry, pattern) in moved {
            let count = |gram: &Gram| counts.get(gram).copied().unwrap_or_default();
            if let Some(gram) = gram_map::grams(pattern.pieces()).min_by_key(count) {
                groups.entry(gram).or_default().push(entry);
            }
        }
        let groups = groups.into_iter().map(|(gram, rows)| (gram, entries.group(rows)));
        (from < usize::MAX).then(|| GramMap::new(from, groups.collect()))
    }
}

/// Accumulates the index's entries.
#[derive(Default)]
struct EntriesBuilder {
    rows: Vec<IndexEntry>,
    /// Size of the largest group.
    largest: usize,
}

impl EntriesBuilder {
    /// Appends `rows` as a new group.
    fn group(&mut self, rows: impl IntoIterator<Item = IndexEntry>) -> EntryGroup {
        let start = self.rows.len();
        self.rows.extend(rows);
        let group = self.rows.get_mut(start..).unwrap_or_default();
        group.sort_by_key(|entry| entry.action);
        self.largest = self.largest.max(group.len());
        let none = Initials::default();
        let initials = group.iter().fold(none, |initials, entry| initials.union(entry.initials));
        EntryGroup { start: to_u32(start), end: to_u32(self.rows.len()), initials }
    }
}
