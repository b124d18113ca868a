//! Searches for a request context that satisfies a formula.
//!
//! The values in a pool represent all possible values, so only those need to be tried. The search
//! assigns one key at a time, always picking a key that the formula still depends on, and stops
//! descending once the formula's value is determined.

use tidegate_policy::internals::Rules;

use super::{
    dimension::{self, CandidatePool, Dimension, DimensionValue},
    formula::{Formula, Literal, Predicate},
    known::Unknowns,
    witness::{Assignment, BaseRequest, Witness},
};

/// Error returned when the search reaches its limit without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SearchAborted;

/// The search space and its limit.
#[derive(Clone, Copy)]
pub(crate) struct Search<'a> {
    pub(crate) base: &'a BaseRequest,
    pub(crate) open: Unknowns,
    pub(crate) pool: &'a CandidatePool,
    /// Returns `true` if the value may be assigned to the dimension.
    pub(crate) filter: &'a dyn Fn(&Dimension, &DimensionValue) -> bool,
    /// Maximum number of assignments to try.
    pub(crate) max_steps: usize,
}

/// Default limit on the assignments tried for one formula.
pub(crate) const MAX_STEPS: usize = 20_000;

/// Number of aborted searches after which the limit drops to 1% of `MAX_STEPS`.
pub(crate) const MAX_ABORTED_SEARCHES: usize = 20;

/// Returns the step limit for the next search.
pub(crate) fn step_limit(aborted_searches: usize) -> usize {
    if aborted_searches < MAX_ABORTED_SEARCHES { MAX_STEPS } else { MAX_STEPS / 100 }
}

/// A formula whose literals are replaced by indexes.
enum IndexedFormula {
    Constant(bool),
    Literal { literal: usize, negated: bool },
    Junction { is_conjunction: bool, parts: Vec<IndexedFormula> },
}

impl IndexedFormula {
    fn new(formula: &Formula, literals: &[&Literal]) -> Self {
        let index_of = |literal: &Literal| literals.iter().position(|known| *known == literal);
        let leaf = |literal: &Literal, negated| {
            index_of(literal)
                .map_or(Self::Constant(false), |literal| Self::Literal { literal, negated })
        };
        match formula {
            Formula::True => Self::Constant(true),
            Formula::False => Self::Constant(false),
            Formula::Is(literal) => leaf(literal, false),
            Formula::Not(literal) => leaf(literal, true),
            Formula::All(parts) | Formula::Any(parts) => Self::Junction {
                is_conjunction: matches!(formula, Formula::All(_)),
                parts: parts.iter().map(|part| Self::new(part, literals)).collect(),
            },
        }
    }

    /// Evaluates the formula. Returns `None` if the result depends on an unassigned literal.
    fn evaluate(&self, known: &[Option<bool>]) -> Option<bool> {
        match self {
            Self::Constant(value) => Some(*value),
            Self::Literal { literal, negated } => {
                known.get(*literal).copied().flatten().map(|value| value != *negated)
            }
            Self::Junction { is_conjunction, parts } => {
                let mut result = Some(*is_conjunction);
                for part in parts {
                    match part.evaluate(known) {
                        Some(value) if value != *is_conjunction => return Some(value),
                        Some(_) => {}
                        None => result = None,
                    }
                }
                result
            }
        }
    }

    /// Returns an unassigned literal that the result depends on.
    fn unassigned_literal(&self, known: &[Option<bool>]) -> Option<usize> {
        match self {
            Self::Constant(_) => None,
            Self::Literal { literal, .. } => {
                known.get(*literal).copied().flatten().is_none().then_some(*literal)
            }
            Self::Junction { parts, .. } => parts
                .iter()
                .filter(|p| p.evaluate(known).is_none())
                .find_map(|p| p.unassigned_literal(known)),
        }
    }
}

/// State of a search in progress.
struct Solver<'a> {
    search: Search<'a>,
    tree: IndexedFormula,
    literals: Vec<&'a Literal>,
    /// The dimensions that each literal depends on.
    dependencies: Vec<Vec<Dimension>>,
    steps: usize,
}

/// Finds a request with the search's caller, action and resource that satisfies `formula`.
pub(crate) fn satisfy(
    formula: &Formula,
    search: Search<'_>,
) -> Result<Option<Witness>, SearchAborted> {
    let mut literals: Vec<&Literal> = Vec::new();
    for literal in formula.literals() {
        if !literals.contains(&literal) {
            literals.push(literal);
        }
    }
    let dependencies = literals.iter().map(|literal| dimensions(literal, search)).collect();
    let tree = IndexedFormula::new(formula, &literals);
    let mut solver = Solver { search, tree, literals, dependencies, steps: 0 };
    let known = vec![None; solver.literals.len()];
    solver.solve(&Assignment::new(), known)
}

fn dimensions(literal: &Literal, search: Search<'_>) -> Vec<Dimension> {
    let Search { base, open, .. } = search;
    let statement = literal.statement.policy.statements().get(literal.statement.index);
    let Some(statement) = statement else { return Vec::new() };
    let in_pattern = |rules| {
        let pattern = statement.patterns(rules).get(literal.index);
        pattern.map_or_default(|p| dimension::template_dimensions(p, base, open))
    };
    match &literal.predicate {
        Predicate::Action(_) => Vec::new(),
        Predicate::Resource { rules, .. } => in_pattern(*rules),
        Predicate::Resolves { .. } => in_pattern(Rules::Aws),
        Predicate::Condition { .. } => {
            let Some(condition) = statement.conditions.get(literal.index) else {
                return Vec::new();
            };
            let values = condition.templates().iter();
            let values = values.flat_map(|t| dimension::template_dimensions(t, base, open));
            dimension::key_dimensions(&condition.key, base, open)
                .into_iter()
                .chain(values)
                .collect()
        }
    }
}

impl<'a> Solver<'a> {
    /// Returns an unassigned dimension that the result depends on, and its candidates.
    fn next_dimension(
        &self,
        assignment: &Assignment<'_>,
        known: &[Option<bool>],
    ) -> Option<(&'a Dimension, &'a Vec<DimensionValue>)> {
        let dependencies = self.dependencies.get(self.tree.unassigned_literal(known)?)?;
        let dimension =
            dependencies.iter().find(|dimension| !assignment.contains_key(dimension))?;
        self.search.pool.candidates.get_key_value(dimension)
    }

    /// Searches the extensions of `assignment`. `known` has the literals that it already decides.
    fn solve(
        &mut self,
        assignment: &Assignment<'_>,
        mut known: Vec<Option<bool>>,
    ) -> Result<Option<Witness>, SearchAborted> {
        self.steps += 1;
        if self.steps > self.search.max_steps {
            return Err(SearchAborted);
        }

        let witness = self.search.base.with_assignment(assignment);
        let request = witness.request();
        for ((literal, dependencies), known) in
            self.literals.iter().zip(&self.dependencies).zip(&mut known)
        {
            if known.is_none()
                && dependencies.iter().all(|dimension| assignment.contains_key(dimension))
            {
                *known = Some(literal.evaluate(&request));
            }
        }
        match self.tree.evaluate(&known) {
            Some(true) => return Ok(Some(witness)),
            Some(false) => return Ok(None),
            None => {}
        }

        let (dimension, settings) = self.next_dimension(assignment, &known).ok_or(SearchAborted)?;
        let mut outcome = Ok(None);
        for setting in settings.iter().filter(|setting| (self.search.filter)(dimension, setting)) {
            let mut extended = assignment.clone();
            extended.insert(dimension, setting);
            match self.solve(&extended, known.clone()) {
                Ok(Some(witness)) => return Ok(Some(witness)),
                Ok(None) => {}
                Err(SearchAborted) => outcome = Err(SearchAborted),
            }
        }
        outcome
    }
}
