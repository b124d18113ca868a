//! `tidegate gateway replace-key`: gives the gateway of a running `tidegate serve` a new key.
//!
//! Other gateways can have keys of the same user. The command first lists those in `JOURNAL`. If it
//! is killed, the next run can therefore tell them from the keys that it has to delete: the old
//! one, and a new one whose secret was lost.

use std::{
    fs::{self, File},
    path::Path,
    time::Duration,
};

use futures::future::LocalBoxFuture;
use tidegate_client::Client;
use tidegate_proto::{cluster::v1::DescribeNodeRequest, common::v1::ErrorReason, iam::v1 as pb};
use tokio::time::{Instant, sleep};

use super::{GATEWAY_PROFILE, GATEWAY_USER, check_permissions, credentials::STRONG};
use crate::{
    BoxError,
    files::{exists, read_in, write_error},
    init::{Layout, files::replace, render},
    profile::{self, Profile},
};

const JOURNAL: &str = "gateway.replacing";
/// How long `serve` may take to load the key. It first lets requests in progress finish.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns the ID of the key in the gateway's profile.
pub(super) fn current(layout: &Layout) -> Option<String> {
    profile::read(&layout.path(GATEWAY_PROFILE)).ok().map(|profile| profile.access_key_id)
}

/// Creates a key, waits until `serve` has loaded it, and deletes the old one. Returns the new
/// key's ID. Only the credentials of `operator` are used, so no other cluster can be changed.
pub fn replace_gateway_key(
    dir: &Path,
    operator: Profile,
) -> LocalBoxFuture<'_, Result<String, BoxError>> {
    Box::pin(async move {
        let layout = Layout::new(dir.to_owned());
        if !exists(&layout.path("n1/node.toml")) {
            let message = format!("`{}` is not the directory of `tidegate serve`", dir.display());
            return Err(message.into());
        }
        check_permissions(dir)?;
        // `serve` locks the directory itself.
        let lock = File::open(layout.path("admin"))?;
        lock.try_lock().map_err(|_| "another command is replacing the gateway's key")?;
        let topology = layout.topology()?;
        let endpoints: Vec<_> =
            topology.nodes.iter().map(|node| render::endpoint(&topology, node)).collect();
        let ca = Some(layout.path("n1/ca.pem"));
        let operator = Profile { endpoints: endpoints.clone(), ca, ..operator };
        let client = profile::connect(&operator, "n1").await?;
        if client.send(&DescribeNodeRequest {}).await?.redacted {
            return Err("pass --profile with credentials of the operator's account".into());
        }

        let others = other_keys(&layout, &client).await?;
        // A user has few keys, so the leftovers of an interrupted run must go first.
        delete_keys_except(&client, &others, current(&layout).as_deref()).await?;
        let key = create_key(&layout, &client).await?;
        let id = key.access_key.unwrap_or_default().access_key_id;
        let profile = Profile {
            access_key_id: id.clone(),
            secret_access_key: key.secret_access_key,
            ca: Some("n1/ca.pem".into()),
            endpoints,
            ..Profile::default()
        };
        replace(dir, GATEWAY_PROFILE, &toml::to_string(&profile)?)?;
        wait_until_loaded(&client, &id).await?;
        delete_keys_except(&client, &others, Some(&id)).await?;
        remove_journal(&layout)?;
        Ok(id)
    })
}

async fn list_keys(client: &Client) -> Result<Vec<String>, BoxError> {
    let user_name = GATEWAY_USER.to_owned();
    let list = pb::ListAccessKeysRequest { user_name, consistency: STRONG, ..Default::default() };
    Ok(client.send(&list).await?.access_keys.into_iter().map(|key| key.access_key_id).collect())
}

/// Returns the keys of other gateways, from the journal. Writes the journal if there is none.
async fn other_keys(layout: &Layout, client: &Client) -> Result<Vec<String>, BoxError> {
    let path = layout.path(JOURNAL);
    if exists(&path) {
        return Ok(read_in(&layout.dir, &path)?.lines().map(str::to_owned).collect());
    }
    let own = current(layout);
    let mut keys = list_keys(client).await?;
    keys.retain(|key| Some(key) != own.as_ref());
    replace(&layout.dir, JOURNAL, &keys.join("\n"))?;
    Ok(keys)
}

fn remove_journal(layout: &Layout) -> Result<(), BoxError> {
    let path = layout.path(JOURNAL);
    fs::remove_file(&path).map_err(write_error(&path))?;
    Ok(File::open(&layout.dir)?.sync_all()?)
}

async fn delete_keys_except(
    client: &Client,
    others: &[String],
    own: Option<&str>,
) -> Result<(), BoxError> {
    for access_key_id in list_keys(client).await? {
        if !others.contains(&access_key_id) && own != Some(&access_key_id) {
            let user_name = GATEWAY_USER.to_owned();
            let key = pb::DeleteAccessKeyRequest { user_name, access_key_id, ..Default::default() };
            client.send(&key).await?;
        }
    }
    Ok(())
}

async fn create_key(layout: &Layout, client: &Client) -> Result<pb::CreatedAccessKey, BoxError> {
    let user_name = GATEWAY_USER.to_owned();
    match client.send(&pb::CreateAccessKeyRequest { user_name, ..Default::default() }).await {
        Ok(response) => Ok(response.access_key.ok_or("the response contains no access key")?),
        Err(error) => {
            // No key was created, and the journal could be outdated by the next run.
            if matches!(error.kind(), ErrorReason::LimitExceeded | ErrorReason::AccessDenied) {
                remove_journal(layout)?;
            }
            if error.kind() == ErrorReason::LimitExceeded {
                let message = "the user `gateway` has no room for another key: delete one that \
                               `tidegate key list gateway` shows, and try again";
                return Err(message.into());
            }
            Err(error.into())
        }
    }
}

async fn wait_until_loaded(client: &Client, id: &str) -> Result<(), BoxError> {
    let deadline = Instant::now() + SWITCH_TIMEOUT;
    while Instant::now() < deadline {
        // Without `serve`, no gateway uses the profile.
        let status = client.send(&DescribeNodeRequest {}).await?.serve;
        if status.is_none_or(|status| status.gateway_key_id == id) {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
    Err("`tidegate serve` has not loaded the new key, so the old one is still valid: check its \
         log, and run this command again"
        .into())
}
