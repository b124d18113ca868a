//! Authorizes requests: which accounts may call an operation, and the permissions that it requires.
//!
//! Resources and condition keys follow AWS's Service Authorization Reference.

use tidegate_aws_protocol::{Fields, Value};
use tidegate_base::AccountId;
use tidegate_model::{
    OrganizationState, Rejection, RequiredPermission, TAGS_MAX, TargetResource,
    organization::{ControlPolicy, ControlPolicyType, OrganizationChange, OrganizationError},
};
use tidegate_service::{Caller, Reason, ServiceError, check_permissions, policy_authors};

use crate::{
    consistency::{Consistency, ReadView},
    context::{CommitResult, Context},
    error::ApiError,
    operation::Kind,
    ops::iam::shapes::read_tag_changes,
};

/// The input members that name a resource. The operation's action is checked on each of them.
const RESOURCE_MEMBERS: [&str; 10] = [
    "PolicyId",
    "AccountId",
    "ChildId",
    "OrganizationalUnitId",
    "ParentId",
    "ResourceId",
    "RootId",
    "TargetId",
    "SourceParentId",
    "DestinationParentId",
];
/// The input members that name a policy type.
const POLICY_TYPE_MEMBERS: [&str; 3] = ["Filter", "PolicyType", "Type"];

/// The accounts of an organization that may call an operation.
#[derive(Clone, Copy)]
pub(super) enum Audience {
    /// Every member.
    Members,
    /// The management account and the delegated administrators.
    Administrators,
    /// Only the management account.
    Management,
}

impl Audience {
    fn includes(self, organization: &OrganizationState, account: AccountId) -> bool {
        match self {
            Self::Members => true,
            Self::Administrators => organization.is_readable_by(account),
            Self::Management => organization.management_account() == account,
        }
    }
}

/// An authorized request.
pub(super) struct Access<'a> {
    cx: &'a Context,
    input: &'a Fields,
    pub(super) view: ReadView,
    /// The caller as of `view`.
    pub(super) caller: Caller,
}

impl<'a> Access<'a> {
    /// Authorizes a request from `audience`, or from an account that is in no organization.
    pub(super) async fn new(
        cx: &'a Context,
        input: &'a Fields,
        audience: Audience,
    ) -> Result<Self, ApiError> {
        // Each tag becomes a condition key, so their number is limited before the check.
        let (tags, removed) = read_tag_changes(input);
        if tags.len() + removed.len() > TAGS_MAX {
            let message = format!("A request can have at most {TAGS_MAX} tags.");
            let error = OrganizationError::ConstraintViolation;
            return Err(error.because("MAX_TAG_LIMIT_EXCEEDED", message).into());
        }
        if cx.operation().kind == Kind::Write {
            cx.update_options(|options| {
                // The directory cannot check the caller's permissions when it applies the command.
                options.consistency = Consistency::Strong;
                // Terraform reads most of these changes back without retrying.
                options.read_your_writes = true;
            });
        }
        let view = Box::pin(cx.consistent_view()).await?;
        let access = Self { cx, input, caller: cx.revalidate(&view)?, view };
        if access.organization().is_ok_and(|own| !audience.includes(own, access.caller.account)) {
            return Err(denied(
                "Only the management account can change an organization. It and the delegated \
                 administrators can read it.",
            ));
        }
        access.check(&cx.operation().action(), access.resources())?;
        Ok(access)
    }

    /// Authorizes a read by the management account or a delegated administrator.
    pub(super) async fn read(cx: &'a Context, input: &'a Fields) -> Result<Self, ApiError> {
        Self::new(cx, input, Audience::Administrators).await
    }

    /// Authorizes a change by the management account of an existing organization.
    pub(super) async fn write(cx: &'a Context, input: &'a Fields) -> Result<Self, ApiError> {
        let access = Self::new(cx, input, Audience::Management).await?;
        access.organization()?;
        Ok(access)
    }

    /// Returns the caller's organization, or fails with `AWSOrganizationsNotInUse`.
    pub(super) fn organization(&self) -> Result<&OrganizationState, Rejection> {
        self.view.directory.require_organization_of(self.caller.account)
    }

    /// Authorizes the tags of a new resource, if it has any. `arn` has a wildcard for its ID.
    pub(super) fn check_tagging(&self, arn: &str) -> Result<(), ServiceError> {
        if self.input.list("Tags").is_empty() {
            return Ok(());
        }
        self.check("organizations:TagResource", vec![TargetResource::from_trusted_arn(arn)])
    }

    /// Commits a change to the caller's organization.
    pub(super) async fn commit(
        &self,
        change: OrganizationChange,
    ) -> Result<CommitResult, ServiceError> {
        let account = self.caller.account;
        let command = change.authored_by(account.as_u64(), policy_authors(&self.caller, account));
        Box::pin(self.cx.commit_to_directory(&self.caller, command)).await
    }

    /// Returns a string member, if the operation has it and the request sets it.
    fn text(&self, member: &str) -> Option<&str> {
        self.input.probe(member).and_then(Value::as_text)
    }

    fn resource_ids(&self) -> impl Iterator<Item = &str> {
        RESOURCE_MEMBERS.into_iter().filter_map(|member| self.text(member))
    }

    /// Returns the resources that the request names, or else `*`.
    fn resources(&self) -> Vec<TargetResource> {
        let has_ids = self.resource_ids().next().is_some();
        let Some(organization) = self.organization().ok().filter(|_| has_ids) else {
            return vec![TargetResource::wildcard()];
        };
        let resolve = |id: &str| {
            let arn = if id.starts_with("p-") {
                let policy_type = organization.policy(id).map(ControlPolicy::policy_type);
                let policy_type = policy_type.unwrap_or(ControlPolicyType::ServiceControl);
                organization.record().policy_arn(policy_type, id)
            } else {
                organization.record().target_arn(id)
            };
            // Other members could otherwise discover tags with conditions in their own policies.
            let is_readable = organization.is_readable_by(self.caller.account);
            let tags = if is_readable { organization.tags(id) } else { &[] };
            TargetResource::from_trusted_arn(&arn).with_tags(tags)
        };
        self.resource_ids().map(resolve).collect()
    }

    /// Returns the type in the request, or else that of the policy that it names.
    fn policy_type(&self) -> Option<&str> {
        POLICY_TYPE_MEMBERS.into_iter().find_map(|member| self.text(member)).or_else(|| {
            let organization = self.organization().ok()?;
            let policy = self.resource_ids().find_map(|id| organization.policy(id))?;
            Some(policy.policy_type().aws_name())
        })
    }

    fn check(&self, action: &str, resources: Vec<TargetResource>) -> Result<(), ServiceError> {
        let (tags, removed) = read_tag_changes(self.input);
        let keys = [
            ("organizations:PolicyType", self.policy_type()),
            ("organizations:ServicePrincipal", self.text("ServicePrincipal")),
        ];
        let permission = |resource| {
            let mut permission = RequiredPermission::new(action, resource);
            for (key, value) in keys {
                if let Some(value) = value {
                    permission = permission.with(key, value);
                }
            }
            self.view.with_resource_organization(permission.with_request_tags(&tags, &removed))
        };
        let required: Vec<_> = resources.into_iter().map(permission).collect();
        self.cx.authorize_with(|| check_permissions(&self.caller, &required))
    }
}

/// Returns AWS's denial, followed by the `rule` that causes it.
pub(super) fn denied(rule: &str) -> ApiError {
    let message = format!("{} {rule}", Rejection::from(OrganizationError::AccessDenied));
    ServiceError::new(Reason::AccessDenied, message).into()
}

/// Authorizes and commits a change whose operation has no output.
pub(super) async fn commit(
    cx: &Context,
    input: &Fields,
    change: OrganizationChange,
) -> Result<Fields, ApiError> {
    Access::write(cx, input).await?.commit(change).await?;
    Ok(Fields::new())
}

/// Authorizes the request's own operation and `operations`, such as `ListRoots`, on `*`. Returns a
/// view in which the caller's account may read its organization.
///
/// # Errors
/// `AccessDenied`, or `AWSOrganizationsNotInUseException` if the account is in no organization.
pub async fn read_all(cx: &Context, operations: &[&str]) -> Result<ReadView, ApiError> {
    let input = Fields::new();
    let access = Access::read(cx, &input).await?;
    for name in operations {
        access.check(&format!("organizations:{name}"), access.resources())?;
    }
    access.organization()?;
    Ok(access.view)
}
