//! The cluster as an organization: the operator's account manages it, all others are its members.

use tidegate_aws_protocol::{AwsError, Code, Fields, Value};
use tidegate_model::{Command, Envelope, command::ChangeFeatures};
use tidegate_policy::{AccountId, Arn};
use tidegate_replica::GroupId;
use tidegate_service::{AssumeRoot, View, assume_root as assume};

use crate::context::{self, Evidence, Subject};
use tidegate_frontend::aws::{call::Call, response::Outcome};

/// The organization's id, made of the cluster's.
pub(super) fn id(view: &View) -> String {
    view.organization().map(|o| o.id().to_owned()).unwrap_or_default()
}

/// The path of the organization's root, without a slash at its end.
pub(super) fn root_path(view: &View) -> String {
    let organization = view.organization();
    let path = organization.as_ref().and_then(|o| o.paths().first());
    path.map(|path| path.trim_end_matches('/').to_owned()).unwrap_or_default()
}

/// Whether an account manages the organization.
pub(super) fn manages(view: &View, account: AccountId) -> bool {
    view.directory.cluster().is_some_and(|c| c.operator == account.as_u64())
}

fn features(view: &View) -> Fields {
    let features = view.directory.features();
    let named = [
        ("RootCredentialsManagement", features.root_credentials),
        ("RootSessions", features.root_sessions),
    ];
    let enabled = named.into_iter().filter(|(_, on)| *on).map(|(name, _)| Value::from(name));
    Fields::new()
        .with("OrganizationId", id(view))
        .with("EnabledFeatures", Value::List(enabled.collect()))
}

pub(super) async fn list_features(call: &Call<'_>) -> Outcome {
    let (seen, _) = call.read(Subject::Account).await?;
    if !manages(&seen, call.caller.account) {
        let message = "The account is not the management account of the organization.";
        return Err(AwsError::new(Code::AccountNotManagementOrDelegatedAdministrator, message));
    }
    call.seen(&seen, features(&seen))
}

/// Switches features. The directory can't look the caller up when it applies this: his own group says who he is now.
async fn change(call: &Call<'_>, outsider: Code, command: ChangeFeatures) -> Outcome {
    let cluster = call.cluster;
    let action = format!("iam:{}", call.asked.operation.name);
    let fresh = context::Consistency::Strong;
    let read = context::read(cluster, call.caller, &fresh, &action, Subject::Account);
    let (seen, _) = Box::pin(read).await?;
    if !manages(&seen, call.caller.account) {
        let message = "The account is not the management account of the organization.";
        return Err(AwsError::new(outsider, message));
    }
    let envelope = Envelope {
        request_id: context::request_id(cluster, String::new()),
        caller: Some(call.caller.reference.clone()),
        command: Some(Command::ChangeFeatures(command)),
        ..Envelope::default()
    };
    let proposed = cluster.propose(GroupId::DIRECTORY, &envelope, cluster.patience());
    let (index, _) = Box::pin(proposed).await?;
    let token = context::token_of(cluster, call.caller.account, GroupId::DIRECTORY, index)?;
    let positions =
        tidegate_replica::Clock::from_iter([(cluster.origin(GroupId::DIRECTORY), index)]);
    context::covering(cluster, &positions).await?;
    let output = features(&cluster.views.load());
    let decision_id = context::decision_id(cluster);
    let evidence = Some(Evidence { token, staleness: None, decision_id, caller: None });
    Ok(tidegate_frontend::aws::response::Answered { output, evidence })
}

pub(super) async fn enable_credentials(call: &Call<'_>) -> Outcome {
    let command = ChangeFeatures { root_credentials: Some(true), root_sessions: None };
    change(call, Code::CallerIsNotManagementAccount, command).await
}

pub(super) async fn disable_credentials(call: &Call<'_>) -> Outcome {
    let command = ChangeFeatures { root_credentials: Some(false), root_sessions: None };
    change(call, Code::AccountNotManagementOrDelegatedAdministrator, command).await
}

pub(super) async fn enable_sessions(call: &Call<'_>) -> Outcome {
    let command = ChangeFeatures { root_credentials: None, root_sessions: Some(true) };
    change(call, Code::CallerIsNotManagementAccount, command).await
}

pub(super) async fn disable_sessions(call: &Call<'_>) -> Outcome {
    let command = ChangeFeatures { root_credentials: None, root_sessions: Some(false) };
    change(call, Code::AccountNotManagementOrDelegatedAdministrator, command).await
}

/// The account that a target names: by its number, or by the ARN of its root user.
fn target(text: &str) -> Option<AccountId> {
    if !text.starts_with("arn:") {
        return text.parse().ok();
    }
    let arn = Arn::parse(text).ok()?;
    let is_root = arn.service() == "iam" && arn.region().is_empty() && arn.resource() == "root";
    arn.account_id().filter(|_| is_root)
}

pub(super) async fn assume_root(call: &Call<'_>) -> Outcome {
    let given = call.text("TargetPrincipal");
    let target = target(&given).ok_or_else(|| {
        let message = format!("The target {given} is no account and no root user.");
        AwsError::new(Code::ValidationError, message)
    })?;
    let task = match call.input.get("TaskPolicyArn") {
        Some(Value::Structure(fields)) => fields.text_or_empty("arn"),
        _ => String::new(),
    };
    let seconds = call.input.integer("DurationSeconds").unwrap_or_default();
    let seen = call.view().await?;
    let caller = context::still(call.cluster, &seen, call.caller)?;
    let request = AssumeRoot {
        target,
        task_policy: task,
        duration_seconds: u32::try_from(seconds).unwrap_or_default(),
    };
    let cluster = call.cluster;
    let mut entropy = |bytes: &mut [u8]| cluster.platform.entropy(bytes);
    let now = cluster.platform.wall();
    let assumed = assume(&seen, &caller, &request, now, &mut entropy, &cluster.cluster_key)?;
    let credentials = super::sts::credentials(cluster, &assumed.session, &assumed.token)?;
    let source = &assumed.session.attributes.source_identity;
    let output = Fields::new().with("Credentials", credentials).with_text("SourceIdentity", source);
    call.seen(&seen, output)
}
