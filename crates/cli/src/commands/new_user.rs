//! `tidegate user create` with `--attach` or `--save-profile`, which is one change set.

use prost_reflect::DynamicMessage;
use serde_json::{Value, json};
use tidegate_client::{CallError, ChangeSet, Client};
use tidegate_proto::iam::v1::{CreateUserRequest, CreateUserResponse, GetUserRequest, User};

use super::{
    BoxError, GlobalOptions, credentials,
    output::{notice, print, print_structured, to_dynamic},
    report::WriteError,
};

/// Returns the steps that create the user, attach a policy and, last, create a key.
fn change_set(user: &CreateUserRequest, attach: Option<&str>, has_key: bool) -> ChangeSet {
    let name = &user.user_name;
    let mut parameters = serde_json::Map::new();
    parameters.insert("UserName".to_owned(), json!(name));
    if !user.path.is_empty() {
        parameters.insert("Path".to_owned(), json!(user.path));
    }
    if !user.permissions_boundary.is_empty() {
        parameters.insert("PermissionsBoundary".to_owned(), json!(user.permissions_boundary));
    }
    if !user.tags.is_empty() {
        let tags = user.tags.iter().map(|tag| json!({ "Key": tag.key, "Value": tag.value }));
        parameters.insert("Tags".to_owned(), tags.collect());
    }
    let mut set = ChangeSet::new();
    set.request_id(&user.request_id).dry_run(user.validate_only);
    set.step("CreateUser", parameters.into());
    if let Some(arn) = attach {
        set.step("AttachUserPolicy", json!({ "UserName": name, "PolicyArn": arn }));
    }
    if has_key {
        set.step("CreateAccessKey", json!({ "UserName": name }));
    }
    set
}

/// Describes the user with the output of its step, which has no `etag` and no creator.
fn user_from_output(request: CreateUserRequest, output: &Value) -> User {
    let text = |name: &str| {
        let field = output.get("User").and_then(|user| user.get(name));
        field.and_then(Value::as_str).unwrap_or_default().to_owned()
    };
    User {
        user_name: request.user_name,
        path: text("Path"),
        user_id: text("UserId"),
        arn: text("Arn"),
        create_date: text("CreateDate").parse().ok(),
        permissions_boundary: request.permissions_boundary,
        tags: request.tags,
        ..User::default()
    }
}

/// Creates the user of a `CreateUser` request with its policy and key, or none of them. Returns the
/// response that `CreateUser` would have.
pub(super) async fn create(
    client: &Client,
    request: &DynamicMessage,
    attach: Option<&str>,
    globals: &GlobalOptions,
) -> Result<DynamicMessage, BoxError> {
    let request: CreateUserRequest = request.transcode_to()?;
    let set = change_set(&request, attach, globals.save_profile.is_some());
    let request_id = request.request_id.clone();
    let result = client.apply_change_set(&set).await.map_err(CallError::without_step_label);
    let mut applied = result.map_err(|source| WriteError { source, request_id })?;
    let output = applied.outputs.first().ok_or("the response has no result")?;
    let mut user = user_from_output(request, output);
    if !globals.dry_run {
        if let (Some(path), Some(key)) = (&globals.save_profile, applied.outputs.last_mut()) {
            if let Err(error) = credentials::save_step_output(key, &globals.profile, path) {
                if !print_structured(globals.output, &*key)? {
                    print(&format!("{key:#}\n"))?;
                }
                return Err(error);
            }
            notice!("saved a new access key to {}", path.display());
        }
        // The caller need not be allowed to read the user that it has created.
        let read = GetUserRequest { user_name: user.user_name.clone(), consistency: None };
        if let Some(found) = client.send(&read).await.ok().and_then(|response| response.user) {
            user = found;
        }
    }
    let response = CreateUserResponse { user: Some(user), metadata: Some(applied.metadata) };
    to_dynamic("tidegate.iam.v1.CreateUserResponse", &response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_set_has_all_steps_and_the_request_id() {
        let user = CreateUserRequest {
            user_name: "ada".to_owned(),
            permissions_boundary: "limit".to_owned(),
            request_id: "r1".to_owned(),
            validate_only: true,
            ..CreateUserRequest::default()
        };
        let request = change_set(&user, Some("reads"), true).into_request();
        let operations: Vec<_> = request.steps.iter().map(|step| step.operation.as_str()).collect();
        assert_eq!(operations, ["CreateUser", "AttachUserPolicy", "CreateAccessKey"]);
        let parameters: Value = serde_json::from_str(&request.steps[0].parameters).unwrap();
        assert_eq!(parameters, json!({"UserName": "ada", "PermissionsBoundary": "limit"}));
        assert_eq!((request.request_id.as_str(), request.dry_run), ("r1", true));
    }
}
