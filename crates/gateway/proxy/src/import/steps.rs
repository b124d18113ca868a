//! Translates the changes of a store's policy, group or user into one change set.

use serde_json::{Map, Value, json};
use tidegate_base::UnixMillis;
use tidegate_client::ChangeSet;
use tidegate_import_plan::{Change, Content, Entity, Item};

pub(super) fn timestamp(date: UnixMillis) -> prost_types::Timestamp {
    prost_types::Timestamp { seconds: (date.0 / 1000).cast_signed(), nanos: 0 }
}

/// Returns the parameters that are not empty.
fn parameters(fields: &[(&str, &str)], tags: &[(String, String)]) -> Value {
    let mut all = Map::new();
    for (name, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
        all.insert((*name).to_owned(), json!(value));
    }
    if !tags.is_empty() {
        let tags = tags.iter().map(|(key, value)| json!({ "Key": key, "Value": value }));
        all.insert("Tags".to_owned(), tags.collect());
    }
    all.into()
}

/// Returns the operation that creates an item, and its parameters.
fn creation(item: &Item, content: &Content) -> Option<(&'static str, Value)> {
    let path = ("Path", content.path.as_str());
    Some(match item {
        Item::Policy(arn) => {
            let (path, name) = content.policy_path_and_name(arn);
            let fields = [
                ("PolicyName", name),
                ("Path", path),
                ("PolicyDocument", content.document.as_str()),
                ("Description", content.description.as_str()),
            ];
            ("CreatePolicy", parameters(&fields, &content.tags))
        }
        Item::Entity(Entity::User(name)) => {
            let boundary = ("PermissionsBoundary", content.boundary.as_str());
            (
                "CreateUser",
                parameters(&[("UserName", name.as_str()), path, boundary], &content.tags),
            )
        }
        Item::Entity(Entity::Group(name)) => {
            ("CreateGroup", parameters(&[("GroupName", name.as_str()), path], &[]))
        }
        Item::Attachment(Entity::User(name), arn) => {
            ("AttachUserPolicy", json!({ "UserName": name, "PolicyArn": arn }))
        }
        Item::Attachment(Entity::Group(name), arn) => {
            ("AttachGroupPolicy", json!({ "GroupName": name, "PolicyArn": arn }))
        }
        Item::Member { user, group } => {
            ("AddUserToGroup", json!({ "UserName": user, "GroupName": group }))
        }
        _ => return None,
    })
}

/// Returns the set for `changes`, or `None` if no store needs one of them.
///
/// It leaves out the keys, whose IDs only an operator can reserve in the directory, and the move
/// that follows them.
pub(super) fn change_set(changes: &[Change]) -> Option<ChangeSet> {
    let mut set = ChangeSet::new();
    for change in changes {
        match change {
            Change::Create(item, content) => {
                let (operation, parameters) = creation(item, content)?;
                set.step(operation, parameters);
            }
            Change::SetEndDate { user, date } => {
                let end_date = timestamp(*date).to_string();
                set.step("UpdateUserStatus", json!({ "userName": user, "endDate": end_date }));
            }
            Change::CreateAccessKey(_) | Change::MoveUser { .. } => {}
            Change::Command(_) => return None,
        }
    }
    Some(set)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_and_its_restrictions_are_one_set() {
        let user = || "ada".to_owned();
        let changes: [Change; 5] = [
            Item::Entity(Entity::User(user())).into(),
            Item::Attachment(Entity::User(user()), "reads".to_owned()).into(),
            Item::Member { user: user(), group: "staff".to_owned() }.into(),
            Change::SetEndDate { user: user(), date: UnixMillis(4_102_444_800_000) },
            Change::MoveUser { user: user(), path: "/minio/".to_owned() },
        ];
        let steps = change_set(&changes).unwrap().into_request().steps;
        let names: Vec<_> = steps.iter().map(|step| step.operation.as_str()).collect();
        assert_eq!(names, ["CreateUser", "AttachUserPolicy", "AddUserToGroup", "UpdateUserStatus"]);
        assert_eq!(steps[0].parameters, r#"{"UserName":"ada"}"#);
        assert!(steps[3].parameters.contains("2100-01-01T00:00:00Z"));
        assert!(change_set(&[Item::Bucket("photos".to_owned()).into()]).is_none());
    }
}
