//! Searches the classes of a key's values for one that meets a list of constraints.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use tidegate_policy::{
    TagKeyCase, Value,
    internals::{Comparison, Truth},
};

use super::{
    super::{Budget, Exhausted, patterns::Valuation},
    Arity, ConditionTest, Constraint, Domain, family, lists_tag_keys,
};
use crate::{
    glob::{Glob, Step},
    reachability::{
        cells::{CellFilter, Matcher, cells},
        values,
    },
};

/// The result of searching for a value.
#[derive(Debug)]
pub(in super::super) enum Solution {
    /// A value, and the kind of IAM resource that the request must tag, if any.
    Found(Option<Value>, Option<TagKeyCase>),
    /// One value of every class was tried.
    Impossible,
    /// There are too many classes.
    Undecided,
}

/// Searches `domain` for a value that the closed `constraints` admit.
pub(in super::super) fn solve(
    constraints: &[Constraint<'_>],
    domain: &Domain,
    fixed: &Valuation,
    budget: &Budget<'_>,
) -> Result<Solution, Exhausted> {
    let tests = constraints.iter().filter_map(|constraint| constraint.condition());
    let tests: Vec<&ConditionTest> = tests.filter(|test| test.is_closed(fixed)).collect();
    let mut solver = Solver { constraints, tests, domain, fixed, budget, case: None };
    let mut solution = solver.solve()?;
    for case in [TagKeyCase::Ignored, TagKeyCase::Distinct] {
        if matches!(solution, Solution::Impossible) && lists_tag_keys(&domain.name) {
            solver.case = Some(case);
            solution = solver.solve()?;
        }
    }
    Ok(solution)
}

struct Solver<'a> {
    constraints: &'a [Constraint<'a>],
    tests: Vec<&'a ConditionTest>,
    domain: &'a Domain,
    fixed: &'a Valuation,
    budget: &'a Budget<'a>,
    /// How tag keys are compared, if they are those of an IAM resource.
    case: Option<TagKeyCase>,
}

impl Solver<'_> {
    fn solve(&self) -> Result<Solution, Exhausted> {
        if !self.domain.is_required && self.admits(None)? {
            return Ok(Solution::Found(None, self.case));
        }

        // Readable examples are tried before the classes are enumerated.
        let (mut patterns, mut texts) = self.patterns();
        texts.extend(["x", "!", "arn:aws:x:::x", ""].map(str::to_owned));
        self.budget.spend(texts.len().saturating_mul(self.domain.forbidden.len() + 1))?;
        texts.retain(|text| self.domain.contains(text));
        if let Some(value) = self.find_single(&texts)? {
            return Ok(Solution::Found(Some(value), self.case));
        }

        // Set operators ignore the empty string, so it is in a class of its own.
        patterns.push(Matcher::literal(""));
        patterns.extend(self.domain.shapes.iter().skip(1).chain(&self.domain.forbidden).cloned());
        let allows_char: fn(char) -> bool =
            if self.ignores_case() { |c| !c.is_ascii_uppercase() } else { |_| true };
        let filter = CellFilter { must_match: self.domain.shapes.first(), allows_char };
        let mut found = cells(&patterns, [], filter, &|| self.budget.spend(0).is_ok());
        self.budget.spend(found.steps)?;
        found.texts.retain(|text| self.domain.contains(text));

        let mut value = self.find_single(&found.texts)?;
        texts.extend(found.texts);
        match self.domain.arity {
            Arity::Any if value.is_none() => value = self.find_list(&texts)?,
            Arity::Tags if value.is_none() => value = self.find_tags(&texts)?,
            _ => {}
        }
        Ok(match value {
            Some(value) => Solution::Found(Some(value), self.case),
            None if found.complete => Solution::Impossible,
            None => Solution::Undecided,
        })
    }

    fn ignores_case(&self) -> bool {
        self.case == Some(TagKeyCase::Ignored)
    }

    /// Returns the patterns of the string tests, and example values for all tests.
    fn patterns(&self) -> (Vec<Matcher>, Vec<String>) {
        let mut patterns = Vec::new();
        let mut texts = Vec::new();
        let mut listed: BTreeMap<Comparison, Vec<Box<str>>> = BTreeMap::new();
        for test in &self.tests {
            let comparison = test.entry.operator.comparison;
            let all = listed.entry(family(comparison).unwrap_or(comparison)).or_default();
            all.extend_from_slice(&test.entry.values);
            if comparison == Comparison::ArnLike {
                patterns.push(Matcher::any_arn());
            }
            for pattern in test.patterns.iter().filter_map(|p| p.substitute(self.fixed)) {
                let Some(glob) = pattern.glob() else { continue };
                let text = pattern.example();
                let lower = glob.steps().iter().map(|step| match step {
                    Step::Char(c) if self.ignores_case() => Step::Char(c.to_ascii_lowercase()),
                    step => *step,
                });
                patterns.extend(match comparison {
                    Comparison::ArnLike => Matcher::arn(&glob),
                    Comparison::StringLike => Some(Matcher::glob(&Glob::from_steps(lower))),
                    Comparison::StringEquals if !self.ignores_case() => {
                        Some(Matcher::literal(&text))
                    }
                    _ => Some(Matcher::literal_ignore_case(&text)),
                });
                if self.case == Some(TagKeyCase::Distinct) {
                    patterns.push(Matcher::glob_ignore_case(&glob));
                }
                // A truncated pattern only matches complete ARNs.
                let missing = 5_usize.saturating_sub(text.matches(':').count());
                let missing = if comparison == Comparison::ArnLike { missing } else { 0 };
                texts.push(text + &":x".repeat(missing));
            }
        }
        // The intervals between values must be formed from the values of all tests together.
        for (comparison, all) in listed {
            texts.extend(values::boundary_values(comparison, &all));
        }
        (patterns, texts)
    }

    fn spend(&self, value: Option<&Value>) -> Result<(), Exhausted> {
        let items = value.map_or(&[][..], Value::as_slice);
        let length: usize = items.iter().map(|item| item.len() / 8 + 1).sum();
        let listed: usize = self.tests.iter().map(|test| test.entry.values.len() + 8).sum();
        self.budget.spend((length + 1).saturating_mul(listed + 1))
    }

    fn admits(&self, value: Option<&Value>) -> Result<bool, Exhausted> {
        self.spend(value)?;
        Ok(self
            .constraints
            .iter()
            .all(|constraint| constraint.admits(value, self.fixed, self.case)))
    }

    fn find_single(&self, texts: &[String]) -> Result<Option<Value>, Exhausted> {
        for text in texts {
            let value = match self.domain.arity {
                Arity::ListOfOne => Value::Many(vec![text.clone()]),
                _ => Value::One(text.clone()),
            };
            if self.admits(Some(&value))? {
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    /// Searches for the values of tags whose keys differ only in case. A condition is true or false
    /// only if it is so for each of them, and is unknown otherwise.
    fn find_tags(&self, texts: &[String]) -> Result<Option<Value>, Exhausted> {
        let conditions = self
            .constraints
            .iter()
            .filter_map(|constraint| Some((*constraint, constraint.condition()?)));
        let (for_all, for_some): (Vec<_>, Vec<_>) = conditions
            .partition(|(constraint, test)| constraint.holds == (test.min_truth == Truth::True));
        let admits = |constraint: Constraint<'_>, text: &str| {
            constraint.admits(Some(&Value::from(text)), self.fixed, None)
        };
        let mut usable = Vec::new();
        for text in texts {
            self.spend(Some(&Value::from(text.as_str())))?;
            if for_all.iter().all(|(constraint, _)| admits(*constraint, text)) {
                usable.push(text);
            }
        }
        let chosen = for_some
            .iter()
            .map(|(constraint, _)| usable.iter().find(|text| admits(*constraint, text)));
        let Some(chosen) = chosen.collect::<Option<BTreeSet<_>>>() else { return Ok(None) };
        // A single value can stand for two values of its class.
        let more = usable.iter().filter(|text| !chosen.contains(text));
        let tags = chosen.iter().copied().chain(more).take(chosen.len().max(2));
        let value = Value::Many(tags.map(|text| (*text).clone()).collect());
        Ok((!usable.is_empty() && self.admits(Some(&value))?).then_some(value))
    }

    /// Searches the lists of `texts`, shortest first. Two lists with the same summary stay alike
    /// when an item is added to both, so only one of them is extended.
    fn find_list(&self, texts: &[String]) -> Result<Option<Value>, Exhausted> {
        let summary = |list: &Value| {
            self.spend(Some(list))?;
            let truths = self.tests.iter().map(|t| t.truth(Some(list), self.fixed, self.case));
            let items = || list.as_slice().iter().filter(|item| !item.is_empty());
            let are_arns = items().all(|item| item.matches(':').count() >= 5);
            let sizes = (list.as_slice().is_empty(), items().next().is_none());
            Ok::<_, Exhausted>((truths.collect::<Vec<_>>(), are_arns, sizes))
        };

        let mut seen = BTreeSet::new();
        let mut items = Vec::new();
        for text in texts {
            if seen.insert(summary(&Value::Many(vec![text.clone()]))?) {
                items.push(text.clone());
            }
        }

        seen.clear();
        let mut lists = VecDeque::from([Value::Many(Vec::new())]);
        while let Some(list) = lists.pop_front() {
            if self.admits(Some(&list))? {
                return Ok(Some(list));
            }
            for item in &items {
                let longer = Value::Many([list.as_slice(), core::slice::from_ref(item)].concat());
                if seen.insert(summary(&longer)?) {
                    lists.push_back(longer);
                }
            }
        }
        Ok(None)
    }
}
