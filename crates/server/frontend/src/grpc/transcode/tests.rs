//! Tests that no field is lost in transcoding.

use std::collections::BTreeSet;

use tidegate_base::UnixMillis;
use tidegate_proto::{iam::v1 as iam, sts::v1 as sts};

use super::*;
use crate::grpc::routes::{self, Handler};

/// Response fields that AWS's shapes lack. The handlers in `tidegate_api::ops::iam` emit each as an
/// extension.
const OUTPUT_EXTENSIONS: [&str; 12] = [
    "AccessKey.end_date",
    "AccessKey.last_used",
    "AccessKey.policy_document",
    "AccessKey.service_account",
    "Group.etag",
    "ListEntitiesForPolicyResponse.entities",
    "Policy.etag",
    "Role.etag",
    "Role.last_used",
    "UpdateUserResponse.user",
    "User.created_by",
    "User.etag",
];

/// The operations whose handlers apply the `etag` option.
const CONDITIONAL_WRITES: [&str; 6] = [
    "DeleteGroup",
    "DeletePolicy",
    "DeleteRole",
    "DeleteUser",
    "UpdateAssumeRolePolicy",
    "UpdateUser",
];

fn methods() -> impl Iterator<Item = (OperationRef, &'static prost_reflect::MethodDescriptor)> {
    routes::all().filter_map(|method| match method.handler {
        Handler::Transcoded(model, _) => Some((model, &method.descriptor)),
        Handler::Native(_) => None,
    })
}

/// Adds the fields of `message` that have no member below `parent` to `unmapped`.
fn find_unmapped(
    message: &MessageDescriptor,
    parent: &str,
    has_member: &dyn Fn(&[&str]) -> bool,
    unmapped: &mut BTreeSet<String>,
) {
    for field in message.fields() {
        let is_special = OPTIONS.contains(&field.name())
            || matches!(field.name(), "metadata" | "consistency_metadata");
        if parent.is_empty() && is_special {
            continue;
        }
        let path = format!("{parent}.{}", member_path(&field));
        if !has_member(&path.split('.').filter(|name| !name.is_empty()).collect::<Vec<_>>()) {
            unmapped.insert(format!("{}.{}", message.name(), field.name()));
            continue;
        }
        match field.kind() {
            Kind::Message(inner) if inner.name() != "Timestamp" => {
                find_unmapped(&inner, &path, has_member, unmapped);
            }
            Kind::Message(_) | Kind::String | Kind::Bool | Kind::Uint32 => {}
            other => panic!("{} has the unsupported type {other:?}", field.full_name()),
        }
    }
}

#[test]
fn every_request_field_is_a_member_an_option_or_an_extension() {
    let (mut unmapped, mut conditional) = (BTreeSet::new(), Vec::new());
    for (model, method) in methods() {
        find_unmapped(&method.input(), "", &|path| model.has_input_member(path), &mut unmapped);
        assert!(defaults(method.name()).iter().all(|(name, _)| model.has_input_member(&[name])));
        conditional.extend(method.input().get_field_by_name("etag").map(|_| method.name()));
        if model.has_input_member(&["Marker"]) {
            let is_paged = method.output().get_field_by_name("next_page_token").is_some();
            let is_unpaged = defaults(method.name()).extension("Unpaged").is_some();
            assert!(is_paged || is_unpaged, "{} would be truncated", method.name());
        }
    }
    assert_eq!(Vec::from_iter(unmapped), INPUT_EXTENSIONS.map(|(field, _)| field));
    assert_eq!(conditional, CONDITIONAL_WRITES);
}

#[test]
fn every_response_field_is_a_member_or_an_extension() {
    let mut unmapped = BTreeSet::new();
    for (model, method) in methods() {
        find_unmapped(&method.output(), "", &|path| model.has_output_member(path), &mut unmapped);
    }
    assert_eq!(Vec::from_iter(unmapped), OUTPUT_EXTENSIONS);
}

fn input(operation: &str, message: &impl Message) -> Result<Fields, ApiError> {
    let (model, method) = methods().find(|(_, method)| method.name() == operation).unwrap();
    request(model, &DynamicMessage::decode(method.input(), &*message.encode_to_vec()).unwrap())
}

fn output<T: Message + Default>(operation: &str, fields: &Fields) -> T {
    let (_, method) = methods().find(|(_, method)| method.name() == operation).unwrap();
    to_message(&method.output(), fields).unwrap().transcode_to().unwrap()
}

#[test]
fn requests_are_converted_and_validated() {
    let create = iam::CreateUserRequest {
        user_name: "ada".into(),
        tags: vec![iam::Tag { key: "team".into(), value: String::new() }],
        request_id: "first".into(),
        ..Default::default()
    };
    let tags: Value = [Fields::new().with("Key", "team").with("Value", "")].into_iter().collect();
    let expected = Fields::new().with("UserName", "ada").with("Tags", tags);
    assert_eq!(input("CreateUser", &create).unwrap(), expected);
    let error = input("CreateUser", &iam::CreateUserRequest::default()).unwrap_err();
    assert!(error.to_string().contains("Value at 'userName'"), "{error}");

    let token = "t".repeat(400);
    let list =
        iam::ListPoliciesRequest { page_size: 7, page_token: token.clone(), ..Default::default() };
    let expected =
        Fields::new().with("Scope", "Local").with("MaxItems", 7_u32).with("Marker", token);
    assert_eq!(input("ListPolicies", &list).unwrap(), expected);
}

#[test]
fn session_policies_reach_the_handler() {
    let assume = sts::AssumeRoleRequest {
        role_arn: "arn:aws:iam::123456789012:role/worker".into(),
        role_session_name: "work".into(),
        policies: vec!["first".into(), "second".into()],
        ..Default::default()
    };
    let expected: Value = ["first", "second"].into_iter().collect();
    assert_eq!(input("AssumeRole", &assume).unwrap().extension("Policies"), Some(&expected));
}

#[test]
fn responses_take_members_and_extensions() {
    let boundary = Fields::new().with("PermissionsBoundaryArn", "arn");
    let user = Fields::new()
        .with("CreateDate", UnixMillis(1_500))
        .with_extension("PermissionsBoundary", boundary)
        .with_extension("Etag", "7");
    let users = Fields::new().with("Users", Value::from_iter([user])).with("Marker", "next");
    let expected = iam::User {
        create_date: Some(wire::timestamp(UnixMillis(1_500))),
        permissions_boundary: "arn".into(),
        etag: "7".into(),
        ..Default::default()
    };
    let listed: iam::ListUsersResponse = output("ListUsers", &users);
    assert_eq!((listed.users, &*listed.next_page_token), (vec![expected], "next"));

    let key = Fields::new().with("AccessKeyId", "AKIA").with("SecretAccessKey", "secret");
    let created: iam::CreateAccessKeyResponse =
        output("CreateAccessKey", &Fields::new().with("AccessKey", key));
    let created = created.access_key.unwrap();
    assert_eq!(created.secret_access_key, "secret");
    assert_eq!(created.access_key.unwrap().access_key_id, "AKIA");
}
