//! Tests input parsing and error messages with real operations.

use proptest::prelude::*;

use super::*;
use crate::Service;

fn input(operation: &str, form: &str) -> Result<Fields, AwsError> {
    let api = Service::Iam.api();
    let form = Form::parse(&[form]).unwrap();
    parse(api, api.operation(operation).unwrap(), &form)
}

fn parse_error(operation: &str, form: &str) -> (Code, String) {
    let error = input(operation, form).unwrap_err();
    (error.code, error.message)
}

#[test]
fn parses_lists_structures_and_scalars() {
    let form = "UserName=ada&Path=/dev/&Tags.member.2.Key=b&Tags.member.2.Value=&\
         Tags.member.1.Key=a&Tags.member.1.Value=1&Unknown=x";
    let fields = input("CreateUser", form).unwrap();
    assert_eq!(fields.text("UserName"), Some("ada"));
    let tags: Vec<_> = fields.structures("Tags").map(|t| t.required_text("Key")).collect();
    assert_eq!(tags, ["a", "b"]);
    assert!(fields.iter().all(|(name, _)| name != "Unknown"));
    let fields = input("ListUsers", "MaxItems=5").unwrap();
    assert_eq!(fields.integer("MaxItems"), Some(5));
    let fields = input("CreateUser", "UserName=ada&Tags=").unwrap();
    assert_eq!(fields.get("Tags"), Some(&Value::List(Vec::new())));
    let fields = input(
        "SimulateCustomPolicy",
        "PolicyInputList.member.1=x&ActionNames.member.1=iam:GetUser&\
         ContextEntries.member.1.ContextKeyName=aws:username&\
         ContextEntries.member.1.ContextKeyValues.member.1=a",
    );
    let fields = fields.unwrap();
    let entry = fields.structures("ContextEntries").next().unwrap();
    assert_eq!(entry.texts("ContextKeyValues"), ["a"]);
}

#[test]
fn violations_match_aws_messages() {
    let check = |operation, form: &str, message: &str| {
        assert_eq!(parse_error(operation, form), (Code::ValidationError, message.to_owned()));
    };
    check(
        "CreateUser",
        "",
        "1 validation error detected: Value at 'userName' failed to satisfy constraint: \
         Member must not be null",
    );
    let long = "a".repeat(65);
    check(
        "CreateUser",
        &format!("UserName={long}"),
        "1 validation error detected: Value at 'userName' failed to satisfy constraint: Member \
         must have length less than or equal to 64",
    );
    check(
        "CreateUser",
        "UserName=a%20b",
        "The specified value for userName is invalid. It must contain only alphanumeric \
         characters and/or the following: +=,.@_-",
    );
    check(
        "ListUsers",
        "MaxItems=1001",
        "1 validation error detected: Value at 'maxItems' failed to satisfy constraint: \
         Member must have value less than or equal to 1000",
    );
    check(
        "UpdateAccessKey",
        "AccessKeyId=AKIAIOSFODNN7EXAMPLE&Status=On",
        "1 validation error detected: Value at 'status' failed to satisfy constraint: \
         Member must satisfy enum value set: [Active, Inactive, Expired]",
    );
    check(
        "CreateUser",
        "UserName=ada&Tags.member.1.Value=v",
        "1 validation error detected: Value at 'tags.1.member.key' failed to satisfy \
         constraint: Member must not be null",
    );
    check(
        "CreateRole",
        "RoleName=r",
        "1 validation error detected: Value at 'assumeRolePolicyDocument' failed to satisfy \
         constraint: Member must not be null",
    );
    check(
        "CreateLoginProfile",
        "UserName=ada&Password=%01",
        "1 validation error detected: Value at 'password' failed to satisfy constraint: Member \
         must satisfy regular expression pattern: [\\u0009\\u000A\\u000D\\u0020-\\u00FF]+",
    );
    check(
        "CreateUser",
        "Path=x&UserName=ada",
        "The specified value for path is invalid. It must begin and end with / and contain only \
         alphanumeric characters and/or / characters.",
    );
}

#[test]
fn a_bad_string_in_a_list_is_reported_once_for_the_list() {
    let form = "TagKeys.member.1=ok&TagKeys.member.2=%3F&TagKeys.member.3=";
    assert_eq!(
        parse_error("UntagUser", form).1,
        "2 validation errors detected: Value at 'userName' failed to satisfy constraint: Member \
         must not be null; Value at 'tagKeys' failed to satisfy constraint: Member must satisfy \
         constraint: [Member must have length less than or equal to 128, Member must have length \
         greater than or equal to 1, Member must satisfy regular expression pattern: \
         [\\p{L}\\p{Z}\\p{N}_.:/=+\\-@]+, Member must not be null]"
    );
    let api = Service::Iam.api();
    let mut input = Fields::new().with("TagKeys", ["ok", "?", ""].into_iter().collect::<Value>());
    let error = validate(api, api.operation("UntagUser").unwrap(), &mut input).unwrap_err();
    assert_eq!(error.message, parse_error("UntagUser", form).1);
}

#[test]
fn rejects_values_of_wrong_type() {
    for (operation, form) in [
        ("ListUsers", "MaxItems=many"),
        ("ListPolicies", "OnlyAttached=perhaps"),
        ("ListUsers", "MaxItems=99999999999"),
    ] {
        assert_eq!(parse_error(operation, form).0, Code::MalformedInput, "{form}");
    }
}

proptest! {
    #[test]
    fn never_panics_on_arbitrary_forms(
        n in 0usize..180,
        names in proptest::collection::vec(
            "[A-Za-z]{0,6}(\\.(member|entry|key|value|[0-9]{1,3}|Tags)){0,5}",
            0..8,
        ),
        value in ".{0,20}",
    ) {
        let api = Service::Iam.api();
        let operation = api.operations().nth(n).unwrap();
        let input = operation.input.and_then(|i| api.shape(i));
        let Some(Kind::Structure(members)) = input.map(|s| &s.kind) else { return Ok(()) };
        let value = value.bytes().map(|b| format!("%{b:02x}")).collect::<Vec<_>>().concat();
        let nested = members.iter().zip(&names).map(|(m, n)| format!("{}.{n}={value}", m.name));
        let direct = members.iter().map(|m| format!("{}={value}", m.name));
        let text: Vec<String> = nested.chain(direct).collect();
        if let Ok(form) = Form::parse(&[&text.join("&")]) {
            match parse(api, operation, &form) {
                Ok(fields) => prop_assert!(
                    fields.iter().all(|(n, _)| members.iter().any(|m| m.name == n))
                ),
                Err(error) => prop_assert!(!error.message.is_empty()),
            }
        }
    }
}
