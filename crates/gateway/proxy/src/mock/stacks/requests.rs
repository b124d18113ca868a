//! Creates the IAM items of a stack through the public API.
//!
//! Each item is a write of its own: one that is rejected is reported, and the others are copied.

use futures::future::BoxFuture;
use tidegate_client::{CallError, Operation};
use tidegate_import_plan::{
    Content,
    Entity::{Group, Role, User},
    Item,
};
use tidegate_proto::iam::v1 as iam;

use crate::nodes::Nodes;

/// A write that is sent when it is awaited. It yields its consistency token.
pub(super) type PendingWrite<'a> = BoxFuture<'a, Result<Option<String>, CallError>>;

pub(super) fn send<O: Operation + 'static>(nodes: &Nodes, request: O) -> PendingWrite<'_> {
    Box::pin(async move { Ok(O::token(&nodes.write(request).await?).map(str::to_owned)) })
}

/// Returns a [`PendingWrite`] for the IAM request with these fields.
macro_rules! change {
    ($nodes:expr, $request:ident { $($field:ident: $value:expr),* }) => {
        $crate::mock::stacks::requests::send(
            $nodes,
            tidegate_proto::iam::v1::$request { $($field: $value.clone(),)* ..Default::default() },
        )
    };
}
pub(super) use change;

fn tags(content: &Content) -> Vec<iam::Tag> {
    content.tags.iter().cloned().map(|(key, value)| iam::Tag { key, value }).collect()
}

fn create_policy(arn: &str, content: &Content) -> iam::CreatePolicyRequest {
    let (path, name) = content.policy_path_and_name(arn);
    iam::CreatePolicyRequest {
        policy_name: name.to_owned(),
        path: path.to_owned(),
        policy_document: content.document.clone(),
        description: content.description.clone(),
        ..Default::default()
    }
}

/// Returns the write that creates an item, if IAM's gRPC API has one.
pub(super) fn create<'a>(
    nodes: &'a Nodes,
    item: &Item,
    content: &Content,
) -> Option<PendingWrite<'a>> {
    let Content { document: text, path, boundary, .. } = content;
    Some(match item {
        Item::Policy(arn) => send(nodes, create_policy(arn, content)),
        Item::Entity(User(name)) => {
            let request = iam::CreateUserRequest {
                user_name: name.clone(),
                path: path.clone(),
                permissions_boundary: boundary.clone(),
                tags: tags(content),
                ..Default::default()
            };
            send(nodes, request)
        }
        Item::Entity(Role(name)) => {
            let request = iam::CreateRoleRequest {
                role_name: name.clone(),
                path: path.clone(),
                assume_role_policy_document: text.clone(),
                description: content.description.clone(),
                max_session_duration: content.session_seconds,
                permissions_boundary: boundary.clone(),
                tags: tags(content),
                ..Default::default()
            };
            send(nodes, request)
        }
        Item::Attachment(User(name), arn) => {
            change!(nodes, AttachUserPolicyRequest { user_name: name, policy_arn: arn })
        }
        Item::Attachment(Role(name), arn) => {
            change!(nodes, AttachRolePolicyRequest { role_name: name, policy_arn: arn })
        }
        Item::Inline(User(name), policy) => change!(
            nodes,
            PutUserPolicyRequest { user_name: name, policy_name: policy, policy_document: text }
        ),
        Item::Inline(Role(name), policy) => change!(
            nodes,
            PutRolePolicyRequest { role_name: name, policy_name: policy, policy_document: text }
        ),
        // Groups are never copied from stacks.
        Item::Entity(Group(_))
        | Item::Attachment(Group(_), _)
        | Item::Inline(Group(_), _)
        | Item::Member { .. }
        | Item::InstanceProfile(_)
        | Item::ProfileRole { .. }
        | Item::Bucket(_)
        | Item::ResourcePolicy(_)
        | Item::Resource(_)
        | Item::Statement(..) => {
            return None;
        }
    })
}
