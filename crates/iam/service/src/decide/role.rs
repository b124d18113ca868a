//! Decisions about assuming a role, using the same steps as `AssumeRole`.
//!
//! For a role in another account, a decision reveals only what calling `AssumeRole` would: whether
//! it succeeds, and the result of the principal's own policies. A missing role is indistinguishable
//! from one that does not trust the principal. A trust policy can contain an external ID, so the
//! same applies to an explanation of any role that the caller is not allowed to read.

use tidegate_base::AccountId;
use tidegate_model::{
    CallerRef, DUPLICATE_TAG_KEYS, RequiredPermission, TargetResource,
    permissions::is_resource_tag, record::Tag,
};
use tidegate_policy::{
    Action, Context, Effect, PolicyType, Principal, Request, WorkLimit,
    explain::{Check, CheckOutcome, Exemption},
    global_keys,
};

use super::evaluate::{Evaluation, Verdict, first_value, implicit_deny};
use crate::{
    Reason, ServiceError,
    error::invalid,
    quarantine_status::check_not_quarantined,
    sts::{
        add_session_context_keys, attributes, check_not_root,
        trust::{
            ASSUME_ROLE, CROSS_ACCOUNT_STEPS, TargetRole, TrustCheck, is_granted, required_actions,
        },
    },
};

/// The condition keys that a caller of `AssumeRole` controls.
const PARAMETERS: [&str; 8] = [
    global_keys::MULTI_FACTOR_AUTH_AGE,
    global_keys::MULTI_FACTOR_AUTH_PRESENT,
    global_keys::REQUEST_TAG,
    global_keys::TAG_KEYS,
    "sts:externalid",
    "sts:rolesessionname",
    "sts:sourceidentity",
    "sts:transitivetagkeys",
];

fn parse(action: &str) -> Result<Action, ServiceError> {
    Action::parse(action).map_err(ServiceError::internal)
}

impl Evaluation<'_> {
    /// Decides `action`, one of the actions that `AssumeRole` checks. It is allowed only if the
    /// whole `AssumeRole` request would be.
    pub(super) fn on_role(&self, action: &'static str) -> Result<Verdict, ServiceError> {
        let is_own = AccountId::in_arn(self.resource) == Some(self.caller.account);
        let is_disclosed = is_own && (!self.is_explained || self.can_read_role()?);
        let mut context = self.role_context(is_own);
        let principal = self.principal(&context);
        let (mut actions, may_set_attributes) = match self.describe_session(&mut context) {
            Ok(actions) => (actions, Ok(())),
            Err(error) if error.reason == Reason::AccessDenied => (vec![ASSUME_ROLE], Err(error)),
            Err(error) => return Err(error),
        };
        if !actions.contains(&action) {
            actions.push(action);
        }
        if !is_disclosed {
            // The worst case is charged in advance, which also polls for cancellation.
            self.budget.spend(actions.len() * CROSS_ACCOUNT_STEPS as usize);
            self.budget.check()?;
        }
        let target = TargetRole::find(self.view, self.caller.account, &principal, self.resource)?;
        let trust = target.as_ref().map(|target| {
            target.check(
                self.view,
                self.caller,
                &principal,
                &self.subject.policies,
                context.clone(),
            )
        });
        let mut verdict = match &trust {
            Some(trust) if is_disclosed => self.disclosed(trust, &actions, action)?,
            trust => {
                let denied = first_denied_in_private(trust.as_ref(), &actions)?;
                self.undisclosed(&principal, &context, denied.unwrap_or(action), denied.is_none())?
            }
        };
        if let Some(target) = target.filter(|_| verdict.decision.is_allowed()) {
            let TargetRole { state, role, .. } = target;
            verdict = verdict.require(check_not_quarantined(self.view, state, &role.id, self.now));
        }
        // The last failure is reported, so these are in the reverse of the enforcement order.
        Ok(verdict
            .require(may_set_attributes)
            .require(check_not_root(&principal))
            .require(self.check_credentials("sts", "AssumeRole")))
    }

    /// Returns true if the caller is allowed `iam:GetRole` on the role.
    fn can_read_role(&self) -> Result<bool, ServiceError> {
        let Self { caller, resource, budget, .. } = *self;
        let role = TargetResource::by_arn(&caller.state, resource);
        caller.is_allowed(&RequiredPermission::new("iam:GetRole", role), budget)
    }

    /// Returns the condition keys of the request, without the role's tags.
    fn role_context(&self, is_own: bool) -> Context {
        if is_own {
            let mut context = Context::clone(&self.context);
            context.retain(|key| !is_resource_tag(key));
            return context;
        }
        // Made-up addresses or times would let the caller probe another account's trust policy, so
        // those keys come from the caller's actual request.
        let mut context = self.caller.context.clone();
        for (key, value) in self.context.iter() {
            if PARAMETERS.iter().any(|parameter| global_keys::is(key, parameter)) {
                context.insert(key, value.clone());
            }
        }
        context
    }

    /// Derives the new session's tags and source identity from `context` and from the subject's own
    /// session. Adds their condition keys, and returns the actions that they require.
    fn describe_session(&self, context: &mut Context) -> Result<Vec<&'static str>, ServiceError> {
        let tags: Vec<Tag> = context
            .iter()
            .filter_map(|(key, value)| {
                let key = global_keys::tag_name(key, global_keys::REQUEST_TAG)?.to_owned();
                Some(Tag { key, value: value.as_slice().first().cloned().unwrap_or_default() })
            })
            .collect();
        // `tags` replaces the context's tags below, so it must not lack any of them.
        let has_variant = |key: &str| self.context.tag_variants(key).next().is_some();
        if self
            .context
            .keys()
            .any(|key| global_keys::is(key, global_keys::REQUEST_TAG) && has_variant(key))
        {
            return Err(invalid(DUPLICATE_TAG_KEYS));
        }
        let unknown = CallerRef::default();
        let identity = first_value(context, "sts:SourceIdentity");
        let session = attributes(self.credentials.unwrap_or(&unknown), &tags, &[], identity)?;
        // `attributes` has limited the number of tags, and so the cost of this check.
        let has_tag = |key: &String| tags.iter().any(|tag| tag.key.eq_ignore_ascii_case(key));
        if !tags.is_empty()
            && let Some(keys) = self.context.get(global_keys::TAG_KEYS)
            && !keys.as_slice().iter().all(has_tag)
        {
            return Err(invalid("each key in aws:TagKeys needs a value in aws:RequestTag/KEY"));
        }
        add_session_context_keys(context, &tags, &[], &session.source_identity);
        Ok(required_actions(&session))
    }

    /// Returns the verdict on the first of `actions` that is denied, or else on `requested`.
    fn disclosed(
        &self,
        trust: &TrustCheck<'_>,
        actions: &[&str],
        requested: &str,
    ) -> Result<Verdict, ServiceError> {
        let mut reported = parse(requested)?;
        for action in actions {
            let action = parse(action)?;
            if !is_granted(&trust.authorize(&trust.request(&action, self.budget))) {
                reported = action;
                break;
            }
        }
        let guardrails = trust.memberships.guardrails();
        self.evaluate(Some(&trust.policies), &guardrails, &trust.request(&reported, self.budget))
    }

    /// Builds a verdict from `is_granted` and the policies of the subject and its organization,
    /// evaluated without the role's tags.
    fn undisclosed(
        &self,
        principal: &Principal,
        context: &Context,
        action: &str,
        is_granted: bool,
    ) -> Result<Verdict, ServiceError> {
        let action = parse(action)?;
        let request = Request::new(principal, &action, self.resource, context);
        let memberships = self.memberships(AccountId::in_arn(self.resource));
        let guardrails = memberships.guardrails().without_foreign_rcps();
        let mut verdict = self.evaluate(None, &guardrails, &request)?;
        // A suggestion claims to have been tried, which would reveal the trust policy.
        verdict.suggestion = None;
        let outcome = match (is_granted, verdict.decision.is_allowed()) {
            (true, true) => CheckOutcome::Allow,
            (true, false) => {
                // The subject's policies allow only because of the role's tags.
                let mut decision = implicit_deny(None);
                decision.effect = Effect::Allow;
                verdict = Verdict::new(decision, &request);
                CheckOutcome::Allow
            }
            (false, true) => {
                verdict.decision = implicit_deny(Some(PolicyType::Trust));
                verdict.message = verdict.decision.access_denied_message(&request);
                CheckOutcome::NotRequired(Exemption::Undisclosed)
            }
            (false, false) => CheckOutcome::NotRequired(Exemption::Undisclosed),
        };
        if self.is_explained {
            let check = Check { policy_type: PolicyType::Trust, outcome, groups: Vec::new() };
            let mut checks = verdict.checks.iter_mut();
            match checks.find(|check| check.policy_type == PolicyType::Resource) {
                Some(absent) => *absent = check,
                None => verdict.checks.push(check),
            }
        }
        Ok(verdict)
    }
}

/// Returns the first of `actions` that is denied; the first of all if there is no role.
///
/// As in `AssumeRole`, each action has its own work limit, and exceeding it denies. Charging the
/// actual work to the request's budget would reveal whether the role exists.
fn first_denied_in_private(
    trust: Option<&TrustCheck<'_>>,
    actions: &[&'static str],
) -> Result<Option<&'static str>, ServiceError> {
    for &name in actions {
        let (action, limit) = (parse(name)?, WorkLimit::new(u64::from(CROSS_ACCOUNT_STEPS)));
        let grants = |trust: &TrustCheck<'_>| {
            is_granted(&trust.authorize(&trust.request(&action, limit.budget())))
        };
        if !trust.is_some_and(grants) {
            return Ok(Some(name));
        }
    }
    Ok(None)
}
