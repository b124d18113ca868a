//! AWS's access denied message.

use crate::{Decision, Effect, PolicySource, PrincipalKind, Request};

impl Decision {
    /// Returns AWS's access denied message for this request, or `None` if it is allowed. For an
    /// explicit deny, the message includes the policy's ARN if it has one, as in AWS since 2026.
    pub fn access_denied_message(&self, request: &Request<'_>) -> Option<String> {
        let policy_type = self.policy_type?;
        let action = request.action;
        let caller = match request.principal.kind {
            PrincipalKind::Anonymous => "anonymous",
            _ => &request.principal.arn,
        };
        let resource_clause = if request.named_resource() == "*" {
            String::new()
        } else {
            format!(" on resource: {}", request.resource)
        };
        let reason = match self.effect {
            Effect::Allow => return None,
            Effect::ImplicitDeny => format!("because no {policy_type} allows the {action} action"),
            Effect::ExplicitDeny => {
                let policy = self.statements.first().and_then(|found| found.policy.source().arn());
                let named = policy.map_or_default(|arn| format!(": {arn}"));
                format!("with an explicit deny in {}{named}", policy_type.with_article())
            }
        };
        Some(format!(
            "User: {caller} is not authorized to perform: {action}{resource_clause} {reason}"
        ))
    }
}

impl PolicySource {
    /// Returns the policy's ARN. Inline, trust and session policies have none.
    pub fn arn(&self) -> Option<&str> {
        match self {
            Self::Managed(arn) | Self::Boundary(arn) => Some(arn.as_str()),
            Self::ServiceControl(id) | Self::ResourceControl(id) => {
                id.starts_with("arn:").then_some(&**id)
            }
            _ => None,
        }
    }

    /// Returns `true` for AWS managed policies, which cannot be edited.
    pub(crate) fn is_aws_managed(&self) -> bool {
        match self {
            Self::Managed(arn) | Self::Boundary(arn) => arn.account() == "aws",
            // AWS's default organization policies are identified by name.
            Self::ServiceControl(id) => id.ends_with("FullAWSAccess"),
            Self::ResourceControl(id) => id.ends_with("RCPFullAWSAccess"),
            _ => false,
        }
    }
}
