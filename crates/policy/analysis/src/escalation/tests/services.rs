//! Generates cases and documentation from the table of service steps.

use std::{collections::BTreeSet, fs};

use tidegate_policy::catalog;

use super::{Check, REFERENCE, Scenario, assert_all, locate};
use crate::escalation::{Outcome, ServiceStep, service_steps};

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
}

#[test]
fn every_step_works() {
    for step in service_steps() {
        let outcome = Scenario::parse(&scenario(step)).search();
        let Outcome::Conditional(path) = outcome else { panic!("{step:?}: {outcome:?}") };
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
        let mut misses = vec![works.replace("trust ", "trust other.")];
        if step.instance_profile {
            misses.push(works.replace("\nrole/admin: profile", ""));
        }
        for denied in actions(step) {
            let is_left = |action: &&str| *action != denied && actions(step).contains(action);
            // The remaining actions may be enough for another step.
            if !service_steps().iter().any(|other| actions(other).iter().all(is_left)) {
                misses.push(format!("{works}\nscp: allow *; deny {denied}"));
            }
        }
        checks.extend(misses.into_iter().map(|scenario| Check {
            name: scenario.clone(),
            scenario,
            expected: "none".to_owned(),
        }));
    }
    assert_all(&checks);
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
