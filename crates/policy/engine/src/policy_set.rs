//! The set of policies that apply to a request.

use std::sync::Arc;

use crate::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, PolicyType, Request, StatementEffect,
    type_results::{EvalContext, TypeResult, TypeResults},
};

/// All policies that apply to a request, by type.
///
/// ```
/// use tidegate_policy::*;
///
/// # let compile = |text: &str, kind, source| -> Result<_, PolicyError> {
/// #     let document = PolicyDocument::parse(text, kind)?;
/// #     Ok(std::sync::Arc::new(CompiledPolicy::compile(source, &document)))
/// # };
/// let all = r#"{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;
/// let only_s3 = r#"{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}}"#;
/// let scp = |text, id: &str| {
///     compile(text, PolicyKind::ServiceControl, PolicySource::ServiceControl(id.into()))
/// };
/// let set = PolicySet {
///     identity: vec![compile(all, PolicyKind::Identity, PolicySource::Session(0))?],
///     // The organization root allows everything, but the account allows only S3.
///     service_control: vec![vec![scp(all, "p-FullAWSAccess")?], vec![scp(only_s3, "p-s3")?]],
///     ..PolicySet::default()
/// };
/// let ada = Principal::user("123456789012".parse()?, "/", "ada", "AIDA1234567890EXAMPLE");
/// let (action, context) = (Action::parse("ec2:RunInstances")?, Context::default());
/// let decision = authorize(&set, &Request::new(&ada, &action, "*", &context));
/// assert_eq!(decision.policy_type, Some(PolicyType::ServiceControl));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct PolicySet {
    /// Policies of the user and its groups, or of the role.
    pub identity: Vec<Arc<CompiledPolicy>>,
    /// The permissions boundary.
    pub boundary: Option<Arc<CompiledPolicy>>,
    /// Session policies, or `None` if the session has none.
    pub session: Option<Vec<Arc<CompiledPolicy>>>,
    /// The resource-based policy, or the trust policy of the role being assumed.
    pub resource: Option<Arc<CompiledPolicy>>,
    /// The SCPs of the caller's account, one list per level: the root, each organizational unit,
    /// and the account. Every level must allow. Empty outside an organization and for its
    /// management account. More than 64 levels always deny.
    pub service_control: Vec<Vec<Arc<CompiledPolicy>>>,
    /// The RCPs of the resource's account, by level, each including `RCPFullAWSAccess`. Empty
    /// outside an organization and for its management account.
    pub resource_control: Vec<Vec<Arc<CompiledPolicy>>>,
    /// The VPC endpoint policy. `None` if the request used no endpoint, or one with full access.
    pub endpoint: Option<Arc<CompiledPolicy>>,
}

impl PolicySet {
    /// Builds each policy's index now, so that the first [`crate::authorize`] call does not pay for
    /// it. Not needed for composed policies.
    pub fn prepare(&self) {
        self.all().for_each(|policy| policy.prepare());
    }

    /// Iterates over the policies of all types.
    pub fn all(&self) -> impl Iterator<Item = &Arc<CompiledPolicy>> {
        let levels = self.service_control.iter().chain(&self.resource_control);
        let lists = levels.chain(self.session.iter()).chain([&self.identity]);
        let single = self.boundary.iter().chain(&self.resource).chain(&self.endpoint);
        lists.flatten().chain(single)
    }

    /// Returns `true` if any policy has a condition or a variable. Otherwise, decisions do not
    /// depend on the request context.
    pub fn uses_context(&self) -> bool {
        self.all().any(|policy| policy.uses_context())
    }

    /// Like [`Self::uses_context`], for only the statements that cover the request's action.
    pub fn uses_context_for_action(&self, request: &Request<'_>) -> bool {
        let mut statements = self.all().flat_map(|policy| policy.statements());
        statements.any(|statement| statement.uses_context() && statement.covers_action(request))
    }

    /// Returns the policy groups of a type, with the organization level for SCPs and RCPs. Every
    /// other type has one group, which is empty if the type is absent.
    pub(crate) fn groups(
        &self,
        policy_type: PolicyType,
    ) -> impl Iterator<Item = (Option<usize>, &[Arc<CompiledPolicy>])> {
        let (levels, list): (&[Vec<_>], Option<&[_]>) = match policy_type {
            PolicyType::ServiceControl => (&self.service_control, None),
            PolicyType::ResourceControl => (&self.resource_control, None),
            PolicyType::Identity => (&[], Some(&self.identity)),
            PolicyType::Boundary => (&[], Some(self.boundary.as_slice())),
            PolicyType::Session => (&[], Some(self.session.as_deref().unwrap_or_default())),
            PolicyType::Resource | PolicyType::Trust => (&[], Some(self.resource.as_slice())),
            PolicyType::VpcEndpoint => (&[], Some(self.endpoint.as_slice())),
        };
        let levels = levels.iter().enumerate().map(|(level, list)| (Some(level), &**list));
        levels.chain(list.map(|list| (None, list)))
    }

    /// Returns `true` if the set has this type. An empty list of policies counts, and allows
    /// nothing.
    pub(crate) fn has(&self, policy_type: PolicyType) -> bool {
        match policy_type {
            PolicyType::ServiceControl => !self.service_control.is_empty(),
            PolicyType::ResourceControl => !self.resource_control.is_empty(),
            PolicyType::Identity => true,
            PolicyType::Boundary => self.boundary.is_some(),
            PolicyType::Session => self.session.is_some(),
            PolicyType::Resource | PolicyType::Trust => self.resource.is_some(),
            PolicyType::VpcEndpoint => self.endpoint.is_some(),
        }
    }

    /// Indexes the policies that are evaluated separately even in a composed set.
    pub(crate) fn prepare_standalone(&self) {
        let session = self.session.iter().flatten();
        session.chain(&self.resource).chain(&self.endpoint).for_each(|policy| policy.prepare());
    }

    pub(crate) fn eval_context<'a>(&self, request: &'a Request<'a>) -> EvalContext<'a> {
        EvalContext { request, has_boundary: self.boundary.is_some() }
    }

    pub(crate) fn evaluate<'a>(&'a self, request: &'a Request<'a>) -> TypeResults<'a> {
        let eval = self.eval_context(request);
        let mut results = TypeResults::new(self.resource.as_ref());
        results.identity = TypeResult::evaluate_each(&self.identity, eval);
        results.boundary = self.boundary.as_ref().map(|policy| evaluate_one(policy, eval));
        results.evaluate_levels(&self.service_control, &self.resource_control, eval);
        results.session =
            self.session.as_ref().map(|policies| TypeResult::evaluate_each(policies, eval));
        self.evaluate_resource(&mut results, self.resource.as_ref(), eval);
        results
    }

    /// Evaluates the VPC endpoint policy and `resource`.
    pub(crate) fn evaluate_resource<'a>(
        &'a self,
        results: &mut TypeResults<'a>,
        resource: Option<&'a Arc<CompiledPolicy>>,
        eval: EvalContext<'a>,
    ) {
        results.endpoint = self.endpoint.as_ref().map(|policy| evaluate_one(policy, eval));
        results.resource = resource.map(|policy| evaluate_one(policy, eval));
    }
}

const RCP_FULL_ACCESS: &str = r#"{"Version": "2012-10-17", "Statement":
  {"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"}}"#;

/// Adds `RCPFullAWSAccess` to each level that lists only denying policies. AWS attaches it to every
/// level, and it cannot be detached.
pub fn with_rcp_full_access(
    mut levels: Vec<Vec<Arc<CompiledPolicy>>>,
) -> Vec<Vec<Arc<CompiledPolicy>>> {
    for level in levels.iter_mut().filter(|level| !level.is_empty()) {
        let mut statements = level.iter().flat_map(|policy| policy.statements());
        if statements.all(|statement| statement.effect == StatementEffect::Deny)
            && let Ok(document) =
                PolicyDocument::parse(RCP_FULL_ACCESS, PolicyKind::ResourceControl)
        {
            let source = PolicySource::ResourceControl("p-RCPFullAWSAccess".into());
            level.push(Arc::new(CompiledPolicy::compile(source, &document)));
        }
    }
    levels
}

fn evaluate_one<'a>(policy: &'a Arc<CompiledPolicy>, eval: EvalContext<'a>) -> TypeResult<'a> {
    TypeResult::evaluate_each(core::slice::from_ref(policy), eval)
}
