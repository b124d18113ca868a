//! Byte-exact tests of responses and errors.

use tidegate_base::UnixMillis;

use super::*;
use crate::{Code, Form, OperationRef};

fn operation(action: &str) -> OperationRef {
    let form = Form::parse(&[&format!("Action={action}&Version=2010-05-08")]).unwrap();
    OperationRef::from_form(&form, None).unwrap()
}

fn user() -> Fields {
    Fields::new()
        .with("Path", "/")
        .with("UserName", "a<b>&c")
        .with("UserId", "AIDA1")
        .with("Arn", "arn:aws:iam::000000000001:user/a")
        .with("CreateDate", UnixMillis(1_764_000_000_123))
}

#[test]
fn writes_members_in_published_order() {
    let output = Fields::new().with("User", user());
    assert_eq!(
        operation("CreateUser").encode_xml(&output, "id-1").unwrap(),
        "<CreateUserResponse xmlns=\"https://iam.amazonaws.com/doc/2010-05-08/\
         \"><CreateUserResult><User><Path>/</Path><UserName>a&lt;b&gt;&amp;c</\
         UserName><UserId>AIDA1</UserId><Arn>arn:aws:iam::000000000001:user/a</\
         Arn><CreateDate>2025-11-24T16:00:00Z</CreateDate></User></\
         CreateUserResult><ResponseMetadata><RequestId>id-1</RequestId></ResponseMetadata></\
         CreateUserResponse>"
    );
}

#[test]
fn encodes_lists_maps_documents_and_empty_results() {
    let output = Fields::new()
        .with("UserName", "ada")
        .with("PolicyName", "p")
        .with("PolicyDocument", "{\"a b\": [\"*~\"]}");
    let body = operation("GetUserPolicy").encode_xml(&output, "i").unwrap();
    assert!(
        body.contains("<PolicyDocument>%7B%22a%20b%22%3A%20%5B%22%2A~%22%5D%7D</PolicyDocument>"),
        "{body}"
    );
    let empty = Fields::new().with("Users", Value::List(Vec::new())).with("IsTruncated", false);
    let body = operation("ListUsers").encode_xml(&empty, "i").unwrap();
    assert!(body.contains("<Users></Users><IsTruncated>false</IsTruncated>"), "{body}");
    let map = Value::Map([("Users".to_owned(), Value::Integer(3))].into());
    let body =
        operation("GetAccountSummary").encode_xml(&Fields::new().with("SummaryMap", map), "i");
    assert!(
        body.unwrap()
            .contains("<SummaryMap><entry><key>Users</key><value>3</value></entry></SummaryMap>")
    );
    let body = operation("DeleteUser").encode_xml(&Fields::new(), "i").unwrap();
    assert_eq!(
        body,
        "<DeleteUserResponse xmlns=\"https://iam.amazonaws.com/doc/2010-05-08/\
         \"><ResponseMetadata><RequestId>i</RequestId></ResponseMetadata></DeleteUserResponse>"
    );
}

#[test]
fn rejects_output_of_wrong_shape() {
    let error_path =
        |action, output: Fields| operation(action).encode_xml(&output, "i").unwrap_err().path;
    assert_eq!(
        error_path("CreateUser", Fields::new().with("User", user().with("Colour", "red"))),
        "User.Colour"
    );
    assert_eq!(error_path("GetUser", Fields::new()), "GetUserResult.User");
    assert_eq!(error_path("ListUsers", Fields::new().with("Users", "none")), "Users");
    assert_eq!(error_path("DeleteUser", Fields::new().with("User", user())), "DeleteUserResponse");
}

#[test]
fn error_includes_code_and_message() {
    let error = AwsError::new(Code::NoSuchEntity, "The user with name <a> cannot be found.\u{1}");
    assert_eq!(
        error.body(Some(Service::Iam), "id-2"),
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?><ErrorResponse xmlns=\"https://\
         iam.amazonaws.com/doc/2010-05-08/\"><Error><Type>Sender</Type><Code>NoSuchEntity</\
         Code><Message>The user with name &lt;a&gt; cannot be \
         found.\u{fffd}</Message></Error><RequestId>id-2</RequestId></ErrorResponse>"
    );
}
