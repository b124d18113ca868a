//! Translates an account's policies. One that cannot be imported might contain a `Deny`, so a
//! policy that denies everything takes its place.

use serde_json::{Value, json};
use tidegate_import_plan::Outcome::Replaced;
use tidegate_model::{
    DOCUMENT_BYTES_MAX, EntityKind, Key,
    ids::IdKind,
    record::{AwsPolicy, Edge, InlinePolicy, Policy, PolicyVersion},
};
use tidegate_policy::{PolicyDocument, PolicyKind, aws_managed};
use tidegate_policy_analysis::snapshot::{Document, EntityDetail, VersionDetail};

use super::{Outcome, Translator, split_arn};
use crate::details::{millis, tags};

/// The name of the inline policy that replaces a group or a policy that has no record.
const SUBSTITUTE_NAME: &str = "NotImported";
const DENY_ALL: &str = concat!(
    r#"{"Version":"2012-10-17","Statement":[{"Sid":"NotImported","Effect":"Deny","#,
    r#""Action":"*","Resource":"*"}]}"#
);
const TRUST_NOBODY: &str = concat!(
    r#"{"Version":"2012-10-17","Statement":[{"Sid":"NotImported","Effect":"Deny","#,
    r#""Action":"sts:*","Principal":{"AWS":"*"}}]}"#
);

/// The kind, lowercase name and ARN of a user, group or role.
type Owner<'a> = (EntityKind, &'a str, &'a str);

fn substitute_version() -> VersionDetail {
    VersionDetail {
        document: Document(DENY_ALL.to_owned()),
        is_default_version: true,
        ..VersionDetail::default()
    }
}

impl Translator<'_> {
    fn report_substitute(&mut self, subject: &str, what: &str, reason: &str) {
        self.all.report.add(subject, Replaced(format!("{what} now denies everything: {reason}")));
    }

    /// Returns `text` if it is a valid policy, and otherwise its substitute.
    pub(super) fn document(
        &mut self,
        subject: &str,
        what: &str,
        text: &str,
        kind: PolicyKind,
    ) -> String {
        let reason = match PolicyDocument::parse(text, kind) {
            Ok(_) if text.len() <= DOCUMENT_BYTES_MAX => return text.to_owned(),
            Ok(_) => format!("it is larger than {DOCUMENT_BYTES_MAX} bytes"),
            Err(_) if text.is_empty() => "it is not in the export".to_owned(),
            Err(error) => error.to_string(),
        };
        self.report_substitute(subject, what, &reason);
        if kind == PolicyKind::Trust { TRUST_NOBODY } else { DENY_ALL }.to_owned()
    }

    /// Imports a customer managed policy with all of its versions, or an AWS managed policy.
    pub(super) fn managed_policy(&mut self, entity: &EntityDetail) -> Outcome {
        let (versions, missing) = (&entity.policy_version_list, VersionDetail::default());
        let default = entity.default_version().unwrap_or(&missing);
        let aws_prefix = format!("arn:{}:iam::aws:policy", self.partition);
        if let Some((path, name)) = split_arn(&entity.arn, &aws_prefix) {
            if default.document.0.is_empty() {
                // Each use of the policy is handled as if it were not listed.
                return Ok(());
            }
            return self.aws_policy((&path, &name), entity, default).or_else(|reason| {
                self.report_substitute(&entity.arn, "the policy", &reason);
                self.aws_policy((&path, &name), entity, &substitute_version())
            });
        }
        let (path, name) = self.path_and_name(&entity.arn, "policy")?;
        let (account, lower) = (self.id.as_u64(), name.to_ascii_lowercase());
        let policy = Policy {
            name,
            path,
            id: self.unique_id(IdKind::ManagedPolicy, entity),
            created: millis(&entity.create_date),
            description: entity.description.clone(),
            default_version: default.number(),
            last_version: versions.iter().map(VersionDetail::number).max().unwrap_or(1),
            updated: millis(&entity.update_date),
            tags: tags(entity),
        };
        self.create(Key::Policy(account, lower.clone()), &policy)?;
        for version in versions.iter().filter(|v| v.number() != default.number()).chain([default]) {
            let (number, text) = (version.number(), &version.document.0);
            let what = format!("version v{number}");
            let document = self.document(&entity.arn, &what, text, PolicyKind::Identity);
            let version = PolicyVersion { number, document, created: millis(&version.create_date) };
            self.all.put(self.id, Key::PolicyVersion(account, lower.clone(), number), &version)?;
        }
        Ok(())
    }

    /// Stores a version of an AWS managed policy in the account, unless it is the built-in one.
    fn aws_policy(
        &mut self,
        (path, name): (&str, &str),
        entity: &EntityDetail,
        version: &VersionDetail,
    ) -> Outcome {
        let (arn, text) = (format!("arn:aws:iam::aws:policy{path}{name}"), &version.document.0);
        let id = format!("v{}", version.number());
        let members = json!({
            "name": name,
            "path": path,
            "default_version_id": id,
            "create_date": entity.create_date,
            "update_date": entity.update_date,
        });
        // A JSON value would not keep the document's members in their order.
        let policy = members.to_string().replacen('{', &format!(r#"{{"document":{text},"#), 1);
        if !self.all.aws_policies.contains_key(&policy) {
            PolicyDocument::parse(text, PolicyKind::Identity).map_err(|error| error.to_string())?;
            let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
            let is_built_in = aws_managed::find(&arn).is_some_and(|own| {
                *own.default_version == id && parse(&own.document) == parse(text)
            });
            let compress = || AwsPolicy { compressed: aws_managed::compress(&policy).into() };
            self.all.aws_policies.insert(policy.clone(), (!is_built_in).then(compress));
        }
        if let Some(record) = self.all.aws_policies.get(&policy).cloned().flatten() {
            self.all.put(self.id, Key::AwsPolicy(self.id.as_u64(), arn), &record)?;
        }
        self.resolved.insert(entity.arn.clone());
        Ok(())
    }

    /// Reports a managed policy that is in use but has not been imported, and substitutes it.
    fn require_policy(&mut self, arn: &str) {
        let Some(state) = self.all.model.state.account(self.id) else { return };
        if state.policy(arn).is_some() || !self.resolved.insert(arn.to_owned()) {
            return;
        }
        if let Some(own) = state.aws_policy(arn) {
            let version = &own.default_version;
            let message = format!("it is not in the export, so the built-in {version} is used");
            self.all.report.add(arn, Replaced(message));
            return;
        }
        self.report_substitute(arn, "the policy", "it is not in the export");
        let policy_version_list = vec![substitute_version()];
        let substitute =
            EntityDetail { arn: arn.to_owned(), policy_version_list, ..EntityDetail::default() };
        // If this fails too, the model treats the reference as a policy that denies everything.
        self.each(&[substitute], Self::managed_policy);
    }

    /// Returns the ARN of the entity's permissions boundary, or an empty string if it has none.
    pub(super) fn boundary(&mut self, entity: &EntityDetail) -> String {
        let Some(boundary) = &entity.permissions_boundary else { return String::new() };
        self.require_policy(&boundary.permissions_boundary_arn);
        boundary.permissions_boundary_arn.clone()
    }

    /// Imports the inline policies and attachments of a user, group or role.
    pub(super) fn identity_policies(&mut self, owner: Owner<'_>, entity: &EntityDetail) -> Outcome {
        let (account, (kind, lower, arn)) = (self.id.as_u64(), owner);
        for inline in &entity.inline_policies {
            let (name, text) = (inline.policy_name.clone(), &inline.policy_document.0);
            let what = format!("the inline policy `{name}`");
            let document = self.document(arn, &what, text, PolicyKind::Identity);
            let key = Key::Inline(account, kind, lower.to_owned(), name.to_ascii_lowercase());
            if let Err(reason) = self.create(key, &InlinePolicy { name, document }) {
                self.deny_everything(owner, &format!("{what} was not imported: {reason}"))?;
            }
        }
        for policy in entity.attached_managed_policies.iter().map(|policy| &policy.policy_arn) {
            self.require_policy(policy);
            let key = Key::Attachment(account, kind, lower.to_owned(), policy.clone());
            if let Err(reason) = self.all.put(self.id, key, &Edge::default()) {
                self.deny_everything(owner, &format!("`{policy}` was not attached: {reason}"))?;
            }
        }
        Ok(())
    }

    /// Gives the entity an inline policy that denies everything.
    pub(super) fn deny_everything(
        &mut self,
        (kind, lower, arn): Owner<'_>,
        reason: &str,
    ) -> Outcome {
        self.report_substitute(arn, &format!("the inline policy `{SUBSTITUTE_NAME}`"), reason);
        let name = SUBSTITUTE_NAME.to_owned();
        let key = Key::Inline(self.id.as_u64(), kind, lower.to_owned(), name.to_ascii_lowercase());
        self.all.put(self.id, key, &InlinePolicy { name, document: DENY_ALL.to_owned() })
    }
}
