//! Tests that reading a member that the service model lacks fails, in every protocol.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::{Fields, Form, JsonOperation, OperationRef, RestOperation};

fn create_user() -> (OperationRef, Fields) {
    let form = "Action=CreateUser&Version=2010-05-08&UserName=ada&\
                Tags.member.1.Key=a&Tags.member.1.Value=b";
    let form = Form::parse(&[form]).unwrap();
    let operation = OperationRef::from_form(&form, None).unwrap();
    (operation, operation.input(&form).unwrap())
}

fn organizations(name: &str) -> Fields {
    let operation = JsonOperation::find(&[JsonOperation::TARGET_PREFIX, name].concat());
    operation.unwrap().input(b"{}").unwrap()
}

/// Checks that `read` accepts the name `valid` and panics on the name `invalid`.
fn check<T>(valid: &str, invalid: &str, read: impl Fn(&str) -> T) {
    read(valid);
    assert!(catch_unwind(AssertUnwindSafe(|| read(invalid))).is_err(), "{invalid}");
}

#[test]
fn every_accessor_rejects_a_misspelled_member() {
    let (_, input) = create_user();
    check("UserName", "Username", |name| input.required_text(name));
    check("Path", "Paht", |name| input.get(name));
    check("Path", "Paht", |name| input.text(name));
    check("Path", "Paht", |name| input.text_or_empty(name));
    check("Path", "Paht", |name| input.integer(name));
    check("Path", "Paht", |name| input.unsigned(name));
    check("Path", "Paht", |name| input.boolean(name));
    check("Tags", "Tag", |name| input.list(name));
    check("Tags", "Tag", |name| input.texts(name));
    check("Tags", "Tag", |name| input.structures(name).count());
    let tag = input.structures("Tags").next().unwrap();
    check("Key", "key", |name| tag.text(name));
}

#[test]
fn an_optional_member_cannot_be_read_as_required() {
    let input = create_user().1.with("Path", "/");
    check("UserName", "Path", |name| input.required_text(name));
}

#[test]
fn only_a_probe_accepts_a_member_of_another_operation() {
    let (_, input) = create_user();
    check("UserName", "RoleName", |name| input.get(name));
    check("RoleName", "Rolename", |name| input.probe(name));
}

#[test]
fn the_input_of_every_protocol_is_checked() {
    let mut transcoded = Fields::new().with("UserName", "ada");
    create_user().0.validate(&mut transcoded).unwrap();
    check("Path", "Paht", |name| transcoded.text(name));

    let json = organizations("ListRoots");
    check("NextToken", "Marker", |name| json.text(name));

    let operation = RestOperation::find("POST", "/policy/check-access-not-granted").unwrap();
    let body = br#"{"policyDocument":"","policyType":"IDENTITY_POLICY","access":[{}]}"#;
    let rest = operation.input("", body).unwrap();
    let access = rest.structures("access").next().unwrap();
    check("actions", "Actions", |name| access.texts(name));
}

#[test]
#[should_panic(expected = "`PolicyId` is not a member")]
fn an_operation_without_input_has_no_members() {
    organizations("DescribeOrganization").text("PolicyId");
}
