//! Checks `explain` and `simulate`, which decide single requests.

use serde_json::json;
use tidegate_policy::{Context, PolicyKind, Principal, SessionContext};

use super::{
    export,
    oracle::{Caller, Target, contexts},
    policy::{HOME, OPEN, Policy, allow_all},
    run::{ALLOW_UNKNOWN, DENIED, FINDING, Run, UNKNOWN, USAGE},
    world::{Form, World, arn},
};

const CONTEXT_FLAGS: [&str; 2] = ["", "--context aws:SourceVpc=vpc-1"];
const ROLE_ID: &str = "AROAANOTHERIDEXAMPLE2";
const ATTEMPTS_MAX: usize = 5_000;

/// A request, and the flags that describe it.
struct Scenario {
    caller: Caller,
    target: Target,
    context: Context,
    flags: Vec<String>,
    /// The text of each policy, and the flag that takes its file.
    files: Vec<(&'static str, String)>,
}

impl Scenario {
    fn new(run: &mut Run, caller: Caller, mut target: Target) -> Self {
        let (index, mut files) = (usize::from(run.uses_flag()), Vec::new());
        let flags =
            vec![CONTEXT_FLAGS[index].to_owned(), format!("--resource-account {}", target.owner)];
        if target.is_data() && (run.uses_flag() || caller.account() != target.owner) {
            let policy = Policy::random(run, PolicyKind::Resource);
            files.push(("--resource-policy", policy.text().to_owned()));
            target.policy = Some(policy.compiled());
        }
        Self { caller, target, context: contexts()[index].clone(), flags, files }
    }

    fn is_allowed(&self) -> bool {
        self.caller.is_allowed(&self.target, &self.context)
    }

    /// Writes the policies, and returns the arguments of `command`.
    fn args(&self, run: &Run, command: &str) -> String {
        let mut flags = self.flags.clone();
        for (index, (flag, text)) in self.files.iter().enumerate() {
            run.write(&format!("policy{index}.json"), text);
            flags.push(format!("{flag} policy{index}.json"));
        }
        let (action, resource) = (self.target.action.as_str(), &self.target.resource);
        let flags = flags.join(" ");
        match command {
            "simulate" => format!("simulate --action {action} --resource {resource} {flags}"),
            _ => format!("explain {action} {resource} {flags}"),
        }
    }

    fn check(&self, run: &mut Run, command: &str) {
        let args = self.args(run, command);
        let code = run.analyze(&args).code;
        check_decision(run, code, self.is_allowed());
    }

    /// Adds a session policy and an endpoint policy, and attributes that only they test.
    fn add_session(&mut self, run: &mut Run) {
        let keys = Context::default().with("aws:SourceIdentity", "ada");
        let session = SessionContext::from_context(&keys).unwrap();
        self.caller.principal = self.caller.principal.clone().with_session(session);
        self.target.facts.tags.push(("stage".into(), "test".into()));
        self.flags
            .push("--session-key aws:SourceIdentity=ada --resource-tag stage=test".to_owned());
        let mut statement = allow_all();
        statement["Condition"] = json!({"StringEquals": {
            "aws:SourceIdentity": "ada",
            "aws:ResourceTag/stage": "test",
            "aws:PrincipalTag/team": "red",
            "aws:PrincipalArn": self.caller.name(),
            "aws:userid": format!("{ROLE_ID}:s1"),
        }});
        let session = Policy::new(PolicyKind::Session, vec![statement]).edited(run);
        let endpoint = OPEN.edited(run);
        self.caller.policies.session = Some(vec![session.compiled()]);
        self.caller.policies.endpoint = Some(endpoint.compiled());
        self.files.push(("--session-policy", session.text().to_owned()));
        self.files.push(("--endpoint-policy", endpoint.text().to_owned()));
    }
}

fn check_decision(run: &mut Run, code: i32, is_allowed: bool) {
    assert_eq!(code, if is_allowed { 0 } else { DENIED });
    run.count(if is_allowed { "allowed" } else { "denied" });
}

/// Describes a role session's request with flags alone.
fn session_request(run: &mut Run, world: &World, is_data: bool) -> Scenario {
    let mut caller = world.caller(HOME, "role/deploy");
    caller.principal = Principal {
        organization: caller.principal.organization.clone(),
        ..Principal::role_session(HOME.parse().unwrap(), "/ci/", "deploy", ROLE_ID, "s1")
            .with_tags([("team", "red")])
    };
    caller.policies.boundary =
        run.uses_flag().then(|| Policy::random(run, PolicyKind::Boundary).compiled());
    let target = if is_data {
        run.pick(&world.targets(HOME).into_iter().filter(Target::is_data).collect::<Vec<_>>())
    } else {
        world.target("sts:AssumeRole", &arn(HOME, "role/deploy"), HOME)
    };
    let mut files = Vec::new();
    files.extend(caller.policies.identity.iter().map(|p| ("--identity", p.text().to_owned())));
    files.extend(caller.policies.boundary.iter().map(|p| ("--boundary", p.text().to_owned())));
    files.extend(target.policy.iter().map(|p| ("--trust-policy", p.text().to_owned())));
    let flags = format!(
        "--principal {} --session-issuer {} --principal-id {ROLE_ID} --principal-tag team=red",
        caller.principal.arn,
        caller.name()
    );
    let mut scenario = Scenario::new(run, caller, target);
    scenario.flags.push(flags);
    scenario.files.extend(files);
    if run.uses_flag() {
        scenario.add_session(run);
    }
    scenario
}

pub(super) fn on_files(run: &mut Run) {
    for (is_data, is_allowed) in [(true, true), (true, false), (false, run.chance(50))] {
        let attempt = |_| {
            let world = World::random(run, Form::Account);
            let scenario = session_request(run, &world, is_data);
            (scenario.is_allowed() == is_allowed).then_some((world, scenario))
        };
        let (world, mut scenario) = (0..ATTEMPTS_MAX).find_map(attempt).unwrap();
        scenario.flags.push(export::organization_flags(run, &world, "--principal-org"));
        scenario.check(run, "explain");
        scenario.check(run, "simulate");
        if is_data && is_allowed {
            scenario.flags.push("--resource-policy-must-allow".to_owned());
            scenario.target.facts.policy_must_allow = true;
            scenario.check(run, "explain");
            let args = scenario.args(run, "simulate");
            assert_eq!(run.execute(&args).code, USAGE);
            simulate_input(run, scenario);
        }
    }
}

/// Checks `simulate --input`. The request names no caller, so its policy must not depend on one.
fn simulate_input(run: &mut Run, Scenario { caller, target, .. }: Scenario) {
    let mut policies = (0..ATTEMPTS_MAX).map(|_| Policy::random(run, PolicyKind::Identity));
    let policy =
        policies.find(|p| !p.text().contains("Condition") && !p.text().contains('$')).unwrap();
    let request = json!({
        "PolicyInputList": [policy.text()],
        "ActionNames": [target.action.as_str()],
        "ResourceArns": [target.resource],
    });
    run.write("request.json", &request.to_string());
    let mut caller = Caller::unrestricted(caller.principal);
    caller.policies.identity = vec![policy.compiled()];
    let mut target = Target { policy: None, rcps: Vec::new(), ..target };
    target.facts.policy_must_allow = false;
    let code = run.analyze("simulate --input request.json").code;
    check_decision(run, code, caller.is_allowed(&target, &Context::default()));
}

/// Checks that `test` passes exactly if a request that it expects to be allowed is allowed.
pub(super) fn in_test_file(run: &mut Run) {
    let world = World::random(run, Form::Directory);
    let resource = format!("arn:aws:docs::{HOME}:document/a");
    let target = Target { rcps: Vec::new(), ..world.target("docs:Read", &resource, HOME) };
    let principal = Principal { organization: None, ..world.caller(HOME, "user/ada").principal };
    let mut caller = Caller::unrestricted(principal);
    for (is_allowed, flag) in [(true, "--service service.json"), (false, ALLOW_UNKNOWN)] {
        let mut policies = (0..ATTEMPTS_MAX).map(|_| Policy::random(run, PolicyKind::Identity));
        let policy = policies.find(|policy| {
            caller.policies.identity = vec![policy.compiled()];
            caller.is_allowed(&target, &Context::default()) == is_allowed
        });
        let case = json!({
            "name": "a", "principal": caller.name(), "identity": [policy.unwrap().json()],
            "action": "docs:Read", "resource": resource, "expect": "allowed",
        });
        run.write("cases.json", &json!({"cases": [case]}).to_string());
        let code = run.analyze(&format!("test cases.json {flag}")).code;
        assert_eq!(code, if is_allowed { 0 } else { FINDING });
        run.count(if is_allowed { "allowed" } else { "denied" });
    }
}

pub(super) fn on_export(run: &mut Run) {
    let world = World::random(run, Form::Organization);
    export::write(run, &world, "input");
    let members = world.members();
    let targets: Vec<Target> =
        world.accounts().into_iter().flat_map(|id| world.targets(id)).collect();
    for is_allowed in [true, false, true, false] {
        let attempt = |_| {
            let (caller, target) = (run.pick(&members), run.pick(&targets));
            let found = caller.can_send(&target).then(|| Scenario::new(run, caller, target))?;
            (found.is_allowed() == is_allowed).then_some(found)
        };
        let scenario = (0..ATTEMPTS_MAX).find_map(attempt).unwrap();
        let (args, name) = (scenario.args(run, "explain"), scenario.caller.name());
        let code = run.execute(&format!("{args} --export input --principal {name}")).code;
        if code != UNKNOWN || world.omitted.as_ref().is_none_or(|(_, owner)| owner != name) {
            check_decision(run, code, is_allowed);
        }
    }
}
