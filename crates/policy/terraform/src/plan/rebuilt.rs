//! Keeps the second plan from hiding a statement that the first plan shows.
//!
//! The first plan yields a *rebuilt* policy from the arguments of a deferred policy document. The
//! second plan usually *refines* it: it has the same statements, with fewer unknown values. If it
//! does not, either a function changed the document or the second plan is wrong. Both versions are
//! then reviewed on their own, because a Deny in one could hide a grant in the other.

use std::collections::BTreeSet;

use super::fill::register_unknowns;
use super::json::Json;
use super::parse::Plan;
use crate::resource::Resources;
use crate::value::{Segment, Text, UnknownKind, Value};

impl Plan {
    /// Returns the addresses of the resources that have a rebuilt policy. Only a second plan can
    /// confirm such a policy.
    pub fn rebuilt_addresses(&self) -> Vec<String> {
        let mut addresses = Vec::new();
        for (instance, resource) in self.instances.values().zip(self.resources().instances) {
            let Some(filled) = &resource.after else { continue };
            let is_rebuilt = |name: &String| {
                policies(filled.get(name)).len() > policies(instance.after().get(name)).len()
            };
            if !resource.is_data && instance.deferred.iter().any(is_rebuilt) {
                addresses.push(resource.address);
            }
        }
        addresses
    }
}

impl Resources {
    /// Returns these resources of a second plan with the policies of the `first` plan in place of
    /// those that do not refine them. Returns `None` if all of them do.
    pub fn with_rebuilt_policies(&self, first: &Self) -> Option<Self> {
        let mut version = self.clone();
        let mut differs = false;
        for (resource, original) in version.instances.iter_mut().zip(&first.instances) {
            let (Some(Value::Object(attributes)), Some(rebuilt)) =
                (&mut resource.after, &original.after)
            else {
                continue;
            };
            if resource.is_data {
                continue;
            }

            for (name, rebuilt) in rebuilt.entries() {
                let resolved = attributes.get(name).unwrap_or(&Value::Null);
                let Some(restored) = restore_attribute(rebuilt, resolved) else { continue };

                if has_any(rebuilt, &first.sensitive) || has_any(resolved, &self.sensitive) {
                    version
                        .sensitive
                        .extend(restored.string_leaves().into_iter().map(Text::render));
                }
                attributes.insert(name.clone(), restored);
                if original.configured.contains(name) {
                    resource.configured.insert(name.clone());
                }
                differs = true;
            }
        }
        if !differs {
            return None;
        }

        version.sensitive.extend(first.sensitive.iter().cloned());
        register_unknowns(&mut version);
        Some(version)
    }
}

fn has_any(value: &Value, sensitive: &BTreeSet<String>) -> bool {
    value.string_leaves().iter().any(|text| sensitive.contains(&text.render()))
}

/// Returns the policies in an attribute, including those in nested blocks.
fn policies(value: &Value) -> Vec<Json> {
    value.string_leaves().into_iter().filter_map(Json::parse_policy).collect()
}

/// Returns the value to review in addition to `resolved`, or `None` if that refines `rebuilt`.
fn restore_attribute(rebuilt: &Value, resolved: &Value) -> Option<Value> {
    if rebuilt == resolved {
        return None;
    }
    let rebuilt_policies = policies(rebuilt);
    let resolved_policies = policies(resolved);
    let is_refined = |old: &Json| resolved_policies.iter().any(|new| refines_policy(new, old));
    if rebuilt_policies.iter().all(is_refined) {
        return None;
    }

    match (rebuilt, rebuilt_policies.as_slice(), resolved_policies.as_slice()) {
        (Value::String(_), [old], [new]) => {
            Some(refine_statements(old, new).to_pretty_text().into())
        }
        _ => Some(rebuilt.clone()),
    }
}

/// Returns the `rebuilt` policy, with the refinement of each statement that has one. This avoids
/// unknown findings for statements on which both plans agree.
fn refine_statements(rebuilt: &Json, resolved: &Json) -> Json {
    let mut policy = rebuilt.clone();
    if let Json::Object(members) = &mut policy
        && let Some(Json::Array(list)) = members.get_mut(&"Statement".into())
    {
        for statement in list {
            let mut candidates = statements(resolved).iter();
            if let Some(refined) = candidates.find(|new| refines_statement(new, statement)) {
                *statement = refined.clone();
            }
        }
    }
    policy
}

fn statements(policy: &Json) -> &[Json] {
    policy.get("Statement").map_or(&[], as_list)
}

/// Returns the items of an array. In a policy, any other value equals an array of that value.
fn as_list(json: &Json) -> &[Json] {
    match json {
        Json::Array(items) => items,
        _ => std::slice::from_ref(json),
    }
}

fn refines_policy(new: &Json, old: &Json) -> bool {
    // The version decides whether policy variables are expanded.
    new.get("Version") == old.get("Version")
        && refines_set(statements(new), statements(old), refines_statement)
}

fn refines_statement(new: &Json, old: &Json) -> bool {
    let without_sid = |statement: &Json| {
        let mut statement = statement.clone();
        if let Json::Object(members) = &mut statement {
            members.remove(&"Sid".into());
        }
        statement
    };
    refines(&without_sid(new), &without_sid(old))
}

/// Returns `true` if `new` can result from giving values to the unknown segments of `old`.
fn refines(new: &Json, old: &Json) -> bool {
    match (new, old) {
        (Json::Array(_), _) | (_, Json::Array(_)) => {
            refines_set(as_list(new), as_list(old), refines)
        }
        (Json::Object(new), Json::Object(old)) => {
            let new: Vec<_> = new.iter().collect();
            let old: Vec<_> = old.iter().collect();
            refines_set(&new, &old, |(new_key, new_member), (old_key, old_member)| {
                refines_text(new_key, old_key) && refines(new_member, old_member)
            })
        }
        (Json::String(new), Json::String(old)) => refines_text(new, old),
        _ => new == old,
    }
}

/// Returns `true` if each old item has a refinement, and each new item is one.
fn refines_set<T>(new: &[T], old: &[T], refines_item: impl Fn(&T, &T) -> bool) -> bool {
    old.iter().all(|old| new.iter().any(|new| refines_item(new, old)))
        && new.iter().all(|new| old.iter().any(|old| refines_item(new, old)))
}

/// Matches `new` against `old` as a pattern, in which each unknown segment is a wildcard.
fn refines_text(new: &Text, old: &Text) -> bool {
    let new = new.render();
    // The offsets in `new` at which the segments so far can end.
    let mut ends = BTreeSet::from([0]);
    for segment in old.segments() {
        let mut next_ends = BTreeSet::new();
        for start in ends {
            let Some(rest) = new.get(start..) else { continue };
            match segment {
                Segment::Known(known) => {
                    if rest.starts_with(known) {
                        next_ends.insert(start + known.len());
                    }
                }
                // An earlier start has already covered this one.
                Segment::Unknown(_) if next_ends.contains(&start) => {}
                Segment::Unknown(unknown) => {
                    let length = match unknown.kind {
                        UnknownKind::Any => rest.len(),
                        UnknownKind::Name => rest.find(['*', '?', '$']).unwrap_or(rest.len()),
                    };
                    next_ends.extend(start..=start + length);
                }
            }
        }
        ends = next_ends;
    }
    ends.contains(&new.len())
}

#[cfg(test)]
mod tests;
