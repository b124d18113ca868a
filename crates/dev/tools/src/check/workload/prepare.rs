//! Creates the registers that all sessions of a run share.

use std::{sync::Arc, time::Duration};

use tidegate_cli::BoxError;
use tidegate_client::{Credentials, request_id};
use tidegate_history::log::{EventKind, WriteId};
use tidegate_proto::{
    common::v1::ResponseMetadata,
    iam::v1::{
        CreateAccessKeyRequest, CreatePolicyRequest, CreateRoleRequest, PutUserPolicyRequest,
    },
    sts::v1::GetCallerIdentityRequest,
};

use super::{Session, changes::SetUser};
use crate::check::operations::{self, DesiredState, Register, RegisterKind};

/// Number of grant registers that all sessions write.
const GRANT_COUNT: usize = 4;
/// Number of users that every change set writes.
const SET_USER_COUNT: usize = 2;

/// A managed policy that allows nothing the workload requests.
const NOOP_POLICY: &str = concat!(
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:GetObject","#,
    r#""Resource":"arn:aws:s3:::tidegate-check-attached/*"}}"#,
);

const ASSUME_ROLE_POLICY: &str = concat!(
    r#"{"Version":"2012-10-17","#,
    r#""Statement":{"Effect":"Allow","Action":"sts:AssumeRole","Resource":"*"}}"#,
);

impl Session {
    /// Creates the registers that all sessions write.
    ///
    /// # Errors
    ///
    /// Fails if a resource cannot be created, in which case the check cannot run.
    pub(crate) async fn prepare(mut self) -> Result<(), BoxError> {
        let shared = Arc::clone(&self.shared);
        let prefix = shared.prefix.clone();
        let identity =
            self.retry("prepare", async |c| c.send(&GetCallerIdentityRequest {}).await).await?;
        let account = identity.ok_or("GetCallerIdentity failed on every node")?.account;
        for index in 0..GRANT_COUNT {
            let user = self.create_user(format!("{prefix}-grant-{index}")).await?;
            let arn = format!("arn:aws:iam::{account}:user{}{user}", shared.path());
            let register =
                shared.add_register(format!("grant of {user}"), RegisterKind::Grant { user, arn });
            shared.shared_registers.lock().push(register);
        }
        for index in 0..SET_USER_COUNT {
            let name = self.create_user(format!("{prefix}-set-{index}")).await?;
            let arn = format!("arn:aws:iam::{account}:user{}{name}", shared.path());
            shared.set_users.lock().push(SetUser { name, arn });
        }
        let request = CreatePolicyRequest {
            policy_name: format!("{prefix}-policy"),
            path: shared.path(),
            policy_document: NOOP_POLICY.to_owned(),
            request_id: request_id(),
            ..CreatePolicyRequest::default()
        };
        let created = self.retry("prepare", async |c| c.send(&request).await).await?;
        let policy = created.and_then(|m| m.policy).ok_or("failed to create a managed policy")?.arn;
        let user = self.create_user(format!("{prefix}-attached")).await?;
        let name = format!("attachment to {user}");
        let register = shared.add_register(name, RegisterKind::Attached { user, policy });
        shared.shared_registers.lock().push(register);
        self.add_key_register(&prefix).await?;
        self.add_trust_register(&prefix, account).await
    }

    async fn create_user(&mut self, user: String) -> Result<String, BoxError> {
        let register = self
            .shared
            .add_register(format!("user {user}"), RegisterKind::User { user: user.clone() });
        if self.write(&register, DesiredState::Present).await {
            self.shared.users.lock().push(register);
            return Ok(user);
        }
        Err(format!(
            "failed to create user {user}: check the caller's permissions and that the \
             account's Raft group is available"
        )
        .into())
    }

    async fn add_key_register(&mut self, prefix: &str) -> Result<(), BoxError> {
        let shared = Arc::clone(&self.shared);
        let user = self.create_user(format!("{prefix}-key")).await?;
        let (start, id) = (shared.recorder.now(), shared.recorder.next_write_id());
        let (credentials, metadata) = self.create_access_key(&user).await?;
        let register =
            shared.add_register(format!("key of {user}"), RegisterKind::Key { user, credentials });
        self.record_creation(&register, id, start, metadata);
        Ok(())
    }

    async fn create_access_key(
        &mut self,
        user: &str,
    ) -> Result<(Credentials, ResponseMetadata), BoxError> {
        let request = CreateAccessKeyRequest {
            user_name: user.to_owned(),
            request_id: request_id(),
            validate_only: false,
        };
        let created = self.retry("write key", async |c| c.send(&request).await).await?;
        let created = created.ok_or("failed to create an access key")?;
        let key = created.access_key.ok_or("the response has no access key")?;
        let credentials = Credentials {
            access_key_id: key.access_key.ok_or("the response has no access key")?.access_key_id,
            secret_access_key: key.secret_access_key,
            session_token: None,
        };
        Ok((credentials, created.metadata.ok_or("the response has no metadata")?))
    }

    /// Creates the user that assumes roles. This must precede role creation, so that any node that
    /// has a role also has this user's policy.
    async fn create_assumer(&mut self, prefix: &str) -> Result<Credentials, BoxError> {
        let user = self.create_user(format!("{prefix}-assumer")).await?;
        let (credentials, _) = self.create_access_key(&user).await?;
        let request = PutUserPolicyRequest {
            user_name: user,
            policy_name: operations::INLINE_POLICY_NAME.to_owned(),
            policy_document: ASSUME_ROLE_POLICY.to_owned(),
            request_id: request_id(),
            validate_only: false,
        };
        let put = self.retry("prepare", async |c| c.send(&request).await).await?;
        put.ok_or("failed to grant sts:AssumeRole to the test user")?;
        Ok(credentials)
    }

    async fn add_trust_register(&mut self, prefix: &str, account: String) -> Result<(), BoxError> {
        let shared = Arc::clone(&self.shared);
        let assumer = self.create_assumer(prefix).await?;
        let (start, id) = (shared.recorder.now(), shared.recorder.next_write_id());
        let request = CreateRoleRequest {
            role_name: format!("{prefix}-role"),
            path: shared.path(),
            assume_role_policy_document: operations::trust_policy(&account, true),
            request_id: request_id(),
            ..CreateRoleRequest::default()
        };
        let created = self.retry("write trust", async |c| c.send(&request).await).await?;
        let created = created.ok_or("failed to create a role")?;
        let created_role = created.role.ok_or("the response has no role")?;
        let (role, arn) = (created_role.role_name, created_role.arn);
        let register = shared.add_register(
            format!("trust of {role}"),
            RegisterKind::Trust { role, arn, account, assumer },
        );
        let metadata = created.metadata.ok_or("the response has no metadata")?;
        self.record_creation(&register, id, start, metadata);
        Ok(())
    }

    /// Records a register's creation and makes it writable by all sessions.
    fn record_creation(
        &mut self,
        register: &Register,
        id: WriteId,
        start: Duration,
        metadata: ResponseMetadata,
    ) {
        let (state, revision) =
            (register.state(DesiredState::Present, id), Some(metadata.revision));
        let action =
            EventKind::Write { register: register.number, id, state, denies: false, revision };
        self.shared.recorder.record(self.number, 0, start, action);
        self.shared.acknowledge(id, &metadata);
        self.save_token(id, metadata.token);
        self.shared.shared_registers.lock().push(register.clone());
    }
}
