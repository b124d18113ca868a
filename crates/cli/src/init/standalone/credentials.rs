//! Creates the gateway's user and the storage account, through the node's ordinary API.
//!
//! Each step ends by writing its file. If that file is missing, nobody has received the credential,
//! so the step discards whatever an interrupted attempt left behind.

use std::fs::{self, File};

use futures::future::LocalBoxFuture;
use rand::distr::{Alphanumeric, SampleString};
use serde_json::json;
use tidegate_client::{ChangeSet, Client, Retries};
use tidegate_proto::{
    common::v1::{Consistency, ErrorReason, consistency::Mode},
    iam::v1 as pb,
};

use super::{GATEWAY_PROFILE, GATEWAY_USER, PASSWORD, SETUP, STORAGE_PROFILE, Standalone};
use crate::{
    BoxError,
    files::{exists, read_in},
    init::{PROFILE, files::replace, topology::Topology},
    profile::{self, Profile},
};

const PASSWORD_CHARS: usize = 24;
const NO_KEY: &str = "the response contains no access key";
/// After a restart, the node's view can lack writes that are already in its log.
pub(super) const STRONG: Option<Consistency> = Some(Consistency { mode: Some(Mode::Strong(true)) });

/// Returns the email address of the storage account's root user.
pub(super) fn email(topology: &Topology) -> String {
    format!("storage@{}.tidegate", topology.cluster)
}

impl Standalone {
    /// Completes the first start. Call it only if the directory [is new](Self::is_new).
    pub fn create_credentials<'a>(
        &'a self,
        gateway_policy: &'a str,
    ) -> LocalBoxFuture<'a, Result<(), BoxError>> {
        Box::pin(async move {
            let operator = self.connect(PROFILE).await?;
            if !exists(&self.layout.path(GATEWAY_PROFILE)) {
                let key = create_gateway_user(&operator, gateway_policy).await?;
                self.save_profile(GATEWAY_PROFILE, key)?;
            }
            if !exists(&self.layout.path(STORAGE_PROFILE)) {
                let key = create_account(&operator, email(&self.layout.topology()?)).await?;
                self.save_profile(STORAGE_PROFILE, key)?;
            }
            self.set_password().await?;
            // Only bootstrapping needs this copy.
            let _removed = fs::remove_file(self.layout.path("n1/operator.secret"));
            fs::remove_dir(self.layout.path(SETUP))?;
            Ok(File::open(&self.layout.dir)?.sync_all()?)
        })
    }

    async fn connect(&self, name: &str) -> Result<Client, BoxError> {
        let profile = profile::read(&self.layout.path(name))?;
        // The Raft groups may still be electing their leader.
        let retries = Retries { max_attempts: u32::MAX, ..Retries::default() };
        Ok(profile::connect_with_retries(&profile, "", retries).await?)
    }

    fn save_profile(&self, name: &str, key: (String, String)) -> Result<(), BoxError> {
        let (access_key_id, secret_access_key) = key;
        let profile = Profile {
            access_key_id,
            secret_access_key,
            ca: Some("n1/ca.pem".into()),
            endpoints: self.endpoints()?,
            ..Profile::default()
        };
        replace(&self.layout.dir, name, &toml::to_string(&profile)?)
    }

    async fn set_password(&self) -> Result<(), BoxError> {
        let root = self.connect(STORAGE_PROFILE).await?;
        let request = pb::GetSignInProfileRequest { consistency: STRONG, ..Default::default() };
        if root.send(&request).await?.has_password {
            return Ok(());
        }
        let path = self.layout.path(PASSWORD);
        if !exists(&path) {
            let password = Alphanumeric.sample_string(&mut rand::rng(), PASSWORD_CHARS);
            replace(&self.layout.dir, PASSWORD, &format!("{password}\n"))?;
        }
        let password = read_in(&self.layout.dir, &path)?;
        root.send(&pb::SetRootPasswordRequest { password, ..Default::default() }).await?;
        Ok(())
    }
}

/// Creates the gateway's user with its policy and key. Returns the key's ID and secret.
async fn create_gateway_user(
    operator: &Client,
    policy: &str,
) -> Result<(String, String), BoxError> {
    let user = json!({ "UserName": GATEWAY_USER });
    let apply = async |mut set: ChangeSet| {
        let inline =
            json!({ "UserName": GATEWAY_USER, "PolicyName": "Gateway", "PolicyDocument": policy });
        set.step("UpdateUserStatus", json!({ "userName": GATEWAY_USER, "userType": "service" }))
            .step("PutUserPolicy", inline)
            .step("CreateAccessKey", user.clone());
        operator.apply_change_set(&set).await
    };
    let mut creation = ChangeSet::new();
    creation.step("CreateUser", user.clone());
    let applied = match apply(creation).await {
        Err(error) if error.kind() == ErrorReason::EntityAlreadyExists => {
            apply(delete_lost_keys(operator).await?).await?
        }
        result => result?,
    };
    Ok(applied.outputs.last().and_then(profile::created_key).ok_or(NO_KEY)?)
}

/// Returns the steps that delete the keys whose secrets an interrupted attempt did not save.
async fn delete_lost_keys(operator: &Client) -> Result<ChangeSet, BoxError> {
    let user_name = GATEWAY_USER.to_owned();
    let list = pb::ListAccessKeysRequest { user_name, consistency: STRONG, ..Default::default() };
    let mut set = ChangeSet::new();
    for key in operator.send(&list).await?.access_keys {
        let lost = json!({ "UserName": GATEWAY_USER, "AccessKeyId": key.access_key_id });
        set.step("DeleteAccessKey", lost);
    }
    Ok(set)
}

/// Creates the storage account. Returns the ID and secret of its root user's key.
async fn create_account(operator: &Client, email: String) -> Result<(String, String), BoxError> {
    let list = pb::ListAccountsRequest { consistency: STRONG, ..Default::default() };
    let accounts = operator.send(&list).await?.accounts;
    if let Some(account) = accounts.into_iter().find(|account| account.email == email) {
        // Its only key is lost, and no gateway has run yet, so it is empty.
        let lost = pb::DeleteAccountRequest { account_id: account.id, ..Default::default() };
        operator.send(&lost).await?;
    }
    let name = "storage".to_owned();
    let account = pb::CreateAccountRequest { name, email, ..Default::default() };
    let key = operator.send(&account).await?.root_access_key.ok_or(NO_KEY)?;
    Ok((key.access_key.unwrap_or_default().access_key_id, key.secret_access_key))
}
