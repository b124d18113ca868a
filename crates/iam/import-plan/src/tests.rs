//! Tests of the dry run, the report and the saved form of items.

use tidegate_model::Quota;

use crate::{Change, Content, DryRun, Entity, Item, Outcome, Plan, Report, Step};

/// Tries steps whose subjects are their positions.
fn dry_run(steps: Vec<Vec<Item>>, raised: &[Quota]) -> Plan {
    let step = |(index, items): (usize, Vec<Item>)| Step {
        subject: index.to_string(),
        changes: items.into_iter().map(Into::into).collect(),
    };
    let steps = steps.into_iter().enumerate().map(step).collect();
    let mut plan = Plan::for_account(111_122_223_333, steps);
    DryRun::of(&mut plan, raised);
    plan
}

#[test]
fn a_rejected_step_is_skipped_with_its_dependents() {
    let staff = Entity::Group("staff".into());
    let user = |name: &str| Item::Entity(Entity::User(name.into()));
    let missing = "arn:aws:iam::111122223333:policy/missing".to_owned();
    let steps = vec![
        vec![Item::Entity(staff.clone()), Item::Attachment(staff, missing)],
        vec![user("ada"), Item::Member { user: "ada".into(), group: "staff".into() }],
        vec![user("bob")],
    ];
    let Plan { accounts, report, .. } = dry_run(steps, &[]);
    assert_eq!(report.skipped().map(|(subject, _)| subject).collect::<Vec<_>>(), ["0", "1"]);
    assert_eq!(accounts[0].steps.len(), 1);
    assert!(report.to_string().contains("accounts: 1, users: 1, groups: 0"), "{report}");
}

#[test]
fn an_update_keeps_the_steps_that_depend_on_the_cluster() {
    let trust = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"sts:AssumeRole",
        "Principal":{"AWS":"arn:aws:iam::111122223333:role/existing"}}}"#;
    let policy = "arn:aws:iam::111122223333:policy/existing".to_owned();
    let ada = Entity::User("ada".into());
    let steps = [
        (Item::Entity(ada.clone()), ""),
        (Item::Entity(Entity::User("a b".into())), ""),
        (Item::Entity(Entity::Role("web".into())), trust),
        (Item::Attachment(ada.clone(), policy), ""),
        (Item::Inline(ada, "own".into()), "{"),
        (Item::Bucket("notes".into()), ""),
    ];
    let steps = steps.map(|(item, document)| {
        let content = Content { document: document.into(), ..Content::default() };
        Step { subject: item.to_string(), changes: vec![Change::Create(item, content)] }
    });
    let mut plan = Plan::for_account(111_122_223_333, steps.into());
    DryRun::of_update(&mut plan);
    let skipped: Vec<_> = plan.report.skipped().map(|(subject, _)| subject).collect();
    assert_eq!(skipped, ["the user a b", "the policy own of the user ada"]);
    assert_eq!(plan.steps().len(), 4);
}

#[test]
fn quotas_apply_unless_they_are_raised() {
    let group = |n| vec![Item::Entity(Entity::Group(format!("g{n}")))];
    let steps: Vec<_> = (0..=Quota::GROUPS.default).map(group).collect();
    assert_eq!(dry_run(steps.clone(), &[]).report.skipped().count(), 1);
    assert_eq!(dry_run(steps, &[Quota::GROUPS]).report.skipped().count(), 0);
}

#[test]
fn an_explicit_path_keeps_an_invalid_policy_name_invalid() {
    for (path, expected) in [("", ("/a/", "b")), ("/a/", ("/a/", "b")), ("/", ("/", "a/b"))] {
        let content = Content { path: path.into(), ..Content::default() };
        assert_eq!(content.policy_path_and_name("arn:aws:iam::111122223333:policy/a/b"), expected);
    }
}

#[test]
fn a_report_escapes_each_difference_and_lists_it_once() {
    let mut report = Report::default();
    for _ in 0..2 {
        report.add("a\nb", Outcome::LeftOut("c\nd".into()));
    }
    assert!(report.to_string().ends_with("(1):\n  a\\nb: left out, c\\nd\n"), "{report}");
}

#[test]
fn saved_items_can_be_read() {
    let item: Item = serde_json::from_str(r#"{"Inline":[{"Role":"web"},"own"]}"#).unwrap();
    assert_eq!(item.to_string(), "the policy own of the role web");
}
