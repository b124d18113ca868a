//! The evaluator's decisions on a finite set of requests.

use std::sync::Arc;

use serde_json::Value;
use tidegate_policy::{
    AccountId, Action, CompiledPolicy, Context, Organization, PolicySet, Principal, PrincipalKind,
    Request, ResourceFacts, authorize,
};

use super::{
    policy::{ENTITIES, FULL, OPEN, ORGANIZATION, OUTSIDE, Policy, SERVICE},
    run::{list, text},
    world::{Form, Slot, World, arn, unique_id},
};

pub(super) const BUCKET: &str = "arn:aws:s3:::photos";
pub(super) const OBJECT: &str = "arn:aws:s3:::photos/ada";

type Levels = Vec<Vec<Arc<CompiledPolicy>>>;

/// A principal with its own policies and its SCPs.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) principal: Principal,
    pub(super) policies: PolicySet,
    /// Whether the principal is in the input.
    pub(super) is_member: bool,
}

/// An action on a resource, with the policies of the resource's side.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) action: Action,
    pub(super) resource: String,
    pub(super) owner: String,
    pub(super) policy: Option<Arc<CompiledPolicy>>,
    pub(super) rcps: Levels,
    pub(super) facts: ResourceFacts,
}

/// Returns the context of a request from the internet, and of one from `vpc-1`.
pub(super) fn contexts() -> [Context; 2] {
    [Context::default(), Context::default().with("aws:SourceVpc", "vpc-1")]
}

impl Caller {
    /// Creates a caller whose own account allows it everything.
    pub(super) fn unrestricted(principal: Principal) -> Self {
        let policies = PolicySet { identity: vec![FULL.compiled()], ..PolicySet::default() };
        Self { principal, policies, is_member: false }
    }

    /// Returns the name in results. A session has the ARN of its role.
    pub(super) fn name(&self) -> &str {
        if self.is(PrincipalKind::Anonymous) { "anonymous" } else { &self.principal.entity_arn }
    }

    pub(super) fn account(&self) -> &str {
        self.principal.account.as_ref().map_or("", AccountId::as_str)
    }

    pub(super) fn is(&self, kind: PrincipalKind) -> bool {
        self.principal.kind == kind
    }

    /// Returns `false` if the service rejects the request before it evaluates any policy.
    pub(super) fn can_send(&self, target: &Target) -> bool {
        match target.action.service() {
            "sts" => !self.is(PrincipalKind::Root) && !self.is(PrincipalKind::Anonymous),
            "iam" => self.account() == target.owner,
            _ => true,
        }
    }

    pub(super) fn is_allowed(&self, target: &Target, context: &Context) -> bool {
        let mut set = self.policies.clone();
        set.resource.clone_from(&target.policy);
        set.resource_control.clone_from(&target.rcps);
        let request = Request {
            resource_account: Some(target.owner.parse().unwrap()),
            resource_facts: Some(&target.facts),
            ..Request::new(&self.principal, &target.action, &target.resource, context)
        };
        authorize(&set, &request).is_allowed()
    }

    /// Like [`Self::is_allowed`], if other accounts share the resources that have no known policy.
    pub(super) fn is_allowed_if_shared(&self, target: &Target, context: &Context) -> bool {
        if target.policy.is_some() || self.account() == target.owner {
            return self.is_allowed(target, context);
        }
        self.is_allowed(&Target { policy: Some(OPEN.compiled()), ..target.clone() }, context)
    }

    pub(super) fn describe(&self, target: &Target) -> String {
        let Target { action, resource, owner, .. } = target;
        format!("{} on {resource} of {owner} by {}", action.as_str(), self.name())
    }
}

impl Target {
    /// Returns `true` if the resource can have a policy that no export contains.
    pub(super) fn is_data(&self) -> bool {
        !matches!(self.action.service(), "iam" | "sts")
    }
}

impl World {
    fn levels(&self, slot: Slot, account: &str) -> Levels {
        let full: &Policy = if slot == Slot::Scp { &FULL } else { &OPEN };
        let level = |policy: &Policy| {
            let mut level = vec![policy.compiled()];
            level.extend((!policy.has_allow()).then(|| full.compiled()));
            level
        };
        self.guardrails(slot, account).into_iter().map(level).collect()
    }

    fn position(&self, account: &str) -> Option<Arc<Organization>> {
        self.path(account).map(|path| Arc::new(Organization::new(ORGANIZATION, &path)))
    }

    /// Returns the caller for `root` or for one of [`ENTITIES`].
    pub(super) fn caller(&self, account: &str, entity: &str) -> Caller {
        let id: AccountId = account.parse().unwrap();
        let mut principal = match entity.split_once('/') {
            None => Principal::root(id),
            Some(("user", name)) => Principal::user(id, "/", name, &unique_id(account, entity)),
            Some((_, name)) => {
                Principal::role_session(id, "/", name, &unique_id(account, entity), "s1")
            }
        };
        if entity != "root" {
            principal = principal.with_tags(self.team(entity).map(|team| ("team", team)));
        }
        if !self.has_account(account) {
            return Caller::unrestricted(principal);
        }
        principal.organization = self.position(account);
        let own = |slot| self.policy(slot, &arn(account, entity)).map(Policy::compiled);
        let policies = PolicySet {
            identity: [Slot::Inline, Slot::Managed, Slot::Group]
                .into_iter()
                .filter_map(own)
                .collect(),
            boundary: own(Slot::Boundary),
            service_control: self.levels(Slot::Scp, account),
            ..PolicySet::default()
        };
        Caller { principal, policies, is_member: true }
    }

    pub(super) fn members(&self) -> Vec<Caller> {
        let mut members = Vec::new();
        for account in self.accounts() {
            members.push(self.caller(account, "root"));
            members.extend(ENTITIES.map(|entity| self.caller(account, entity)));
        }
        members
    }

    /// Returns the members, and some callers from outside.
    pub(super) fn callers(&self) -> Vec<Caller> {
        let mut callers = self.members();
        callers.extend(["user/ada", "role/deploy"].map(|entity| self.caller(OUTSIDE, entity)));
        callers.extend(
            [Principal::service(SERVICE), Principal::anonymous()].map(Caller::unrestricted),
        );
        callers
    }

    pub(super) fn target(&self, action: &str, resource: &str, owner: &str) -> Target {
        let trust = self.policy(Slot::Trust, resource).filter(|_| action.starts_with("sts:"));
        Target {
            action: Action::parse(action).unwrap(),
            resource: resource.to_owned(),
            owner: owner.to_owned(),
            policy: trust.map(Policy::compiled),
            rcps: self.levels(Slot::Rcp, owner),
            facts: ResourceFacts { organization: self.position(owner), ..ResourceFacts::default() },
        }
    }

    pub(super) fn targets(&self, owner: &str) -> Vec<Target> {
        let all = [
            ("s3:GetObject", OBJECT.to_owned()),
            ("s3:PutObject", format!("{BUCKET}/other")),
            ("sqs:SendMessage", format!("arn:aws:sqs:us-east-1:{owner}:jobs")),
            ("docs:Read", format!("arn:aws:docs::{owner}:document/a")),
            ("sts:AssumeRole", arn(owner, "role/deploy")),
            ("iam:PutUserPolicy", arn(owner, "user/ada")),
            ("iam:CreateAccessKey", arn(owner, "user/bob")),
        ];
        let targets = all.iter().map(|(action, resource)| self.target(action, resource, owner));
        targets.filter(|target| target.is_data() || self.has_account(owner)).collect()
    }

    /// Returns the caller of an example request, unless the output says too little to rebuild it.
    pub(super) fn witness_caller(&self, witness: &Value) -> Option<Caller> {
        let name = text(&witness["principal"]);
        let is_named =
            |member: &Caller| name.starts_with(member.principal.arn.trim_end_matches("s1"));
        let Some(mut member) = self.members().into_iter().find(is_named) else {
            return witness_caller(witness).filter(|caller| !self.has_account(caller.account()));
        };
        // A session tag can replace a role's tag, but cannot remove it.
        let has_session_tag = member.is(PrincipalKind::AssumedRole)
            && witness["context"]["aws:PrincipalTag/team"].is_string();
        if self.form == Form::Directory || has_session_tag {
            member.principal = with_witness_tags(member.principal, witness);
        }
        (self.has_organization || witness["context"]["aws:PrincipalOrgID"].is_null())
            .then_some(member)
    }
}

/// Returns the caller of an example request, without restrictions. The output omits the paths of
/// roles and organizations, so a caller that has either cannot be rebuilt.
pub(super) fn witness_caller(witness: &Value) -> Option<Caller> {
    let name = text(&witness["principal"]);
    let principal = match (AccountId::in_arn(name), name.split_once(":user/")) {
        _ if !witness["context"]["aws:PrincipalOrgID"].is_null() => return None,
        (Some(id), Some((_, user))) if !user.contains('/') => {
            Principal::user(id, "/", user, "AIDA")
        }
        (Some(id), _) if name == arn(id.as_str(), "root") => Principal::root(id),
        _ if name == "*" => Principal::anonymous(),
        _ if name == SERVICE => Principal::service(name),
        _ => return None,
    };
    Some(Caller::unrestricted(with_witness_tags(principal, witness)))
}

fn with_witness_tags(principal: Principal, witness: &Value) -> Principal {
    let team = witness["context"]["aws:PrincipalTag/team"].as_str();
    principal.with_tags(team.map(|team| ("team", team)))
}

pub(super) fn witness_context(witness: &Value) -> Context {
    let mut context = Context::default();
    for (key, value) in witness["context"].as_object().unwrap() {
        if let Some(value) = value.as_str() {
            context.insert(key, value);
        } else {
            context.insert(key, list(value).iter().map(|v| text(v).to_owned()).collect::<Vec<_>>());
        }
    }
    context
}
