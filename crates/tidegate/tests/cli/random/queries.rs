//! Checks `who-can`, `what-can` and `external`.

use serde_json::{Value, json};
use tidegate_policy::{AccountId, PolicyKind, PrincipalKind, wildcard_matches};

use super::{
    export,
    oracle::{BUCKET, Caller, Target, contexts, witness_context},
    policy::{ENTITIES, HOME, OUTSIDE, Policy},
    run::{ALLOW_UNKNOWN, Output, Run, UNKNOWN, check_exit_code, list, text},
    world::{Form, World, arn},
};

pub(super) fn check(run: &mut Run, form: Form) {
    let world = World::random(run, form);
    let input = format!("--account input {}", export::write(run, &world, "input"));
    let policy = Policy::random(run, PolicyKind::Resource);
    run.write("resource.json", policy.text());
    let owner = run.pick(&world.accounts());
    let (data, other): (Vec<_>, Vec<_>) =
        world.targets(owner).into_iter().partition(Target::is_data);
    let mut target = run.pick(&data);
    let mut flags = vec![input.clone(), run.optional("--resource-policy resource.json")];
    target.policy = (!flags[1].is_empty()).then(|| policy.compiled());
    if form == Form::Organization || run.uses_flag() {
        flags.push(format!("--resource-account {owner}"));
    }
    flags.push(run.optional(ALLOW_UNKNOWN));
    who_can(run, &world, &target, &flags.join(" "));
    let target = run.pick(&other);
    who_can(run, &world, &target, &input);
    what_can(run, &world, &input);
    external(run, &world, &policy, &input);
    if form == Form::Organization {
        let commands = ["who-can s3:GetObject", "external"].map(|name| format!("{name} {input}"));
        run.check_unread("input", owner, &commands);
    }
}

fn rows(output: &Output) -> &[Value] {
    list(&output.json["access"])
}

/// Returns `true` if a row is about `caller`. Outsiders can be listed as a class.
fn covers(row: &Value, caller: &Caller) -> bool {
    let (name, root) = (text(&row["principal"]), arn(caller.account(), "root"));
    name == caller.name()
        || !caller.is_member && ["*", caller.account(), root.as_str()].contains(&name)
}

fn check_witness(run: &mut Run, world: &World, target: &Target, witness: &Value) {
    if let Some(caller) = world.witness_caller(witness) {
        assert!(caller.is_allowed(target, &witness_context(witness)), "false witness: {witness}");
        run.count("witness");
    }
}

fn who_can(run: &mut Run, world: &World, target: &Target, flags: &str) {
    let args = format!("who-can {} {} {flags}", target.action.as_str(), target.resource);
    let output = run.analyze(&format!("{args} --all"));
    let listed: Vec<&Value> = rows(&output).iter().filter(|r| r["no_access"] != "proved").collect();
    for caller in world.callers().iter().filter(|caller| caller.can_send(target)) {
        let decisions = contexts().map(|context| caller.is_allowed(target, &context));
        let (is_allowed, request) = (decisions.contains(&true), caller.describe(target));
        let is_listed = listed.iter().any(|row| covers(row, caller));
        assert!(!is_allowed || is_listed || output.code == UNKNOWN, "not listed: {request}");
        for row in rows(&output).iter().filter(|row| caller.is_member && covers(row, caller)) {
            run.check_claim(&row["no_access"], is_allowed.then_some(&request));
            assert!(row["verdict"] != "always" || decisions == [true; 2], "not always: {request}");
        }
    }
    for row in listed.iter().filter(|row| row["no_access"] == "refuted") {
        check_witness(run, world, target, &row["witness"]);
    }
    if target.is_data() {
        assert_eq!(rows(&run.analyze(&args)).iter().collect::<Vec<_>>(), listed);
        run.check_deny_only_level(&args);
    }
    let has_unknown = listed.iter().any(|row| row["no_access"] == "unknown");
    if world.omitted.is_none() || output.code != UNKNOWN {
        assert_eq!(output.code, if has_unknown { UNKNOWN } else { 0 });
    }
}

fn what_can(run: &mut Run, world: &World, input: &str) {
    let caller = world.caller(run.pick(&world.accounts()), run.pick(&ENTITIES));
    if let Some((_, name)) = &world.omitted {
        assert_eq!(run.execute(&format!("what-can {name} {input}")).code, UNKNOWN);
        if name == caller.name() {
            return;
        }
    }
    let args = format!("what-can {} {input}", caller.name());
    let output = run.analyze(&args);
    for target in world.targets(caller.account()).into_iter().chain(world.targets(OUTSIDE)) {
        // The command leaves out trust policies.
        let target = Target { policy: None, ..target };
        let decisions = contexts().map(|context| caller.is_allowed_if_shared(&target, &context));
        let mut grants: Vec<&Value> = list(&output.json["grants"]).iter().collect();
        grants.retain(|grant| {
            wildcard_matches(text(&grant["action"]), target.action.as_str())
                && wildcard_matches(text(&grant["resource"]), &target.resource)
                && (target.owner == OUTSIDE || grant["other_accounts_only"] != json!(true))
        });
        let request = caller.describe(&target);
        if grants.is_empty() {
            assert_eq!(decisions, [false; 2], "not listed: {request}");
            run.count("proof");
        } else if grants.iter().any(|grant| grant["verdict"] == "always") {
            assert_eq!(decisions, [true; 2], "not always: {request}");
            run.count("finding");
        }
    }
    run.check_deny_only_level(&args);
    assert_eq!(output.code, 0);
}

fn external(run: &mut Run, world: &World, policy: &Policy, input: &str) {
    let owner = if world.form == Form::Organization {
        format!("--resource-account {HOME}")
    } else {
        String::new()
    };
    let bucket = run.optional(&format!("--resource-policy {BUCKET}=resource.json {owner}"));
    let (trust, network) =
        (run.optional(&format!("--trust {OUTSIDE}")), run.optional("--network vpc-1"));
    let (level, selected) =
        run.pick(&[("public", 0..1), ("account", 1..2), ("any", 2..3), ("never", 0..0)]);
    let fail_on = run.optional(&format!("--fail-on {level}"));
    let args = format!("external {input} {bucket} {trust} {network} {fail_on}");
    let output = run.analyze(&args);
    let with_policy = |mut target: Target| {
        if !bucket.is_empty() && target.owner == HOME && target.resource.starts_with(BUCKET) {
            target.policy = Some(policy.compiled());
        }
        target
    };
    let mut callers = world.callers();
    callers.retain(|caller| !caller.is_member && (trust.is_empty() || caller.account() != OUTSIDE));
    // A counterexample to each claim: no public access, no access by accounts, and none at all.
    let mut examples: [Option<String>; 3] = [None, None, None];
    for target in world.accounts().into_iter().flat_map(|id| world.targets(id)).map(with_policy) {
        for caller in callers.iter().filter(|caller| caller.can_send(&target)) {
            let [from_internet, from_vpc] = contexts().map(|c| caller.is_allowed(&target, &c));
            if from_internet || from_vpc && network.is_empty() {
                let first = match caller.principal.kind {
                    PrincipalKind::Anonymous if from_internet => 0,
                    PrincipalKind::Service => 2,
                    _ => 1,
                };
                examples[first..].fill(Some(caller.describe(&target)));
                let mut listed = rows(&output).iter().chain(list(&output.json["unknown"]));
                let is_listed =
                    listed.any(|row| target.resource.starts_with(text(&row["resource"])));
                assert!(is_listed, "not listed: {}", caller.describe(&target));
            }
        }
    }
    let claims = ["public", "account", "external"].map(|c| &output.json[format!("no_{c}_access")]);
    for (claim, example) in claims.into_iter().zip(&examples) {
        run.check_claim(claim, example.as_ref());
    }
    for row in rows(&output) {
        let (witness, owner) = (&row["witness"], AccountId::in_arn(text(&row["resource"])));
        let owner = owner.as_ref().map_or(HOME, AccountId::as_str);
        let target = world.target(text(&witness["action"]), text(&witness["resource"]), owner);
        check_witness(run, world, &with_policy(target), witness);
        let is_trusted = !trust.is_empty() && text(&witness["principal"]).contains(OUTSIDE)
            || !network.is_empty() && witness["context"]["aws:SourceVpc"] == "vpc-1";
        assert!(!is_trusted, "not external: {witness}");
    }
    run.check_deny_only_level(&args);
    let claims = claims.map(text);
    let selected = if fail_on.is_empty() { 1..2 } else { selected };
    check_exit_code(output.code, &claims[selected], &claims);
}
