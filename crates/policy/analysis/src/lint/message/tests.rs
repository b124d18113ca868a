//! Tests of the messages that lint findings show.

use tidegate_policy::PolicyKind;

use crate::lint_text;

#[test]
fn messages_describe_the_mistake() {
    let typo = r#"{"Version": "2012-10-17",
        "Statement": {"Effect": "Allow", "Action": "s3:GetObjct", "Resource": "*"}}"#;
    for (text, expected) in [
        (typo, "unknown action `s3:GetObjct`; did you mean `s3:GetObject`?"),
        ("{\n\"Id\": \"a\",\n}", "trailing comma at line 2, column 10"),
        (r#"{"Id" 1}"#, "expected `:`, found `1` at line 1, column 7"),
        (r#"{"Statement": {"Effect": "Alow"}}"#, "expected `Allow` or `Deny`, found `Alow`"),
    ] {
        assert_eq!(&*lint_text(text, PolicyKind::Identity)[0].message, expected);
    }
}
