//! Hardware TOTP tokens. AWS gets their seeds from the vendor; here an administrator imports them.

use tidegate_authn::{Secret, Seed};
use tidegate_model::{
    ResourceKind,
    mfa::{MfaDevice, hardware_name},
    resource::{Resource, ResourceBody},
};
use tidegate_proto::iam::v1 as pb;

use super::{
    iam::support::{create_resource, delete_resource},
    wire,
};
use crate::{context::Context, error::ApiError};

pub(crate) async fn import(
    cx: &Context,
    request: pb::ImportHardwareTokenRequest,
) -> Result<pb::ImportHardwareTokenResponse, ApiError> {
    let name = resource_name(&request.serial_number)?;
    let seed = Seed::from_base32(&Secret::new(request.base32_seed))
        .ok_or_else(|| ApiError::invalid("the seed must be 128 to 512 bits, encoded in Base32"))?;
    let id = hex::encode(cx.random_id());
    let mut token = Resource { name, id, ..Resource::default() };
    let sealed_seed = cx.seal_secret(&cx.caller()?.state.mfa_arn(&token), seed.expose())?;
    token.body = Some(ResourceBody::MfaDevice(MfaDevice { sealed_seed, ..MfaDevice::default() }));
    let result = cx.commit(create_resource(ResourceKind::MfaDevice, token)).await?;
    Ok(pb::ImportHardwareTokenResponse { metadata: wire::write_metadata(cx, &result)? })
}

pub(crate) async fn delete(
    cx: &Context,
    request: pb::DeleteHardwareTokenRequest,
) -> Result<pb::DeleteHardwareTokenResponse, ApiError> {
    let name = resource_name(&request.serial_number)?;
    let result = cx.commit(delete_resource(ResourceKind::MfaDevice, name)).await?;
    Ok(pb::DeleteHardwareTokenResponse { metadata: wire::write_metadata(cx, &result)? })
}

fn resource_name(serial_number: &str) -> Result<String, ApiError> {
    hardware_name(serial_number).ok_or_else(|| {
        ApiError::invalid("the serial number must be 9 to 64 letters, digits or hyphens")
    })
}
