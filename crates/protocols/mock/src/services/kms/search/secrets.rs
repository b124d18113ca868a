//! The uses of KMS keys by Secrets Manager, which encrypts each version of a secret separately.

use serde_json::Value as Json;
use tidegate_gateway_protocol::{Error, s3::kms::DECRYPT};

use super::{Actions, KeySearch, Task};
use crate::services::{
    Request,
    kms::{SEND_ACTIONS, field, items},
    lookup::PRIMARY_REGION,
};

/// The version in the encryption context when a secret gets a key, but no value.
const VALIDATION_VERSION: &str = "RequestToValidateKeyAccess";

impl<'a> KeySearch<'a> {
    /// Records a use of `key`, if there is one, for a version of the secret `arn`.
    pub(super) fn add_secret(
        &mut self,
        key: Option<&str>,
        actions: Actions,
        arn: &str,
        version: &str,
    ) {
        self.add(key, actions, &[("SecretARN", arn), ("SecretVersionId", version)]);
    }

    /// Adds the key that decrypts the requested version, given the secret's description.
    pub(super) fn read_secret(
        &mut self,
        request: &Request,
        arn: &str,
        secret: &Json,
    ) -> Result<(), Error> {
        let primary = secret.get(PRIMARY_REGION).and_then(Json::as_str);
        // moto gives a replica the AWS managed key, but describes it with the primary's.
        if request.is_for_moto && primary.is_some_and(|region| region != self.scope.region) {
            return Ok(());
        }

        let stage = request.text("VersionStage")?.unwrap_or("AWSCURRENT");
        let version = match request.text("VersionId")? {
            None | Some("") => version_in_stage(secret, stage).unwrap_or_default(),
            Some(id) => id,
        };
        self.add_secret(field(secret, "/KmsKeyId"), DECRYPT, arn, version);
        Ok(())
    }

    /// Adds the key that a request sets or writes with, or a task that finds it.
    pub(super) fn write_secret(&mut self, request: &'a Request, arn: &'a str) -> Result<(), Error> {
        let operation = request.operation();
        let has_value =
            request.member("SecretString")?.or(request.member("SecretBinary")?).is_some();
        // The token becomes the ID of the new version.
        let token = request.text("ClientRequestToken")?.unwrap_or_default();
        let version = if has_value { token } else { VALIDATION_VERSION };

        let named_key = request.text("KmsKeyId")?;
        // `PutSecretValue` has no such member, so the upstream would ignore it.
        let new_key = if operation == "PutSecretValue" { None } else { named_key };
        // A new key also applies to the existing versions, which the old one protects.
        if new_key.is_some() && operation == "UpdateSecret" {
            self.tasks.push(Task::ReadSecret { arn, request });
        }

        if new_key.is_some() {
            self.add_secret(new_key, SEND_ACTIONS, arn, version);
        } else if has_value && operation != "CreateSecret" {
            self.tasks.push(Task::WriteSecret { arn, version });
        }
        Ok(())
    }
}

/// Returns the ID of the version that has a staging label, given the secret's description.
fn version_in_stage<'j>(secret: &'j Json, stage: &str) -> Option<&'j str> {
    for (id, stages) in secret.get("VersionIdsToStages")?.as_object()? {
        if items(stages, "").iter().any(|label| label == stage) {
            return Some(id);
        }
    }
    None
}
