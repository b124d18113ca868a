//! The steps that `tidegate user create` can take once the user exists.

use prost_reflect::DynamicMessage;
use tidegate_client::Client;
use tidegate_proto::iam::v1::{AttachUserPolicyRequest, CreateAccessKeyRequest};

use super::{
    BoxError, GlobalOptions, credentials,
    output::{notice, string_field, to_dynamic},
};

pub(super) const METHOD: &str = "tidegate.iam.v1.IamService/CreateUser";

/// Applies `--attach` and `--save-profile`. Returns the token of the last write, if any.
pub(super) async fn finish(
    client: &Client,
    created: &DynamicMessage,
    attach: Option<&str>,
    globals: &GlobalOptions,
) -> Result<Option<String>, BoxError> {
    let user = string_field(created, "user.user_name").unwrap_or_default();
    let steps = async {
        let mut metadata = None;
        if let Some(arn) = attach {
            let (user_name, policy_arn) = (user.clone(), arn.to_owned());
            let request = AttachUserPolicyRequest { user_name, policy_arn, ..Default::default() };
            metadata = client.send(&request).await?.metadata;
        }
        if let Some(path) = &globals.save_profile {
            let request = CreateAccessKeyRequest { user_name: user.clone(), ..Default::default() };
            let key = client.send(&request).await?;
            let mut response = to_dynamic("tidegate.iam.v1.CreateAccessKeyResponse", &key)?;
            credentials::save(&mut response, &globals.profile, path)?;
            notice!("saved a new access key to {}", path.display());
            metadata = key.metadata;
        }
        Ok(metadata.map(|metadata| metadata.token))
    };
    steps.await.inspect_err(|_: &BoxError| {
        notice!(
            "{user} was created; continue with `tidegate user attach` or `tidegate key create`"
        );
    })
}
