//! Hardware TOTP tokens. AWS gets their seeds from the vendor; here an administrator imports them.

use tidegate_authn::{Secret, Seed};
use tidegate_model::{
    ResourceKind,
    mfa::{MfaDevice, hardware_name},
    resource::{Body, Change, ChangeResource, Resource},
};

use crate::context::decision_id;
use tidegate_frontend::grpc::iam::{
    Command, IamHandler, Request, Response, Status, invalid, mutate, pb, refuse, wire,
};

fn name_of(serial: &str) -> Result<String, Status> {
    hardware_name(serial)
        .ok_or_else(|| invalid("a serial number has 9 to 64 letters, digits or hyphens"))
}

fn change_token(name: String, change: Change) -> Command {
    let kind = ResourceKind::MfaDevice as u32;
    Command::ChangeResource(ChangeResource { kind, name, change: Some(change) })
}

impl IamHandler {
    pub(super) async fn import_hardware_token(
        &self,
        request: Request<pb::ImportHardwareTokenRequest>,
    ) -> Result<Response<pb::ImportHardwareTokenResponse>, Status> {
        let cluster = &self.0;
        let caller = wire::caller(&request)?;
        let r = request.into_inner();
        let name = name_of(&r.serial_number)?;
        let seed = Seed::from_base32(&Secret::new(r.base32_seed))
            .ok_or_else(|| invalid("a seed has 128 to 512 bits and is written in Base32"))?;
        let mut new =
            Resource { name: name.clone(), id: decision_id(cluster), ..Resource::default() };
        let arn = caller.state.mfa_arn(&new);
        let sealed_seed = cluster.seal_secret(&arn, seed.expose()).map_err(refuse)?;
        new.body = Some(Body::MfaDevice(MfaDevice { sealed_seed, ..MfaDevice::default() }));
        let command = change_token(name, Change::Create(new));
        let done = mutate(cluster, &caller, r.request_id, r.validate_only, command).await?;
        Ok(Response::new(pb::ImportHardwareTokenResponse { metadata: done.metadata }))
    }

    pub(super) async fn delete_hardware_token(
        &self,
        request: Request<pb::DeleteHardwareTokenRequest>,
    ) -> Result<Response<pb::DeleteHardwareTokenResponse>, Status> {
        let caller = wire::caller(&request)?;
        let r = request.into_inner();
        let command = change_token(name_of(&r.serial_number)?, Change::Delete(true));
        let done = mutate(&self.0, &caller, r.request_id, r.validate_only, command).await?;
        Ok(Response::new(pb::DeleteHardwareTokenResponse { metadata: done.metadata }))
    }
}
