//! Checks that `review` fails for every change that gives an outsider a new request.

use serde_json::{Value, json};
use tidegate_policy::{PolicyKind, PolicySet, Principal};

use super::{
    export,
    oracle::{Caller, OBJECT, Target, contexts},
    policy::{FULL, HOME, OUTSIDE, Policy, SERVICE, SIBLING},
    run::{FINDING, Run, UNKNOWN, list},
    world::{Form, World, arn},
};

/// Reviews changes to a bucket policy, with [`SIBLING`] declared as trusted.
pub(super) fn bucket_policy(run: &mut Run) {
    let world = World::random(run, Form::Account);
    let flags = format!("--account account.json {}", export::write(run, &world, "account.json"));
    run.write("trusted.json", &json!({"accounts": [SIBLING]}).to_string());
    let review = Review { world, args: format!("review plan.json --trusted trusted.json {flags}") };

    let random = Policy::random(run, PolicyKind::Resource);
    let edited = random.edited(run);
    review.check(run, &random, &edited);

    // Random edits seldom affect only the trusted account, so these are made on purpose.
    let unconditional = json!({
        "Effect": "Allow",
        "Principal": {"AWS": arn(SIBLING, "root")},
        "Action": "s3:GetObject",
        "Resource": "*",
    });
    let mut conditional = unconditional.clone();
    conditional["Condition"] = json!({"StringEquals": {"aws:SourceVpc": "vpc-1"}});
    let mut own = unconditional.clone();
    own["Principal"]["AWS"] = arn(HOME, "root").into();
    let policy = |statement: &Value| Policy::new(PolicyKind::Resource, vec![statement.clone()]);
    review.check(run, &policy(&own), &policy(&conditional));
    review.check(run, &policy(&conditional), &policy(&unconditional));

    let further = edited.edited(run);
    review.check_acceptance(run, &random, &edited, &further);
}

/// Reviews a change to an SCP whose accounts are not in the input.
pub(super) fn guardrail(run: &mut Run) {
    let before = Policy::random(run, PolicyKind::ServiceControl);
    let after = before.edited(run);
    let values = |policy: &Policy| {
        let content = policy.text();
        json!({"id": "p-1", "name": "a", "type": "SERVICE_CONTROL_POLICY", "content": content})
    };
    run.write("plan.json", &plan("aws_organizations_policy", &values(&before), &values(&after)));
    let output = run.analyze(&format!("review plan.json --account-id {HOME} --fail-on guardrail"));

    let world = World::random(run, Form::Account);
    let under = |scp: &Policy, principal: &Principal| {
        let mut level = vec![scp.compiled()];
        level.extend((!before.has_allow() && !after.has_allow()).then(|| FULL.compiled()));
        let caller = Caller::unrestricted(principal.clone());
        let policies = PolicySet { service_control: vec![level], ..caller.policies.clone() };
        Caller { policies, ..caller }
    };
    for member in world.members() {
        let old = under(&before, &member.principal);
        let new = under(&after, &member.principal);
        for target in world.targets(HOME) {
            let is_gained = contexts()
                .iter()
                .any(|c| new.is_allowed(&target, c) && !old.is_allowed(&target, c));
            assert!(!is_gained || output.code == FINDING, "missed {}", new.describe(&target));
        }
    }
    run.count(if output.code == 0 { "proof" } else { "finding" });
}

struct Review {
    world: World,
    args: String,
}

impl Review {
    fn check(&self, run: &mut Run, before: &Policy, after: &Policy) {
        write_bucket_plan(run, before, after);
        let output = run.analyze(&self.args);
        let is_blocked = matches!(output.code, FINDING | UNKNOWN);
        assert!(is_blocked || output.code == 0, "exit code {}: {}", output.code, output.stderr);

        for caller in self.outsiders() {
            let gains = self.gains(&caller, &[before], after, None);
            assert!(is_blocked || !gains, "missed new access for {}", caller.name());
        }
        let unconditional = without_restrictions(before);
        for entity in ["user/ada", "role/deploy"] {
            let caller = self.world.caller(SIBLING, entity);
            let is_loosened = self.gains(&caller, &[before], after, Some(&unconditional));
            assert!(is_blocked || !is_loosened, "excused a dropped condition for {entity}");
            if !is_blocked && self.gains(&caller, &[before], after, None) {
                assert!(!list(&output.json["findings"]).is_empty(), "no finding for {entity}");
                run.count("trusted");
            }
        }
        run.count(if is_blocked { "finding" } else { "proof" });
    }

    /// Accepts the change to `accepted`, and checks that this does not hide more in `further`.
    fn check_acceptance(
        &self,
        run: &mut Run,
        before: &Policy,
        accepted: &Policy,
        further: &Policy,
    ) {
        let args = format!("{} --accepted accepted.json", self.args);
        write_bucket_plan(run, before, accepted);
        run.analyze(&format!("{args} --update-accepted"));
        write_bucket_plan(run, before, further);
        let output = run.analyze(&args);
        for caller in self.outsiders() {
            let gains = self.gains(&caller, &[before, accepted], further, None);
            assert!(output.code != 0 || !gains, "an acceptance hid {}", caller.name());
        }
    }

    fn outsiders(&self) -> Vec<Caller> {
        vec![
            self.world.caller(OUTSIDE, "user/ada"),
            self.world.caller(OUTSIDE, "role/deploy"),
            Caller::unrestricted(Principal::anonymous()),
            // None of the requests has a source, so the service can act for anyone.
            Caller::unrestricted(Principal::service(SERVICE)),
        ]
    }

    /// Returns `true` if `caller` has a request that `new` and `also` allow, and none of `old`.
    fn gains(&self, caller: &Caller, old: &[&Policy], new: &Policy, also: Option<&Policy>) -> bool {
        let targets = ["s3:GetObject", "s3:PutObject"].map(|a| self.world.target(a, OBJECT, HOME));
        for (target, context) in targets.iter().flat_map(|t| contexts().map(|c| (t, c))) {
            let allows = |policy: &Policy| {
                let target = Target { policy: Some(policy.compiled()), ..target.clone() };
                caller.is_allowed(&target, &context)
            };
            if allows(new) && also.is_none_or(allows) && !old.iter().copied().any(allows) {
                return true;
            }
        }
        false
    }
}

/// Returns the allows of a policy without their conditions. A policy without an allow is kept.
fn without_restrictions(policy: &Policy) -> Policy {
    let mut statements = policy.statements.clone();
    if policy.has_allow() {
        statements.retain(|statement| statement["Effect"] == "Allow");
        for statement in &mut statements {
            statement.as_object_mut().unwrap().remove("Condition");
        }
    }
    Policy::new(policy.kind, statements)
}

fn write_bucket_plan(run: &Run, before: &Policy, after: &Policy) {
    let values =
        |policy: &Policy| json!({"id": "photos", "bucket": "photos", "policy": policy.text()});
    run.write("plan.json", &plan("aws_s3_bucket_policy", &values(before), &values(after)));
}

/// Returns the output of `terraform show -json` for an update to one resource.
fn plan(resource_type: &str, before: &Value, after: &Value) -> String {
    let change = json!({
        "address": format!("{resource_type}.main"),
        "mode": "managed",
        "type": resource_type,
        "name": "main",
        "provider_name": "registry.terraform.io/hashicorp/aws",
        "change": {"actions": ["update"], "before": before, "after": after, "after_unknown": {}},
    });
    let plan = json!({
        "format_version": "1.2",
        "terraform_version": "1.15.5",
        "planned_values": {"root_module": {}},
        "configuration": {"root_module": {}},
        "resource_changes": [change],
        "complete": true,
        "errored": false,
    });
    plan.to_string()
}
