//! Checks `escalation` against an attacker who tries three techniques exhaustively.
//!
//! `tidegate-escalation-replay` tests the other techniques, without the command line.

use serde_json::{Value, json};
use tidegate_policy::{AccountId, Context, PrincipalKind};

use super::{
    export,
    oracle::{Caller, OBJECT},
    policy::{FULL, HOME, SIBLING, allow_all},
    run::{ALLOW_UNKNOWN, FINDING, Output, Run, UNKNOWN, list, text},
    world::{Form, World},
};

const TECHNIQUES: [&str; 3] = ["sts:AssumeRole", "iam:CreateAccessKey", "iam:PutUserPolicy"];
const ATTEMPTS_MAX: usize = 1_000;

#[derive(Clone, Copy)]
struct Goal {
    /// Whether reading [`OBJECT`] is enough. Otherwise, the goal is administrator access.
    is_read: bool,
    is_in_home: bool,
}

impl Goal {
    /// Returns `true` only if the caller certainly meets the goal.
    fn is_met(self, world: &World, caller: &Caller) -> bool {
        let has = |part: &str| caller.policies.identity.iter().any(|p| p.text().contains(part));
        let is_unrestricted =
            || caller.policies.boundary.is_none() && has(&allow_all().to_string()) && !has("Deny");
        let target = world.target("s3:GetObject", OBJECT, caller.account());
        (!self.is_in_home || caller.account() == HOME)
            && (self.is_read || is_unrestricted())
            && caller.is_allowed(&target, &Context::default())
    }

    fn is_reachable(self, world: &World, start: &Caller) -> bool {
        let mut all = identities(world);
        let mut is_held: Vec<bool> = all.iter().map(|c| c.name() == start.name()).collect();
        let mut calls: Vec<(usize, &str)> =
            (0..all.len()).flat_map(|i| TECHNIQUES.map(|action| (i, action))).collect();
        calls.retain(|&(i, action)| all[i].is(PrincipalKind::User) == action.starts_with("iam:"));
        loop {
            let held: Vec<&Caller> =
                (0..all.len()).filter(|&i| is_held[i]).map(|i| &all[i]).collect();
            let next = calls.iter().position(|&(i, action)| {
                held.iter().any(|caller| can_call(world, caller, action, all[i].name()))
            });
            let Some(next) = next else {
                return held.iter().any(|caller| self.is_met(world, caller));
            };
            match calls.swap_remove(next) {
                (i, "iam:PutUserPolicy") => all[i].policies.identity.push(FULL.compiled()),
                (i, _) => is_held[i] = true,
            }
        }
    }
}

fn identities(world: &World) -> Vec<Caller> {
    world.members().into_iter().filter(|member| !member.is(PrincipalKind::Root)).collect()
}

fn can_call(world: &World, caller: &Caller, action: &str, resource: &str) -> bool {
    let target = world.target(action, resource, AccountId::in_arn(resource).unwrap().as_str());
    caller.can_send(&target) && caller.is_allowed(&target, &Context::default())
}

pub(super) fn check(run: &mut Run, form: Form) {
    let goal = Goal { is_read: run.uses_flag(), is_in_home: run.uses_flag() };
    // Find an edit that opens a path for some principal.
    let attempt = |_| {
        let new = World::random(run, form);
        let mut starts = identities(&new);
        starts.retain(|start| !goal.is_met(&new, start) && goal.is_reachable(&new, start));
        (0..20).find_map(|_| {
            let old = new.edited(run, None);
            let start = starts.iter().find(|start| !goal.is_reachable(&old, start))?;
            Some((old, new.clone(), start.clone()))
        })
    };
    let (old, new, start) = (0..ATTEMPTS_MAX).find_map(attempt).unwrap();
    export::write(run, &old, "old");
    let mut flags = vec![export::write(run, &new, "new"), run.optional(ALLOW_UNKNOWN)];
    flags.extend(goal.is_read.then(|| format!("--action s3:GetObject --resource {OBJECT}")));
    flags.extend(goal.is_in_home.then(|| format!("--in-account {HOME}")));
    let args = format!("escalation {} --account", flags.join(" "));

    let verify = if form == Form::Directory { String::new() } else { run.optional("--verify") };
    let full = run.analyze(&format!("{args} new {verify}"));
    check_findings(run, &new, goal, &full);
    let filtered = run.analyze(&format!("{args} new --principal {}", start.name()));
    assert!(list(&filtered.json["findings"]).iter().all(|row| row["principal"] == start.name()));
    let results = [&full, &filtered].map(|output| text(&finding(output, &start)["result"]));
    assert!(results[0] == results[1] || results.contains(&"unknown"), "filtered: {results:?}");
    for (flag, values) in
        [("--work-limit", ["1", "10", "100"]), ("--deadline", ["0s", "5ms", "1h"])]
    {
        if run.uses_flag() {
            let value = run.pick(&values);
            let limited = run.analyze(&format!("{args} new {flag} {value}"));
            check_findings(run, &new, goal, &limited);
            check_code(&limited, &start);
        }
    }
    if run.uses_flag() {
        let update = "--update-baseline --accept-unknown";
        let before = run.analyze(&format!("{args} old --baseline base.json {update}"));
        check_findings(run, &old, goal, &before);
        if finding(&before, &start)["result"] == "no_path" {
            let code = run.analyze(&format!("{args} new --baseline base.json")).code;
            assert!(matches!(code, FINDING | UNKNOWN), "exit code {code} for a new path");
        }
    }
    run.check_deny_only_level(&format!("{args} new"));
    check_code(&full, &start);
    check_code(&filtered, &start);
    if form == Form::Organization {
        run.check_unread("new", SIBLING, &[format!("{args} new")]);
    }
}

/// Checks that the command does not pass, given that `start` has a path.
fn check_code(output: &Output, start: &Caller) {
    // The search may count the principal as an existing administrator, which is not a finding.
    if finding(output, start)["steps"] != json!([]) {
        assert!(matches!(output.code, FINDING | UNKNOWN), "exit code {} for a path", output.code);
    }
}

fn finding<'a>(output: &'a Output, start: &Caller) -> &'a Value {
    list(&output.json["findings"]).iter().find(|row| row["principal"] == start.name()).unwrap()
}

fn check_findings(run: &mut Run, world: &World, goal: Goal, output: &Output) {
    for start in identities(world) {
        let row = finding(output, &start);
        match text(&row["result"]) {
            "no_path" => {
                assert!(!goal.is_reachable(world, &start), "false proof: {row}");
                run.count("proof");
            }
            "certain" => {
                run.count("finding");
                check_path(run, world, goal, &start, row);
            }
            other => assert!(matches!(other, "conditional" | "possible" | "unknown"), "{row}"),
        }
    }
}

/// Checks the first step of a certain path, and the result of its replay if it has one.
fn check_path(run: &mut Run, world: &World, goal: Goal, start: &Caller, row: &Value) {
    let steps = list(&row["steps"]);
    let is_known = |step: &Value| TECHNIQUES.contains(&text(&step["action"]));
    match steps.first() {
        None => assert!(!goal.is_read || goal.is_met(world, start), "false witness: {row}"),
        Some(step) if is_known(step) => {
            let (action, resource) = (text(&step["action"]), text(&step["resource"]));
            assert!(can_call(world, start, action, resource), "false witness: {row}");
            run.count("witness");
        }
        Some(_) => {}
    }
    if !row["replay"].is_null() && world.omitted.is_none() && steps.iter().all(is_known) {
        assert_eq!(row["confirmed"], json!(true), "not confirmed: {row}");
    }
}
