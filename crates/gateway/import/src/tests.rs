//! Tests of the steps that every store's entities become.

use serde_json::json;
use tidegate_base::UnixMillis;
use tidegate_import_plan::Change;

use crate::plan::{Builder, User};

#[test]
fn a_user_gets_its_key_after_all_restrictions() {
    let mut builder = Builder::new("111122223333".parse().unwrap(), "/minio/");
    let reads = json!({"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"});
    let policies = builder.add_policies("reads", &[reads]).unwrap();
    builder.add_group("staff", &policies);
    let user = User {
        policies,
        groups: ["staff".to_owned()].into(),
        end_date: Some(UnixMillis(4_000_000_000_000)),
        ..User::new("ada".to_owned(), "ada", "a-secret-of-ada")
    };
    builder.add_user(user).unwrap();
    let plan = builder.finish();
    let steps = &plan.accounts[0].steps;
    let subjects: Vec<_> = steps.iter().map(|step| step.subject.as_str()).collect();
    let expected = ["policy reads", "group staff", "user ada"];
    assert_eq!(subjects, expected, "{}", plan.report);
    let changes = steps[2].changes.as_slice();
    assert!(matches!(changes, [_, _, _, _, Change::CreateAccessKey(_), Change::MoveUser { .. }]));
    assert!(!format!("{plan:?}").contains("a-secret-of-ada"));
}
