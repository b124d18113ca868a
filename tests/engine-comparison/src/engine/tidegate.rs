//! Tidegate's evaluator, with composed and per-policy indexes.

use std::{error::Error, sync::Arc, time::Duration};

use tidegate_policy::{
    Action, CompiledPolicy, ComposedPolicies, Context, Effect, PolicyDocument, PolicyKind,
    PolicySet, PolicySource, Principal, Request, SessionContext, UnixMillis, authorize,
};

use super::Engine;
use crate::{policy::Policy, workload::TestRequest};

/// A request without its caller.
pub(super) struct RequestParts {
    action: Action,
    resource: String,
    context: Context,
    mfa: bool,
}

fn request_parts(input: &TestRequest) -> RequestParts {
    RequestParts {
        action: Action::parse(input.action).expect("workload actions are valid"),
        resource: input.resource.clone(),
        context: Context::default()
            .with("aws:RequestedRegion", input.region)
            .with("aws:SourceIp", input.address.as_str()),
        mfa: input.mfa,
    }
}

/// One user with and without MFA. Tidegate reads MFA from the session, never from the request
/// context.
struct Callers {
    with_mfa: Principal,
    without_mfa: Principal,
}

impl Callers {
    fn new() -> Self {
        let account = "123456789012".parse().expect("the account ID has 12 digits");
        let user = Principal::user(account, "/", "ada", "AIDAADA0000000000000");
        let session = SessionContext::new(UnixMillis(1_767_225_600_000));
        let with_mfa = session.clone().with_mfa(Duration::from_secs(60));
        Self {
            with_mfa: user.clone().with_session(with_mfa),
            without_mfa: user.with_session(session),
        }
    }

    fn request<'a>(&'a self, parts: &'a RequestParts) -> Request<'a> {
        let caller = if parts.mfa { &self.with_mfa } else { &self.without_mfa };
        Request::new(caller, &parts.action, &parts.resource, &parts.context)
    }
}

fn compile_set(texts: &[String]) -> Result<PolicySet, Box<dyn Error>> {
    let mut set = PolicySet::default();
    for text in texts {
        let document = PolicyDocument::parse(text, PolicyKind::Identity)?;
        set.identity.push(Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document)));
    }
    Ok(set)
}

fn texts(policies: &[Policy]) -> Vec<String> {
    policies.iter().map(Policy::to_json).collect()
}

/// All policies in one index.
pub(super) struct Composed {
    policies: ComposedPolicies,
    callers: Callers,
}

impl Engine for Composed {
    const NAME: &'static str = "**Tidegate, composed**";
    type Source = Vec<String>;
    type Request = RequestParts;

    fn translate(policies: &[Policy]) -> Vec<String> {
        texts(policies)
    }

    fn load(source: &Vec<String>) -> Result<Self, Box<dyn Error>> {
        Ok(Self { policies: ComposedPolicies::new(compile_set(source)?), callers: Callers::new() })
    }

    fn request(&self, input: &TestRequest) -> RequestParts {
        request_parts(input)
    }

    fn decide(&mut self, parts: &RequestParts) -> bool {
        self.policies.authorize(&self.callers.request(parts)).is_allowed()
    }
}

/// Like [`Composed`], but returns only allow or deny, as the other engines do.
pub(super) struct EffectOnly(Composed);

impl Engine for EffectOnly {
    const NAME: &'static str = "**Tidegate, effect only**";
    type Source = Vec<String>;
    type Request = RequestParts;

    fn translate(policies: &[Policy]) -> Vec<String> {
        texts(policies)
    }

    fn load(source: &Vec<String>) -> Result<Self, Box<dyn Error>> {
        Composed::load(source).map(Self)
    }

    fn request(&self, input: &TestRequest) -> RequestParts {
        request_parts(input)
    }

    fn decide(&mut self, parts: &RequestParts) -> bool {
        let Composed { policies, callers } = &self.0;
        policies.effect(&callers.request(parts)) == Effect::Allow
    }
}

/// One index per policy.
pub(super) struct PerPolicy {
    policies: PolicySet,
    callers: Callers,
}

impl Engine for PerPolicy {
    const NAME: &'static str = "**Tidegate, per policy**";
    type Source = Vec<String>;
    type Request = RequestParts;

    fn translate(policies: &[Policy]) -> Vec<String> {
        texts(policies)
    }

    fn load(source: &Vec<String>) -> Result<Self, Box<dyn Error>> {
        let policies = compile_set(source)?;
        policies.prepare();
        Ok(Self { policies, callers: Callers::new() })
    }

    fn request(&self, input: &TestRequest) -> RequestParts {
        request_parts(input)
    }

    fn decide(&mut self, parts: &RequestParts) -> bool {
        authorize(&self.policies, &self.callers.request(parts)).is_allowed()
    }
}
