//! Finds everything that belongs to an entity, and orders its removal so that no intermediate state
//! allows more than the first or the last one.
//!
//! All reads are strongly consistent. A stale view could miss a credential, or describe an earlier
//! entity with the same name.

use tidegate_model::EntityKind;
use tidegate_policy::{PolicyDocument, PolicyKind, StatementEffect, aws_managed, iam_arn};
use tidegate_proto::{
    common::v1::{Consistency, consistency::Mode},
    iam::v1 as pb,
};

use super::plan::{Plan, Step, Subject};
use crate::{
    context::PageContext,
    humanize::{self, short_name},
    kind::Kind,
    managed_policies::policy_arn,
    node::{ConsoleError, PermissionTarget},
    xml::Xml,
};

/// Maximum number of pages of 1,000 items that are read from one list.
const PAGES_MAX: usize = 10;
const POLICY_ARN_KEY: &str = "iam:PolicyARN";

/// The list operation, list element, ID parameter, delete operation and effect for each type of
/// credential that has an ID.
const CREDENTIALS: [(&str, &str, &str, &str, &str); 4] = [
    (
        "ListAccessKeys",
        "AccessKeyMetadata",
        "AccessKeyId",
        "DeleteAccessKey",
        "Delete the access key",
    ),
    (
        "ListSigningCertificates",
        "Certificates",
        "CertificateId",
        "DeleteSigningCertificate",
        "Delete the signing certificate",
    ),
    (
        "ListSSHPublicKeys",
        "SSHPublicKeys",
        "SSHPublicKeyId",
        "DeleteSSHPublicKey",
        "Delete the SSH public key",
    ),
    (
        "ListServiceSpecificCredentials",
        "ServiceSpecificCredentials",
        "ServiceSpecificCredentialId",
        "DeleteServiceSpecificCredential",
        "Delete the service-specific credential",
    ),
];

/// Reads the entity with this name or, for a policy, this ARN.
pub(super) async fn subject(
    ctx: &PageContext<'_>,
    kind: Kind,
    identifier: &str,
) -> Result<Subject, ConsoleError> {
    if identifier.is_empty() {
        return Err(ConsoleError::invalid(format!("Specify a {} to delete.", kind.as_str())));
    }
    let mut input = vec![(kind.parameter(), identifier)];
    input.extend((kind == Kind::Group).then_some(("MaxItems", "1")));
    let response = ctx.iam_strong(&kind.operation("Get*"), &input).await?;
    Ok(parse_subject(kind, response.child(kind.title())))
}

fn parse_subject(kind: Kind, details: &Xml) -> Subject {
    Subject {
        kind,
        name: short_name(details.get("Arn")).to_owned(),
        arn: details.get("Arn").to_owned(),
        id: details.get(&format!("{}Id", kind.title())).to_owned(),
        boundary: details.child("PermissionsBoundary").get("PermissionsBoundaryArn").to_owned(),
        tag_keys: details.list("Tags").iter().map(|tag| tag.get("Key").to_owned()).collect(),
    }
}

/// Plans the deletion of an entity.
pub(super) async fn plan(ctx: &PageContext<'_>, subject: Subject) -> Result<Plan, ConsoleError> {
    let is_service_linked = iam_arn::is_service_linked_role(&subject.arn);
    let operation = if is_service_linked { "DeleteServiceLinkedRole" } else { "Delete*" };
    let mut plan = Plan::new(subject.clone(), operation);
    if iam_arn::is_aws_managed(&subject.arn) {
        plan.conflicts.push("Built-in policies can’t be deleted.".to_owned());
        return Ok(plan);
    }
    let mut inventory = Inventory { ctx, subject: &subject, unreadable: Vec::new() };
    match subject.kind {
        Kind::User => inventory.user(&mut plan).await?,
        Kind::Group => inventory.group(&mut plan).await?,
        Kind::Role if is_service_linked => inventory.service_linked_role(&mut plan).await?,
        Kind::Role => inventory.role(&mut plan).await?,
        Kind::Policy => inventory.policy(&mut plan).await?,
    }
    if !inventory.unreadable.is_empty() {
        // The last step alone is safe: IAM rejects it while anything else needs to be removed.
        let warning = format!(
            "This list may be incomplete, because you lack {}. If the {} still has credentials, \
             memberships or policies, or is in use, deletion fails and removes nothing.",
            inventory.unreadable.join(", "),
            subject.kind.as_str()
        );
        plan = Plan { warnings: vec![warning], ..Plan::new(subject.clone(), operation) };
    }
    Ok(plan)
}

struct Inventory<'a> {
    ctx: &'a PageContext<'a>,
    subject: &'a Subject,
    /// The list actions that the user is not allowed to perform.
    unreadable: Vec<String>,
}

/// Returns all pages of a list operation on `owner`. A `*` is replaced by its kind.
async fn pages(
    ctx: &PageContext<'_>,
    owner: &Subject,
    operation: &str,
    filter: Option<(&str, &str)>,
) -> Result<Vec<Xml>, ConsoleError> {
    let operation = owner.kind.operation(operation);
    ctx.require(&format!("iam:{operation}"), &owner.arn)?;
    let (mut pages, mut marker) = (Vec::new(), String::new());
    while pages.len() < PAGES_MAX {
        let mut input = vec![(owner.kind.parameter(), owner.identifier()), ("MaxItems", "1000")];
        input.extend(filter);
        input.extend((!marker.is_empty()).then_some(("Marker", marker.as_str())));
        let page = ctx.iam_strong(&operation, &input).await?;
        page.get("Marker").clone_into(&mut marker);
        pages.push(page);
        if marker.is_empty() {
            return Ok(pages);
        }
    }
    Err(ConsoleError::invalid(format!(
        "{} has too many members or attachments to delete here. Remove some with the CLI first.",
        owner.name
    )))
}

fn items<'a>(pages: &'a [Xml], element: &'a str) -> impl Iterator<Item = &'a Xml> {
    pages.iter().flat_map(move |page| page.list(element))
}

impl Inventory<'_> {
    /// Returns whether the user may perform a read action, and remembers it if not.
    fn can_read(&mut self, operation: &str) -> bool {
        let action = format!("iam:{}", self.subject.kind.operation(operation));
        let is_allowed = self.ctx.may(&action, &self.subject.arn);
        if !is_allowed && !self.unreadable.contains(&action) {
            self.unreadable.push(action);
        }
        is_allowed
    }

    async fn list(
        &mut self,
        operation: &str,
        filter: Option<(&str, &str)>,
    ) -> Result<Vec<Xml>, ConsoleError> {
        if !self.can_read(operation) {
            return Ok(Vec::new());
        }
        pages(self.ctx, self.subject, operation, filter).await
    }

    async fn user(&mut self, plan: &mut Plan) -> Result<(), ConsoleError> {
        let (ctx, user) = (self.ctx, self.subject);
        self.credentials(plan).await?;
        let listed = self.list("ListGroupsForUser", None).await?;
        let mut owners = vec![user.clone()];
        for group in items(&listed, "Groups").map(|group| parse_subject(Kind::Group, group)) {
            let step = group.step("RemoveUserFromGroup").input("UserName", &user.name);
            let step = step.shown("Groups", &group.name, "Remove the user from the group");
            plan.push(step.linked(self.ctx, Kind::Group.page_url(&group.name)));
            owners.push(group);
        }
        self.policies(plan).await?;
        // Sessions outlive the credentials that they were created with.
        let disable = user.disable_step();
        if ctx.node.has_permission(&disable.permission) {
            plan.steps.insert(0, disable);
            return Ok(());
        }
        plan.warnings.push(format!(
            "Role sessions that {} has started may stay valid until they expire. Ending them \
             requires {}.",
            user.name, disable.permission.action
        ));
        self.block_if_denied(plan, &owners).await;
        Ok(())
    }

    /// Plans the removal of all credentials. MFA devices go last, after those that they protect.
    async fn credentials(&mut self, plan: &mut Plan) -> Result<(), ConsoleError> {
        let (ctx, user, section) = (self.ctx, self.subject, "Credentials");
        let mut profile = pb::GetSignInProfileResponse::default();
        if self.can_read("ListMFADevices") {
            let request = pb::GetSignInProfileRequest {
                user_name: user.name.clone(),
                consistency: Some(Consistency { mode: Some(Mode::Strong(true)) }),
            };
            profile = ctx.grpc("/tidegate.iam.v1.SignInService/GetSignInProfile", &request).await?;
        }
        if profile.has_password {
            plan.push(user.step("DeleteLoginProfile").shown(section, "Password", "Delete"));
        }
        for (list, element, parameter, delete, effect) in CREDENTIALS {
            for credential in items(&self.list(list, None).await?, element) {
                let id = credential.get(parameter);
                let step = user.step(delete).input(parameter, id).shown(section, id, effect);
                plan.push(match credential.get("ServiceName") {
                    "" => step,
                    service => step.key("iam:ServiceSpecificCredentialServiceName", service),
                });
            }
        }
        for device in &profile.mfa_devices {
            let (serial, label) = (&device.serial_number, &device.label);
            if device.kind == "passkey" {
                plan.included.push((label.clone(), "Delete the passkey"));
                continue;
            }
            let deactivate = user.step("DeactivateMFADevice").input("SerialNumber", serial);
            plan.push(deactivate.shown(section, label, "Deactivate the MFA device"));
            let delete = Step::new("DeleteVirtualMFADevice", PermissionTarget::Arn(serial.clone()));
            if serial.starts_with("arn:") && ctx.node.has_permission(&delete.permission) {
                let delete = delete.input("SerialNumber", serial);
                plan.push(delete.shown(section, label, "Delete the virtual MFA device"));
            }
        }
        Ok(())
    }

    async fn policies(&mut self, plan: &mut Plan) -> Result<(), ConsoleError> {
        let subject = self.subject;
        for policy in items(&self.list("ListAttached*Policies", None).await?, "AttachedPolicies") {
            let arn = policy.get("PolicyArn");
            let step = subject.step("Detach*Policy").input("PolicyArn", arn);
            let step = step.shown("Policies", short_name(arn), "Detach the managed policy");
            plan.push(step.key(POLICY_ARN_KEY, arn).linked(self.ctx, Kind::Policy.page_url(arn)));
        }
        for policy in items(&self.list("List*Policies", None).await?, "PolicyNames") {
            let step = subject.step("Delete*Policy").input("PolicyName", &policy.text);
            plan.push(step.shown("Policies", &policy.text, "Delete the inline policy"));
        }
        Ok(())
    }

    /// Blocks all access first, unless the policies of `owners` are known to have no Deny.
    async fn block_if_denied(&self, plan: &mut Plan, owners: &[Subject]) {
        let deny_all = policy_arn(self.ctx, "AWSDenyAll");
        if self.subject.boundary == deny_all || !self.unreadable.is_empty() {
            return;
        }
        for owner in owners {
            if has_deny(self.ctx, owner).await.unwrap_or(true) {
                plan.deny_all_first(&deny_all);
                return;
            }
        }
    }

    async fn role(&mut self, plan: &mut Plan) -> Result<(), ConsoleError> {
        let role = self.subject;
        let listed = self.list("ListInstanceProfilesForRole", None).await?;
        for profile in items(&listed, "InstanceProfiles") {
            let name = profile.get("InstanceProfileName");
            let target = PermissionTarget::Arn(profile.get("Arn").to_owned());
            plan.push(
                Step::new("RemoveRoleFromInstanceProfile", target)
                    .input("InstanceProfileName", name)
                    .input("RoleName", &role.name)
                    .shown("Instance profiles", name, "Remove the role from the instance profile"),
            );
        }
        self.policies(plan).await?;
        self.block_if_denied(plan, core::slice::from_ref(role)).await;
        Ok(())
    }

    async fn service_linked_role(&mut self, plan: &mut Plan) -> Result<(), ConsoleError> {
        for policy in items(&self.list("ListAttached*Policies", None).await?, "AttachedPolicies") {
            plan.included.push((policy.get("PolicyName").to_owned(), "Detach the managed policy"));
        }
        Ok(())
    }

    /// Members go first, so that each loses the group's Allow and Deny statements at once.
    async fn group(&mut self, plan: &mut Plan) -> Result<(), ConsoleError> {
        let group = self.subject;
        for user in items(&self.list("GetGroup", None).await?, "Users") {
            let name = user.get("UserName");
            let step = group.step("RemoveUserFromGroup").input("UserName", name);
            let step = step.shown("Members", name, "Remove the user from the group");
            plan.push(step.linked(self.ctx, Kind::User.page_url(name)));
        }
        if !plan.removals().is_empty() && has_deny(self.ctx, group).await.unwrap_or(true) {
            plan.warnings.push(
                "Members may gain access, because any Deny statements in the group’s policies \
                 will stop applying to them."
                    .to_owned(),
            );
        }
        self.policies(plan).await
    }

    async fn policy(&mut self, plan: &mut Plan) -> Result<(), ConsoleError> {
        let (arn, operation) = (&self.subject.arn, "ListEntitiesForPolicy");
        let usage = |usage| Some(("PolicyUsageFilter", usage));
        let attached = self.list(operation, usage("PermissionsPolicy")).await?;
        let bounded = self.list(operation, usage("PermissionsBoundary")).await?;
        let mut bounded_names = Vec::new();
        for (kind, entity_kind, effect) in [
            (Kind::User, EntityKind::User, "Detach from the user"),
            (Kind::Group, EntityKind::Group, "Detach from the group"),
            (Kind::Role, EntityKind::Role, "Detach from the role"),
        ] {
            let (element, parameter) = (format!("Policy{}s", kind.title()), kind.parameter());
            bounded_names.extend(items(&bounded, &element).map(|e| e.get(parameter).to_owned()));
            for name in items(&attached, &element).map(|entity| entity.get(parameter)) {
                let target = PermissionTarget::Entity(entity_kind, name.to_owned());
                plan.push(
                    Step::new(&kind.operation("Detach*Policy"), target)
                        .input(parameter, name)
                        .input("PolicyArn", arn)
                        .key(POLICY_ARN_KEY, arn)
                        .shown("Attached to", name, effect)
                        .linked(self.ctx, kind.page_url(name)),
                );
            }
        }
        if !bounded_names.is_empty() {
            plan.conflicts.push(format!(
                "This policy is the permissions boundary of {}. Replace or remove the boundary \
                 first.",
                humanize::join_names(&bounded_names)
            ));
        }
        if !plan.removals().is_empty() && managed_has_deny(self.ctx, arn).await.unwrap_or(true) {
            plan.warnings.push(
                "These identities may gain access, because any Deny statements in the policy will \
                 stop applying to them."
                    .to_owned(),
            );
        }
        for version in items(&self.list("ListPolicyVersions", None).await?, "Versions") {
            let id = version.get("VersionId");
            if version.get("IsDefaultVersion") == "true" {
                plan.included.push((id.to_owned(), "Delete the default version"));
            } else {
                let step = self.subject.step("DeletePolicyVersion").input("VersionId", id);
                plan.push(step.shown("Versions", id, "Delete the version"));
            }
        }
        Ok(())
    }
}

/// Returns whether a document has a Deny statement, or cannot be parsed.
fn document_has_deny(text: &str) -> bool {
    let Ok(document) = PolicyDocument::parse(text, PolicyKind::Identity) else { return true };
    document.statements().iter().any(|statement| statement.effect == StatementEffect::Deny)
}

async fn managed_has_deny(ctx: &PageContext<'_>, arn: &str) -> Result<bool, ConsoleError> {
    if let Some(policy) = aws_managed::find(arn) {
        return Ok(document_has_deny(&policy.document));
    }
    ctx.require("iam:GetPolicy", arn)?;
    ctx.require("iam:GetPolicyVersion", arn)?;
    let policy = ctx.iam_strong("GetPolicy", &[("PolicyArn", arn)]).await?;
    let input = [("PolicyArn", arn), ("VersionId", policy.child("Policy").get("DefaultVersionId"))];
    let version = ctx.iam_strong("GetPolicyVersion", &input).await?;
    Ok(document_has_deny(&version.child("PolicyVersion").document("Document")?))
}

/// Returns whether an attached or inline policy of `owner` has a Deny statement.
async fn has_deny(ctx: &PageContext<'_>, owner: &Subject) -> Result<bool, ConsoleError> {
    let attached = pages(ctx, owner, "ListAttached*Policies", None).await?;
    for page in &attached {
        for policy in page.list("AttachedPolicies") {
            if managed_has_deny(ctx, policy.get("PolicyArn")).await? {
                return Ok(true);
            }
        }
    }
    let get = owner.kind.operation("Get*Policy");
    for page in &pages(ctx, owner, "List*Policies", None).await? {
        for name in page.list("PolicyNames") {
            ctx.require(&format!("iam:{get}"), &owner.arn)?;
            let input =
                [(owner.kind.parameter(), owner.identifier()), ("PolicyName", name.text.as_str())];
            if document_has_deny(&ctx.iam_strong(&get, &input).await?.document("PolicyDocument")?) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
