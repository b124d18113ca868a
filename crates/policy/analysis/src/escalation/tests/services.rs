//! Generates cases and documentation from the table of service steps.

use std::{collections::BTreeSet, fs};

use tidegate_policy::catalog;

use super::{Check, REFERENCE, Scenario, assert_all, locate};
use crate::escalation::{
    Call, Outcome, ServiceStep, service_steps,
    services::{PRINCIPALS, resource_types},
};

/// The start of the generated table, which ends the reference page.
pub(super) const HEADER: &str =
    "| ID | actions | the role trusts | also needs |\n|---|---|---|---|\n";

fn actions(step: &ServiceStep) -> Vec<&str> {
    let pass_role = step.pass_role.then_some("iam:PassRole");
    pass_role.into_iter().chain(step.actions.iter().map(String::as_str)).collect()
}

/// Returns a scenario with exactly what the step needs.
fn scenario(step: &ServiceStep) -> String {
    let mut lines = vec![
        format!("user/eve: allow {}", step.actions.join(",")),
        format!("role/admin: allow *; trust {}", step.service),
    ];
    if step.pass_role {
        let condition = format!("iam:PassedToService StringEquals {}", step.passed_to());
        lines.push(format!("user/eve: allow iam:PassRole on role/admin if {condition}"));
    }
    if step.instance_profile {
        lines.push("role/admin: profile".to_owned());
    }
    lines.join("\n")
}

#[test]
fn actions_are_in_the_catalog() {
    for action in service_steps().iter().flat_map(actions).chain(super::STEP_ACTIONS.to_vec()) {
        assert!(catalog::action(action).is_some(), "{action}");
    }
    let patterns = PRINCIPALS.values().flatten();
    let unknown: Vec<_> = patterns.filter(|pattern| catalog::expand(pattern).is_empty()).collect();
    assert!(unknown.is_empty(), "{unknown:?}");
}

#[test]
fn every_step_works() {
    for step in service_steps() {
        let outcome = Scenario::parse(&scenario(step)).search();
        let path = outcome.path().expect(&step.id);
        assert_eq!(matches!(outcome, Outcome::Possible(_)), step.is_guess, "{}", step.id);
        let techniques: Vec<_> = path.steps.iter().map(|s| s.technique.as_ref()).collect();
        assert_eq!(techniques, [Some(&step.id)]);
        let is_named = |needs: &String| path.conditions().iter().any(|c| c.text.contains(needs));
        assert!(step.needs.iter().all(is_named), "{path:?}");
    }
}

#[test]
fn every_step_has_near_misses() {
    let mut checks = Vec::new();
    for step in service_steps() {
        let works = scenario(step);
        let mut miss = |scenario: String, expected: &str| {
            checks.push(Check { name: scenario.clone(), scenario, expected: expected.to_owned() });
        };
        miss(works.replace(&format!("trust {}", step.service), "trust sqs.amazonaws.com"), "none");
        miss(works.replace("admin: allow *", "admin: allow s3:GetObject"), "none");
        let mut partial = Vec::new();
        if step.instance_profile {
            partial.push(works.replace("\nrole/admin: profile", ""));
        }
        for denied in actions(step) {
            let is_left = |action: &&str| *action != denied && actions(step).contains(action);
            // The remaining actions may be enough for another step.
            if !service_steps().iter().any(|other| actions(other).iter().all(is_left)) {
                partial.push(format!("{works}\nscp: allow *; deny {denied}"));
            }
        }
        for scenario in partial {
            // With `iam:PassRole`, any remaining write access makes the result unknown.
            if step.pass_role && !scenario.ends_with("deny iam:PassRole") {
                assert_eq!(Scenario::parse(&scenario).search().path(), None, "{scenario}");
            } else {
                miss(scenario, "none");
            }
        }
    }
    assert_all(&checks);
}

fn shown_resource(scenario: &str) -> Option<String> {
    let outcome = Scenario::parse(scenario).search();
    let call = &outcome.path().expect(scenario).steps[0].call;
    let Call::Service { resource, .. } = call else { panic!("{scenario}") };
    resource.clone()
}

#[test]
fn every_step_keeps_its_resource() {
    for step in service_steps() {
        let works = scenario(step);
        let Some(any) = shown_resource(&works) else {
            let mut types = step.actions.iter().flat_map(|action| resource_types(action));
            assert!(step.pass_role && types.all(|(_, required)| !required), "{}", step.id);
            continue;
        };
        let arn = any.replace('*', "docs");
        let supports = |a: &&String| resource_types(a).any(|(t, _)| t == step.resource_types[0]);
        let action = step.actions.iter().find(supports).unwrap();
        let only = format!("{works}\nuser/eve: deny {action} on !{arn}");
        assert_eq!(shown_resource(&only), Some(arn), "{only}");
    }
}

#[test]
fn a_known_link_decides_every_step_into_an_existing_resource() {
    for step in service_steps().iter().filter(|step| !step.pass_role) {
        let works = scenario(step);
        let arn = shown_resource(&works).unwrap().replace('*', "docs");
        let supports = |a: &&String| resource_types(a).any(|(t, _)| t == step.resource_types[0]);
        let action = step.actions.iter().find(supports).unwrap();
        let only_arn = format!("user/eve: deny {action} on !{arn}");
        let search = |role: &str, more: &str| {
            let link = format!("{arn}: runs {} as {role}", step.service);
            Scenario::parse(&format!("{works}\n{link}\n{more}")).search()
        };

        assert_eq!(search("role/app", &only_arn), Outcome::NoPath, "{}", step.id);
        assert!(matches!(search("role/admin", &only_arn), Outcome::Conditional(_)), "{}", step.id);
        assert!(matches!(search("role/app", "user/eve"), Outcome::Possible(_)), "{}", step.id);

        assert!(!step.set_role.is_empty(), "{}", step.id);
        for change in &step.set_role {
            assert!(catalog::action(change).is_some(), "{change}");
            let helper = format!("role/helper: trust user/eve; allow iam:PassRole,{change}");
            let outcome = search("role/app", &format!("{only_arn}\n{helper}"));
            assert!(outcome.path().is_some(), "{} with {change}: {outcome:?}", step.id);
        }
    }
}

#[test]
fn a_resource_from_a_hidden_scp_is_not_shown() {
    let scenario = "user/eve: allow codebuild:StartBuild\n\
        role/admin: allow *; trust codebuild.amazonaws.com\n\
        scp: allow *; deny codebuild:* on !arn:aws:codebuild:*:*:project/secret";
    assert!(shown_resource(scenario).unwrap().ends_with("project/secret"));
    let hidden = Scenario::parse(&format!("{scenario}\nsearch: hide-guardrails")).search();
    assert!(hidden.path().is_some() && !format!("{hidden:?}").contains("secret"));
}

#[test]
fn golden_reference_table() {
    let row = |step: &ServiceStep| {
        let variants = service_steps().iter().filter(|other| other.id == step.id);
        let trusted: BTreeSet<_> =
            variants.map(|other| other.service.trim_end_matches(".amazonaws.com")).collect();
        let profile = step.instance_profile.then_some("an instance profile");
        let needs: Vec<_> = profile.into_iter().chain(step.needs.as_deref()).collect();
        format!(
            "| {} | `{}` | `{}` | {} |\n",
            step.id,
            actions(step).join("`, `"),
            trusted.into_iter().collect::<Vec<_>>().join("` or `"),
            needs.join("; "),
        )
    };
    let rows: BTreeSet<String> = service_steps().iter().map(row).collect();
    let rows: String = rows.into_iter().collect();
    let page = fs::read_to_string(locate(REFERENCE)).unwrap();
    let (text, listed) = page.split_once(HEADER).unwrap();
    if std::env::var_os("TIDEGATE_GOLDEN").is_some_and(|value| value == "update") {
        fs::write(locate(REFERENCE), [text, HEADER, &rows].concat()).unwrap();
    } else {
        assert!(listed == rows, "rerun with TIDEGATE_GOLDEN=update and review the diff");
    }
}
