//! Access keys.

use tidegate_aws_protocol::{AwsError, Code, Fields, Value};
use tidegate_model::{AccountState, Command, Reply, command, ids};
use tidegate_policy::UnixMillis;

use super::{held, shapes};
use crate::context::{self, Subject, draw};
use tidegate_frontend::aws::{
    call::{Call, given, no_such},
    response::Outcome,
};

pub(super) async fn create(call: &Call<'_>) -> Outcome {
    let id = ids::access_key_id(call.caller.account.as_u64(), &draw(call.cluster));
    let (_, sealed_secret) = context::secret(call.cluster, &id)?;
    let command = command::CreateAccessKey { user: call.user_name(), id, sealed_secret };
    let done = call.change(Command::CreateAccessKey(command)).await?;
    let key = given(&done, |r| if let Reply::AccessKey(k) = r { Some(k.clone()) } else { None })?;
    // The key's own: a call that was brought here twice has drawn another secret the second time.
    let secret = call.cluster.open_secret(call.caller.account, &key.id, &key.sealed_secret)?;
    let secret = String::from_utf8_lossy(&secret).into_owned();
    let key = shapes::access_key(&done.account, &key).with("SecretAccessKey", secret);
    call.changed(&done, Fields::new().with("AccessKey", key))
}

pub(super) async fn update(call: &Call<'_>) -> Outcome {
    call.just(Command::UpdateAccessKey(command::UpdateAccessKey {
        user: call.user_name(),
        id: call.text("AccessKeyId"),
        active: held::read_status(call)?,
        delete: false,
    }))
    .await
}

pub(super) async fn delete(call: &Call<'_>) -> Outcome {
    call.just(Command::UpdateAccessKey(command::UpdateAccessKey {
        user: call.user_name(),
        id: call.text("AccessKeyId"),
        active: false,
        delete: true,
    }))
    .await
}

pub(super) async fn list(call: &Call<'_>) -> Outcome {
    let name = call.user_name();
    let (seen, account) = call.read(Subject::User(&name)).await?;
    if !name.is_empty() {
        account.user(&name).ok_or_else(|| no_such("user", &name))?;
    }
    let keys = account
        .access_keys(&name)
        .map(|k| (k.id.clone(), Value::Structure(shapes::access_key(&account, k))));
    let page = call.page("AccessKeyMetadata", keys)?;
    call.seen(&seen, page)
}

pub(super) async fn last_used(call: &Call<'_>) -> Outcome {
    let id = call.text("AccessKeyId");
    let present = call.cluster.views.load();
    let owner = |account: &AccountState| account.access_key(&id).map(|k| k.user.clone());
    let user = owner(present.account(call.caller.account)?);
    let subject = user.as_deref().map_or(Subject::All("user"), Subject::Holder);
    let (seen, account) = call.read(subject).await?;
    let user = owner(&account).ok_or_else(|| {
        let message = format!("The Access Key with id {id} cannot be found");
        AwsError::new(Code::NoSuchEntity, message)
    })?;
    let name = account.user(&user).map_or(user, |u| u.value.name.clone());
    let used = seen.uses(call.cluster).last_used(account.id().as_u64(), &id);
    let word = |text: Option<&str>| text.unwrap_or("N/A").to_owned();
    let fields = Fields::new()
        .with_some("LastUsedDate", used.map(|u| UnixMillis(u.minute.saturating_mul(60_000))))
        .with("ServiceName", word(used.map(|u| u.service.as_str())))
        .with("Region", word(used.map(|u| u.region.as_str())));
    call.seen(&seen, Fields::new().with_text("UserName", &name).with("AccessKeyLastUsed", fields))
}
