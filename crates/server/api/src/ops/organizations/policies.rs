//! Service control policies, resource control policies and their attachments.

use std::collections::BTreeMap;

use tidegate_audit_log::search::invalid;
use tidegate_aws_protocol::Fields;
use tidegate_model::organization::{
    ControlPolicy, ControlPolicyType, ControlPolicyUpdate, NewControlPolicy, OrganizationChange,
    OrganizationError, PolicyTarget, RootPolicyType, Target, new_policy_id,
};
use tidegate_policy::aws;

use super::{
    access::{Access, Audience, commit},
    accounts::placement,
    organization::{ROOT_NAME, root},
    page,
    units::target_type,
};
use crate::{
    context::Context,
    error::ApiError,
    ops::iam::{shapes::read_tags, support::reply},
};

/// Returns a `PolicySummary`.
fn summary(policy: &ControlPolicy) -> Fields {
    Fields::new()
        .with("Id", &*policy.id)
        .with("Arn", &*policy.arn)
        .with("Name", &*policy.name)
        .with("Description", &*policy.description)
        .with("Type", policy.policy_type().aws_name())
        .with("AwsManaged", policy.is_aws_managed())
}

/// Returns an output with a `Policy`. The text is separate because a command's reply omits it.
fn output(policy: &ControlPolicy, content: Option<&str>) -> Fields {
    let fields = Fields::new().with("PolicySummary", summary(policy)).with_some("Content", content);
    Fields::new().with("Policy", fields)
}

/// Returns the policy type in the input's `member`, or fails if Tidegate does not have it.
fn available_type(input: &Fields, member: &str) -> Result<ControlPolicyType, ApiError> {
    let name = input.required_text(member);
    ControlPolicyType::from_aws_name(&name).ok_or_else(|| {
        let message = format!("Tidegate supports only SCPs and RCPs, not {name}.");
        invalid("PolicyTypeNotAvailableForOrganizationException", message).into()
    })
}

/// Rejects a document that AWS would reject. The directory reports one that is too long.
fn check_content(content: &str, policy_type: ControlPolicyType) -> Result<(), ApiError> {
    if content.chars().count() > policy_type.characters_max() {
        return Ok(());
    }
    aws::check(content, policy_type.kind()).map_err(|error| {
        let rejection = OrganizationError::MalformedPolicyDocument.because("", error.aws_message());
        rejection.with_hint(error.hint()).into()
    })
}

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::write(cx, input).await?;
    let (policy_type, document) = (available_type(input, "Type")?, input.required_text("Content"));
    access.check_tagging(&access.organization()?.record().policy_arn(policy_type, "p-*"))?;
    check_content(&document, policy_type)?;
    let policy = NewControlPolicy {
        id: new_policy_id(&cx.random_id()),
        policy_type: policy_type.into(),
        name: input.required_text("Name"),
        description: input.required_text("Description"),
        document,
        tags: read_tags(input),
    };
    let committed = access.commit(OrganizationChange::CreatePolicy(policy)).await?;
    Ok(output(&reply!(committed, ControlPolicy)?, input.text("Content")))
}

pub(crate) async fn describe(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let policy = access.organization()?.require_policy(&input.required_text("PolicyId"))?;
    Ok(output(policy, Some(&policy.document)))
}

/// Always fails, because the operation applies only to the types that Tidegate does not have.
pub(crate) async fn describe_effective(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    Access::new(cx, input, Audience::Members).await?.organization()?;
    let message = "No policy of this type applies to the account.";
    Err(invalid("EffectivePolicyNotFoundException", message).into())
}

pub(crate) async fn update(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::write(cx, input).await?;
    let (id, content) = (input.required_text("PolicyId"), input.text("Content"));
    let current = access.organization()?.policy(&id);
    if let Some((content, current)) = content.zip(current) {
        check_content(content, current.policy_type())?;
    }
    let [name, description, document] =
        ["Name", "Description", "Content"].map(|member| input.text(member).map(str::to_owned));
    let update = ControlPolicyUpdate { id, name, description, document };
    let committed = access.commit(OrganizationChange::UpdatePolicy(update)).await?;
    let content = content.or(current.map(|policy| &*policy.document));
    Ok(output(&reply!(committed, ControlPolicy)?, content))
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, input, OrganizationChange::DeletePolicy(input.required_text("PolicyId"))).await
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let organization = access.organization()?;
    let policy_type = ControlPolicyType::from_aws_name(&input.required_text("Filter"));
    let policies = policy_type.into_iter().flat_map(|t| organization.policies(t));
    page(cx, input, "Policies", policies.map(|policy| (policy.id.clone(), policy)), summary)
}

pub(crate) async fn list_for_target(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let organization = access.organization()?;
    let target = organization.require_target(&input.required_text("TargetId"))?;
    let policy_type = ControlPolicyType::from_aws_name(&input.required_text("Filter"));
    let policies = policy_type.into_iter().flat_map(|t| organization.attached_policies(target, t));
    let sorted: BTreeMap<_, _> = policies.map(|policy| (policy.id.clone(), policy)).collect();
    page(cx, input, "Policies", sorted.into_iter(), summary)
}

pub(crate) async fn list_targets(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let access = Access::read(cx, input).await?;
    let organization = access.organization()?;
    let policy = organization.require_policy(&input.required_text("PolicyId"))?;
    let targets = organization.targets_of(policy).map(|target| {
        let rank = match target {
            Target::Root(_) => 0,
            Target::Unit(_) => 1,
            Target::Account(_) => 2,
        };
        (format!("{rank}{}", target.id()), target)
    });
    page(cx, input, "Targets", targets, |target| {
        let name = match target {
            Target::Root(_) => Some(ROOT_NAME),
            Target::Unit(unit) => Some(&*unit.name),
            Target::Account(member) => placement(&access.view, member.account).map(|p| &*p.name),
        };
        Fields::new()
            .with("TargetId", target.id())
            .with("Arn", organization.record().target_arn(&target.id()))
            .with_some("Name", name)
            .with("Type", target_type(target))
    })
}

fn attachment(input: &Fields) -> PolicyTarget {
    PolicyTarget {
        policy: input.required_text("PolicyId"),
        target: input.required_text("TargetId"),
    }
}

pub(crate) async fn attach(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, input, OrganizationChange::AttachPolicy(attachment(input))).await
}

pub(crate) async fn detach(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    commit(cx, input, OrganizationChange::DetachPolicy(attachment(input))).await
}

async fn change_type(
    cx: &Context,
    input: &Fields,
    change: fn(RootPolicyType) -> OrganizationChange,
) -> Result<Fields, ApiError> {
    let access = Access::write(cx, input).await?;
    let change = change(RootPolicyType {
        root_id: input.required_text("RootId"),
        policy_type: available_type(input, "PolicyType")?.into(),
    });
    let committed = access.commit(change).await?;
    Ok(Fields::new().with("Root", root(&reply!(committed, Organization)?)))
}

pub(crate) async fn enable_type(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    change_type(cx, input, OrganizationChange::EnablePolicyType).await
}

pub(crate) async fn disable_type(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    change_type(cx, input, OrganizationChange::DisablePolicyType).await
}
