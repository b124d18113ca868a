//! The two readings of policies that contain placeholders.
//!
//! In the literal reading, a placeholder is a name that differs from all others. In the widest one,
//! it has whatever value allows the most. A finding of only the widest reading is unknown.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use tidegate_policy::{Operator, wildcard_matches};

use super::placeholders::{Placeholders, UNKNOWN_ACCOUNT};
use crate::{glob::Glob, snapshot::Snapshot};

/// The prefix that makes a valid ARN of a resource that is not known at all.
pub(super) const UNKNOWN_ARN: &str = "arn:aws:unknown:::";

type Statement = Map<String, Value>;

/// Returns the literal reading. The rewritten form of a `sensitive` policy is sensitive too.
pub(super) fn literal(snapshot: &Snapshot, sensitive: &mut BTreeSet<String>) -> Snapshot {
    let edit = |statement: &mut Statement| {
        for (element, value) in statement {
            for text in strings(value).filter(|text| !Placeholders::is_known(text)) {
                if element.ends_with("Action") {
                    // Without its service, the action is invalid, and so the policy is unknown.
                    *text = text.replace(':', " ");
                } else if element.ends_with("Resource") && !text.starts_with("arn:") {
                    text.insert_str(0, UNKNOWN_ARN);
                }
            }
        }
    };
    rewrite(snapshot, sensitive, &edit).0
}

/// Returns the widest reading, or `None` if it is the same as the literal one.
pub(super) fn widest(
    snapshots: &[Snapshot; 2],
    sensitive: &mut BTreeSet<String>,
) -> Option<[Snapshot; 2]> {
    let [_, after] = snapshots;
    let entities = after.accounts.values().flat_map(|account| {
        let members = account.members.iter().skip(1).map(|member| &*member.arn);
        let groups = account.groups.iter().map(|group| &group.arn);
        members.chain(groups.chain(account.managed_policies.keys()).map(String::as_str))
    });
    let entities: BTreeSet<&str> = entities.collect();
    let unnamed = entities.iter().filter_map(|arn| {
        let pattern = as_pattern(arn).replace(UNKNOWN_ACCOUNT, "????????????");
        (pattern != *arn).then(|| (*arn, Glob::new(&pattern)))
    });
    let widener = Widener { unnamed: unnamed.collect(), entities };
    let [(before, _), (after, is_changed)] =
        snapshots.each_ref().map(|snapshot| rewrite(snapshot, sensitive, &|s| widener.widen(s)));
    is_changed.then_some([before, after])
}

/// Edits every statement. The flag is set if that changed any.
fn rewrite(
    snapshot: &Snapshot,
    sensitive: &mut BTreeSet<String>,
    edit: &dyn Fn(&mut Statement),
) -> (Snapshot, bool) {
    let mut texts = BTreeMap::new();
    let snapshot = snapshot.map_policies(&mut |slot, policy| {
        let text = policy.text()?;
        let edited = texts.entry(text.to_owned()).or_insert_with(|| {
            let original: Value = serde_json::from_str(text).ok()?;
            let mut document = original.clone();
            items(document.get_mut("Statement")?).filter_map(Value::as_object_mut).for_each(edit);
            (document != original).then(|| document.to_string())
        });
        if sensitive.contains(text) {
            sensitive.extend(edited.clone());
        }
        policy.with_text(edited.as_ref()?, slot.kind)
    });
    (snapshot, texts.values().any(Option::is_some))
}

/// Iterates over a list, or over a single value in its place.
fn items(value: &mut Value) -> impl Iterator<Item = &mut Value> {
    match value {
        Value::Array(list) => list.iter_mut(),
        one => core::slice::from_mut(one).iter_mut(),
    }
}

fn strings(value: &mut Value) -> impl Iterator<Item = &mut String> {
    items(value).filter_map(|item| if let Value::String(text) = item { Some(text) } else { None })
}

fn as_pattern(text: &str) -> String {
    if text.starts_with(UNKNOWN_ARN) {
        return "*".to_owned();
    }
    Placeholders::find(text).fold(text.to_owned(), |text, (word, _)| text.replace(word, "*"))
}

struct Widener<'a> {
    /// The ARNs of all users, roles, groups and managed policies.
    entities: BTreeSet<&'a str>,
    /// The entities whose ARN is not fully known, each with a pattern for it.
    unnamed: Vec<(&'a str, Glob)>,
}

impl Widener<'_> {
    /// Makes an Allow match as much as it can, and a Deny as little.
    fn widen(&self, statement: &mut Statement) {
        let effect = statement.get("Effect").and_then(Value::as_str);
        let is_allow = effect.is_some_and(|effect| effect.eq_ignore_ascii_case("Allow"));
        if let Some(list) = statement.get_mut(if is_allow { "Resource" } else { "NotResource" }) {
            // Only the names in IAM and STS can turn access into a step toward administrator.
            let may_matter = |text: &str| {
                Placeholders::is_arbitrary(text)
                    || text.starts_with(UNKNOWN_ARN)
                    || text.contains(":iam:")
            };
            for text in
                strings(list).filter(|t| may_matter(t) && !self.entities.contains(t.as_str()))
            {
                *text = as_pattern(text);
            }
            self.add_unnamed(list);
        }
        let Some(Value::Object(operators)) = statement.get_mut("Condition") else { return };
        let mut is_undecided = false;
        operators.retain(|operator, tests| {
            let Value::Object(tests) = tests else { return true };
            let count = tests.len();
            tests.retain(|key, values| !Placeholders::is_arbitrary(&format!("{key}{values}")));
            is_undecided |= tests.len() < count;
            if Operator::parse(operator).is_some_and(|operator| operator.negated != is_allow) {
                tests.values_mut().for_each(|values| self.add_unnamed(values));
            }
            !tests.is_empty()
        });
        if operators.is_empty() {
            statement.remove("Condition");
        }
        if is_undecided && !is_allow {
            statement.remove("NotAction");
            statement.insert("Action".to_owned(), "sts:None".into());
        }
    }

    /// Adds the entities to a list of patterns that one of them may match.
    fn add_unnamed(&self, list: &mut Value) {
        let mut patterns: Vec<String> = strings(list).map(|text| text.clone()).collect();
        let matching = self.unnamed.iter().filter(|(arn, glob)| {
            let mut others = patterns.iter().filter(|p| !self.entities.contains(p.as_str()));
            others.any(|p| !glob.is_trivially_disjoint(p) && Glob::new(p).intersects(glob))
                && !patterns.iter().any(|pattern| wildcard_matches(pattern, arn))
        });
        let matching: Vec<String> = matching.map(|(arn, _)| (*arn).to_owned()).collect();
        if !matching.is_empty() {
            patterns.extend(matching);
            *list = patterns.into();
        }
    }
}
