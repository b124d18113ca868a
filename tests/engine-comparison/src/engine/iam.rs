//! iam-rs, which reads AWS policy JSON directly.

use std::error::Error;

use iam_rs::{
    Arn, Context, Decision, IAMPolicy, IAMRequest, PolicyEvaluator, Principal, PrincipalId,
};

use super::Engine;
use crate::{policy::Policy, workload::TestRequest};

/// The iam-rs evaluator with default options.
pub(super) struct Iam {
    evaluator: PolicyEvaluator,
}

impl Engine for Iam {
    const NAME: &'static str = "iam-rs 0.8";
    type Source = Vec<String>;
    type Request = IAMRequest;

    fn translate(policies: &[Policy]) -> Vec<String> {
        policies.iter().map(Policy::to_json).collect()
    }

    fn load(source: &Vec<String>) -> Result<Self, Box<dyn Error>> {
        let policies: Result<Vec<_>, _> = source.iter().map(|t| IAMPolicy::from_json(t)).collect();
        Ok(Self { evaluator: PolicyEvaluator::with_policies(policies?) })
    }

    fn request(&self, input: &TestRequest) -> IAMRequest {
        let caller = PrincipalId::String("arn:aws:iam::123456789012:user/ada".to_owned());
        IAMRequest::new_with_context(
            Principal::Aws(caller),
            input.action,
            Arn::parse(&input.resource).expect("workload ARNs are valid"),
            Context::new()
                .with_string("aws:RequestedRegion", input.region)
                .with_string("aws:SourceIp", input.address.as_str())
                .with_boolean("aws:MultiFactorAuthPresent", input.mfa),
        )
    }

    fn decide(&mut self, request: &IAMRequest) -> bool {
        self.evaluator.evaluate(request).is_ok_and(|result| result.decision == Decision::Allow)
    }
}
