//! Removes the names and values that a path took from SCPs and RCPs, for a caller that may not read
//! those.

use std::{collections::BTreeSet, rc::Rc};

use tidegate_policy::{PolicyDocument, Statement};

use crate::escalation::{
    Call, Condition, Goal, NEW_NAME, Path, Step, Tags,
    engine::{Engine, Meter},
    world::Policy,
};

const HIDDEN: &str = "(hidden)";

/// The lowercase words that only the organization's policies contain.
pub(super) struct Secrets(BTreeSet<String>);

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|c: char| !c.is_alphanumeric()).map(str::to_lowercase)
}

/// Returns every part of a statement that the search can copy into a path.
fn names_and_values(statement: &Statement) -> impl Iterator<Item = &str> {
    let principals = statement.principals.listed().iter().map(|(_, name)| name);
    let patterns = statement.actions.listed().iter().chain(statement.resources.listed());
    let conditions =
        statement.conditions.iter().flat_map(|entry| entry.values.iter().chain([&entry.key]));
    principals.chain(patterns).chain(conditions).map(|text| &**text)
}

fn texts(policy: &Policy) -> impl Iterator<Item = &str> {
    policy.document.iter().flat_map(PolicyDocument::statements).flat_map(names_and_values)
}

impl Secrets {
    pub(super) fn new(engine: &Engine<'_>) -> Self {
        let mut secrets = BTreeSet::new();
        if engine.options.hide_guardrails {
            let guardrails =
                engine.accounts.by_id.values().flat_map(|account| account.guardrails());
            for policy in guardrails.take_while(|_| engine.meter.poll()) {
                secrets.extend(texts(policy).flat_map(words));
            }
        }
        if secrets.is_empty() {
            return Self(secrets);
        }

        // A word is no secret if the caller can read it elsewhere.
        let mut disclose = |text: &str| {
            for word in words(text) {
                secrets.remove(&word);
            }
        };
        let mut seen = BTreeSet::new();
        for entity in engine.accounts.entities().take_while(|_| engine.meter.poll()) {
            disclose(&entity.arn);
            for (key, value) in &entity.tags {
                disclose(key);
                disclose(value);
            }
            for policy in entity.policies().chain(&entity.trust) {
                if seen.insert(Rc::as_ptr(policy)) {
                    texts(policy).for_each(&mut disclose);
                }
            }
        }
        super::goal::PROBES.into_iter().for_each(&mut disclose);
        if let Goal::Access { action, resource } = &engine.options.goal {
            disclose(action);
            disclose(resource);
        }
        secrets.remove("");
        Self(secrets)
    }

    fn is_in(&self, text: &str) -> bool {
        // Samples fill wildcards with `NEW_NAME` and `x`, and can join several patterns.
        let text = text.to_lowercase().replace(NEW_NAME, " ");
        words(&text).any(|word| self.0.contains(&word) || self.0.contains(word.trim_matches('x')))
            || self.0.iter().any(|secret| secret.len() > 2 && text.contains(secret))
    }

    /// Hides the arguments that contain a secret, and makes their steps conditional. Returns
    /// `None` if the search is stopped first.
    pub(super) fn conceal(&self, mut path: Path, meter: &Meter<'_>) -> Option<Path> {
        if self.0.is_empty() {
            return Some(path);
        }
        let mut names = Vec::new();
        for step in path.steps.iter_mut().chain([&mut *path.end]) {
            if !meter.tick(256 * self.0.len()) {
                return None;
            }
            let before = step.clone();
            let is_chosen = matches!(
                step.call,
                Call::CreateRole { .. }
                    | Call::CreateUser { .. }
                    | Call::CreateGroup
                    | Call::CreatePolicy { .. }
                    | Call::CreateVirtualMfaDevice
                    | Call::Request
            );
            if is_chosen && self.is_in(&step.resource) {
                names.push(step.resource.clone());
            }
            self.conceal_arguments(step);
            for name in &names {
                conceal_name(step, name);
            }
            if *step != before {
                step.conditions.push(Condition::hidden());
            }
        }
        Some(path)
    }

    fn conceal_arguments(&self, step: &mut Step) {
        let hide = |text: &mut String| {
            if self.is_in(text) {
                HIDDEN.clone_into(text);
            }
        };
        let hide_tags = |tags: &mut Tags| tags.retain(|k, v| !self.is_in(k) && !self.is_in(v));
        if step.call == Call::Request {
            step.context.retain(|key, value| {
                let tag = key.split_once('/').map(|(_, tag)| tag);
                !tag.into_iter().chain(value.as_deref()).any(|text| self.is_in(text))
            });
        }
        match &mut step.call {
            Call::AssumeRole {
                session_name,
                external_id,
                source_identity,
                tags,
                transitive_tag_keys,
            } => {
                let optional = external_id.iter_mut().chain(source_identity);
                optional.chain([session_name]).chain(transitive_tag_keys).for_each(hide);
                hide_tags(tags);
            }
            Call::CreateRole { tags, .. }
            | Call::CreateUser { tags, .. }
            | Call::CreatePolicy { tags }
            | Call::Tag { tags } => hide_tags(tags),
            Call::Request if !super::goal::PROBES.contains(&&*step.action) => {
                hide(&mut step.action);
            }
            _ => {}
        }
    }
}

/// Replaces every mention of a new entity's ARN.
fn conceal_name(step: &mut Step, arn: &str) {
    let argument = match &mut step.call {
        Call::AttachPolicy { policy: text }
        | Call::PutBoundary { policy: text }
        | Call::AddUserToGroup { user: text }
        | Call::UpdateAssumeRolePolicy { document: text }
        | Call::CreateRole { trust: text, .. } => Some(text),
        _ => None,
    };
    let owners = step.statements.iter_mut().map(|statement| &mut statement.owner);
    let conditions = step.conditions.iter_mut().flat_map(Condition::texts_mut);
    let others = [&mut step.actor, &mut step.resource].into_iter().chain(argument);
    for text in owners.chain(conditions).chain(others) {
        *text = text.replace(arn, HIDDEN);
    }
}

#[cfg(test)]
mod tests {
    use tidegate_policy::PolicyKind;

    use super::*;

    #[test]
    fn secrets_contain_no_json_syntax() {
        let text = r#"{"Statement": {
            "Sid": "Name", "Effect": "Deny", "NotAction": "iam:Get*", "Resource": "*",
            "Condition": {"StringEquals": {"sts:ExternalId": "top\nsecret"}}
        }}"#;
        let document = PolicyDocument::parse(text, PolicyKind::ServiceControl).unwrap();
        let found = names_and_values(&document.statements()[0]).flat_map(words);
        let found: Vec<_> = found.filter(|word| !word.is_empty()).collect();
        assert_eq!(found, ["iam", "get", "top", "secret", "sts", "externalid"]);
    }
}
