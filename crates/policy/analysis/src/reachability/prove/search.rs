//! A backtracking search for the assignments that satisfy a circuit.

use std::collections::BTreeMap;

use super::{
    Budget, CallerClass, Exhausted, Proof, Query,
    circuit::{Circuit, Node, Signal},
    concretize::concretize,
    keys::{Constraint, Domain, is_possible},
    patterns::{Pattern, Requirements, Subject},
};
use crate::reachability::compare::SearchLimit;

/// Maximum number of nested decisions, which bounds the stack.
const DEPTH_MAX: usize = 1_000;
/// Maximum number of candidates without a request, after which the result is unknown.
const UNCONFIRMED_MAX: usize = 16;

/// The value of each node, if it is assigned.
type State = Vec<Option<bool>>;

/// The constraints that an assignment places on a request.
#[derive(Debug, Default)]
pub(super) struct Candidate<'a> {
    pub(super) patterns: BTreeMap<Subject, Requirements<'a>>,
    pub(super) keys: BTreeMap<&'a str, Vec<Constraint<'a>>>,
}

/// The next step of the search after constraint propagation.
enum Next {
    Conflict,
    /// Try both values of this signal.
    Decide(Signal),
    /// The goal is true whatever the unassigned nodes are.
    Satisfied,
}

/// A signal to branch on. The least of several is the best one to try first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Branch {
    /// True if the signal only makes a conjunction false, instead of choosing from a disjunction.
    is_exclusion: bool,
    alternatives: usize,
    signal: Signal,
}

/// Searches for a request by a member of `class` that satisfies `circuit`.
pub(super) fn run(
    query: &Query<'_>,
    class: &CallerClass,
    circuit: &Circuit<'_>,
    budget: &Budget<'_>,
) -> Result<Proof, Exhausted> {
    let mut search =
        Search { query, class, circuit, budget, checked: BTreeMap::new(), unconfirmed: 0 };
    let mut state = vec![None; circuit.nodes.len()];
    if !search.assign(&mut state, circuit.goal)? {
        return Ok(Proof::Proved);
    }
    Ok(match search.explore(state, 0)? {
        Some(proof) => proof,
        None if search.unconfirmed > 0 => Proof::Unknown(SearchLimit::Unconfirmed),
        None => Proof::Proved,
    })
}

struct Search<'a> {
    query: &'a Query<'a>,
    class: &'a CallerClass,
    circuit: &'a Circuit<'a>,
    budget: &'a Budget<'a>,
    /// Whether each list of signals on one subject or key can be true together.
    checked: BTreeMap<Vec<Signal>, bool>,
    unconfirmed: usize,
}

fn value(state: &State, signal: Signal) -> Option<bool> {
    state.get(signal.node).copied().flatten().map(|value| value == signal.is_positive)
}

impl<'a> Search<'a> {
    /// Explores all extensions of `state`. Returns a result if the search should stop.
    fn explore(&mut self, mut state: State, depth: usize) -> Result<Option<Proof>, Exhausted> {
        if depth > DEPTH_MAX {
            return Err(Exhausted);
        }
        loop {
            let decision = match self.propagate(&mut state)? {
                Next::Conflict => return Ok(None),
                Next::Decide(signal) => Some(signal),
                Next::Satisfied => None,
            };
            if !self.is_possible(&state)? {
                return Ok(None);
            }
            let Some(signal) = decision else { return self.confirm(&state) };

            let mut branch = state.clone();
            if self.assign(&mut branch, signal)?
                && let Some(proof) = self.explore(branch, depth + 1)?
            {
                return Ok(Some(proof));
            }
            if !self.assign(&mut state, !signal)? {
                return Ok(None);
            }
        }
    }

    /// Tries to build a request for a satisfying `state`.
    /// Returns a result if the search should stop.
    fn confirm(&mut self, state: &State) -> Result<Option<Proof>, Exhausted> {
        let candidate = self.candidate(&self.assigned(state).concat());
        let witness = concretize(self.query, self.class, self.circuit, &candidate, self.budget)?;
        if let Some(witness) = witness {
            return Ok(Some(Proof::Refuted(Box::new(witness))));
        }
        self.unconfirmed += 1;
        if self.unconfirmed > UNCONFIRMED_MAX {
            return Ok(Some(Proof::Unknown(SearchLimit::Unconfirmed)));
        }
        Ok(None)
    }

    /// Makes `signal` true, with its direct consequences. Returns `false` on a conflict.
    fn assign(&self, state: &mut State, signal: Signal) -> Result<bool, Exhausted> {
        let mut pending = vec![signal];
        while let Some(signal) = pending.pop() {
            let slot = state.get_mut(signal.node).ok_or(Exhausted)?;
            match slot.replace(signal.is_positive) {
                Some(previous) if previous != signal.is_positive => return Ok(false),
                None if signal.is_positive => {}
                _ => continue,
            }
            match self.circuit.nodes.get(signal.node) {
                Some(Node::All { inputs, .. }) => pending.extend(inputs),
                Some(Node::Matches(subject, pattern)) => {
                    pending.extend(self.implied(*subject, pattern)?);
                }
                _ => {}
            }
        }
        Ok(true)
    }

    /// Returns what follows for the other patterns if `subject` matches `pattern`.
    fn implied(&self, subject: Subject, pattern: &Pattern) -> Result<Vec<Signal>, Exhausted> {
        self.budget.spend(self.circuit.nodes.len())?;
        let mut implied = Vec::new();
        for (node, other) in self.circuit.nodes.iter().enumerate() {
            let Node::Matches(other_subject, other) = other else { continue };
            if *other_subject != subject {
                continue;
            }
            if other.is_disjoint(pattern) {
                implied.push(Signal { node, is_positive: false });
            } else if other.covers(pattern, self.budget)? {
                implied.push(Signal { node, is_positive: true });
            }
        }
        Ok(implied)
    }

    /// Assigns every node whose value is forced. Picks the next decision from the narrowest
    /// disjunction, because a request that must match a pattern has few possibilities left.
    fn propagate(&self, state: &mut State) -> Result<Next, Exhausted> {
        loop {
            let mut is_changed = false;
            let mut best: Option<Branch> = None;
            for (node, gate) in self.circuit.nodes.iter().enumerate() {
                let Node::All { inputs, is_choice } = gate else { continue };
                self.budget.spend(inputs.len() + 1)?;
                let own = Signal { node, is_positive: true };
                let open = || inputs.iter().copied().filter(|input| value(state, *input).is_none());
                let forced = if inputs.iter().any(|input| value(state, *input) == Some(false)) {
                    !own
                } else {
                    match (open().next(), open().count(), value(state, own)) {
                        // All inputs are true.
                        (None, ..) => own,
                        // The conjunction is false, so one of its open inputs must be.
                        (Some(input), 1, Some(false)) => !input,
                        (Some(input), count, Some(false)) => {
                            let branch = Branch {
                                is_exclusion: !is_choice,
                                alternatives: count,
                                signal: !input,
                            };
                            best = Some(best.map_or(branch, |best| branch.min(best)));
                            continue;
                        }
                        _ => continue,
                    }
                };
                is_changed |= value(state, forced).is_none();
                if !self.assign(state, forced)? {
                    return Ok(Next::Conflict);
                }
            }
            if !is_changed {
                return Ok(best.map_or(Next::Satisfied, |branch| Next::Decide(branch.signal)));
            }
        }
    }

    /// Returns the assigned patterns and tests, grouped by subject and by key.
    fn assigned(&self, state: &State) -> Vec<Vec<Signal>> {
        let mut groups: BTreeMap<(Option<Subject>, &str), Vec<Signal>> = BTreeMap::new();
        for (node, (leaf, value)) in self.circuit.nodes.iter().zip(state).enumerate() {
            let (group, is_positive) = match (leaf, value) {
                (Node::Matches(subject, _), Some(value)) => ((Some(*subject), ""), *value),
                (Node::Key(name, _), Some(value)) => ((None, name.as_str()), *value),
                _ => continue,
            };
            groups.entry(group).or_default().push(Signal { node, is_positive });
        }
        groups.into_values().collect()
    }

    fn candidate(&self, signals: &[Signal]) -> Candidate<'a> {
        let mut candidate = Candidate::default();
        for signal in signals {
            match self.circuit.nodes.get(signal.node) {
                Some(Node::Matches(subject, pattern)) => {
                    let all = candidate.patterns.entry(*subject).or_default();
                    if signal.is_positive {
                        all.matches.push(pattern);
                    } else {
                        all.avoids.push(pattern);
                    }
                }
                Some(Node::Key(name, test)) => {
                    let constraint = Constraint { test, holds: signal.is_positive };
                    candidate.keys.entry(name).or_default().push(constraint);
                }
                _ => {}
            }
        }
        candidate
    }

    /// Returns `false` only if no request agrees with `state`.
    fn is_possible(&mut self, state: &State) -> Result<bool, Exhausted> {
        self.budget.spend(2 * state.len())?;
        for signals in self.assigned(state) {
            let is_possible = match self.checked.get(&signals) {
                Some(is_possible) => *is_possible,
                None => self.check(&self.candidate(&signals))?,
            };
            self.checked.insert(signals, is_possible);
            if !is_possible {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn check(&self, candidate: &Candidate<'_>) -> Result<bool, Exhausted> {
        for (subject, requirements) in &candidate.patterns {
            if requirements.solve(*subject, false, self.budget)?.is_none() {
                return Ok(false);
            }
        }
        let Circuit { known, set_keys, .. } = self.circuit;
        for (name, constraints) in &candidate.keys {
            let domain = Domain::new(name, self.class, known, set_keys);
            if !is_possible(constraints, &domain, known, self.budget)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
