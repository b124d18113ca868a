//! MFA devices, and the codes that they show.

use core::ops::RangeInclusive;

use tidegate_authn::{SEED_BYTES, Seed, qr_code_png};
use tidegate_aws_protocol::{AwsError, Code, Fields, Value};
use tidegate_model::{
    AccountState, Command, Reply, ResourceKind,
    mfa::{
        DeactivateMfaDevice, EnableMfaDevice, MfaDevice, ResyncMfaDevice, hardware_name,
        hardware_serial,
    },
    resource::{Body, Change, ChangeResource, Resource},
    sign_in::{ChangeSignIn, SignInChange},
};
use tidegate_policy::UnixMillis;

use super::shapes;
use crate::{
    context::{CodeError, Subject, decision_id, use_code},
    ops::mfa_codes,
};
use tidegate_frontend::aws::{
    call::{Call, given, no_such},
    response::{Outcome, internal},
};

const MFA: ResourceKind = ResourceKind::MfaDevice;

/// "`VirtualMFADevice` with serial number … doesn't exist."
pub(super) fn missing(serial: &str) -> AwsError {
    let message = format!("VirtualMFADevice with serial number {serial} doesn't exist.");
    AwsError::new(Code::NoSuchEntity, message)
}

fn bad_code() -> AwsError {
    AwsError::new(Code::InvalidAuthenticationCode, "Authentication code for device is not valid.")
}

/// The name in the serial number of a virtual device of the caller's account.
pub(super) fn name(call: &Call<'_>) -> Result<String, AwsError> {
    let serial = call.text("SerialNumber");
    let prefix = format!("arn:{}:iam::{}:mfa/", call.caller.state.partition(), call.caller.account);
    let name = serial.strip_prefix(&prefix).filter(|name| !name.is_empty());
    let name =
        name.filter(|name| hardware_serial(name).is_none()).ok_or_else(|| missing(&serial))?;
    let found = call.caller.state.mfa_device(&serial);
    Ok(found.map_or(name, |(resource, _)| resource.name.as_str()).to_owned())
}

/// The user that a call names; empty: the root user, which calls itself by the account's name, as `GetUser` shows it.
fn user(call: &Call<'_>, account: &AccountState) -> String {
    let named = call.user_name();
    let is_root = call.caller.resolved.principal.arn.ends_with(":root");
    let own = account.account().is_some_and(|a| a.name == named);
    if is_root && own && account.user(&named).is_none() { String::new() } else { named }
}

/// `otpauth://totp/NAME@USER?secret=SEED`: what the QR code of a new device says, as with AWS.
fn enrolment(call: &Call<'_>, device: &str, seed: &Seed) -> String {
    let number = call.caller.account.to_string();
    let user = call.caller.resolved.principal.username.as_deref().unwrap_or(&number);
    // Names hold letters, digits and `_+=,.@-`: none of them means anything in the path of a URI but `@`, which stands in between.
    let plain = |name: &str| name.replace('@', "%40").replace('+', "%2B");
    let secret = seed.base32();
    format!("otpauth://totp/{}@{}?secret={}", plain(device), plain(user), secret.expose())
}

pub(super) async fn create(call: &Call<'_>) -> Outcome {
    let cluster = call.cluster;
    let (device, path) = (call.text("VirtualMFADeviceName"), call.text("Path"));
    let mut bytes = vec![0; SEED_BYTES];
    cluster.platform.entropy(&mut bytes);
    let seed = Seed::new(bytes).map_err(|e| internal(&e))?;
    let view = cluster.views.load();
    let serial = MFA.arn(view.account(call.caller.account)?, &path, &device);
    let sealed = cluster.seal_secret(&serial, seed.expose())?;
    let name = format!("{}{device}", path.strip_prefix('/').unwrap_or(&path));
    let new = Resource {
        name: name.clone(),
        id: decision_id(cluster),
        tags: shapes::read_tags(call.input),
        body: Some(Body::MfaDevice(MfaDevice { sealed_seed: sealed, ..MfaDevice::default() })),
        ..Resource::default()
    };
    let change = Some(Change::Create(new));
    let command = ChangeResource { kind: MFA as u32, name, change };
    let command = Command::ChangeResource(command);
    let may = call.may(&command)?;
    let done = call.change(command).await?;
    let made = given(&done, |r| if let Reply::Resource(r) = r { Some(r.clone()) } else { None })?;
    // The device's own: a call that was brought here twice has drawn another seed the second time.
    let seed = match &made.body {
        Some(Body::MfaDevice(made)) => {
            mfa_codes::open(may, cluster, call.caller.account, &serial, made)?
        }
        _ => seed,
    };
    let png = qr_code_png(&enrolment(call, &device, &seed)).map_err(|e| internal(&e))?;
    let fields = Fields::new()
        .with("SerialNumber", serial)
        .with("Base32StringSeed", seed.base32().expose().as_bytes().to_vec())
        .with("QRCodePNG", png)
        .with_some("Tags", (!made.tags.is_empty()).then(|| shapes::tags(&made.tags)));
    call.changed(&done, Fields::new().with("VirtualMFADevice", fields))
}

/// The step of the second of the two codes that a call gives for its device. Only then is the seed
/// opened and the try counted when the caller may bring the command that the step is for.
///
/// `counted`: under what name the try is counted.
fn step(
    call: &Call<'_>,
    resource: &Resource,
    device: &MfaDevice,
    counted: &str,
    steps: RangeInclusive<u64>,
    command: &Command,
) -> Result<u64, AwsError> {
    let may = call.may(command)?;
    let arn = call.caller.state.mfa_arn(resource);
    mfa_codes::count(may, call.cluster, call.caller.account, counted)?;
    let seed = mfa_codes::open(may, call.cluster, call.caller.account, &arn, device)?;
    let (first, second) = (call.text("AuthenticationCode1"), call.text("AuthenticationCode2"));
    let step = seed.step_of_pair((&first, &second), steps).ok_or_else(bad_code)?;
    call.cluster.attempts.right(call.caller.account, counted);
    Ok(step)
}

/// The device that a call names. Whoever may not do anything with it does not learn whether it is there:
/// `command` is what he would do.
fn device(
    call: &Call<'_>,
    account: &AccountState,
    command: impl FnOnce(&Resource) -> Command,
) -> Result<(Resource, MfaDevice), AwsError> {
    let serial = call.text("SerialNumber");
    let found = account.mfa_device(&serial);
    let absent = Resource::default();
    call.may(&command(found.map_or(&absent, |(resource, _)| resource)))?;
    let (resource, device) = found.ok_or_else(|| missing(&serial))?;
    Ok((resource.clone(), device.clone()))
}

pub(super) async fn enable(call: &Call<'_>) -> Outcome {
    let view = call.cluster.views.load();
    let account = view.account(call.caller.account)?;
    let command = |resource: &Resource, step| {
        let (name, id) = (resource.name.clone(), resource.id.clone());
        Command::EnableMfaDevice(EnableMfaDevice { name, id, user: user(call, account), step })
    };
    let (resource, device) = device(call, account, |resource| command(resource, 0))?;
    // Before a code is tried: else anybody could use up the tries of a device that another has.
    if device.user.is_some() {
        return Err(AwsError::new(Code::EntityAlreadyExists, "MFA Device is already in use."));
    }
    let steps = MfaDevice { drift: 0, ..device.clone() }.good_steps(call.cluster.platform.wall().0);
    // Nor does one user's try count for another who enables the same device.
    let counted = format!("{} {}", call.text("SerialNumber"), user(call, account));
    let step = step(call, &resource, &device, &counted, steps, &command(&resource, 0))?;
    call.just(command(&resource, step)).await
}

pub(super) async fn resync(call: &Call<'_>) -> Outcome {
    let view = call.cluster.views.load();
    let account = view.account(call.caller.account)?;
    let command = |resource: &Resource, step| {
        let (name, id) = (resource.name.clone(), resource.id.clone());
        Command::ResyncMfaDevice(ResyncMfaDevice { name, id, user: user(call, account), step })
    };
    let (resource, device) = device(call, account, |resource| command(resource, 0))?;
    let serial = call.text("SerialNumber");
    if !device.user.as_ref().is_some_and(|has| has.eq_ignore_ascii_case(&user(call, account))) {
        return Err(missing(&serial));
    }
    let steps = device.resync_steps(call.cluster.platform.wall().0);
    let step = step(call, &resource, &device, &serial, steps, &command(&resource, 0))?;
    call.just(command(&resource, step)).await
}

pub(super) async fn deactivate(call: &Call<'_>) -> Outcome {
    let view = call.cluster.views.load();
    let user = user(call, view.account(call.caller.account)?);
    if let Some((_, id)) =
        call.text("SerialNumber").split_once(":u2f/").and_then(|(_, name)| name.rsplit_once('-'))
    {
        let change = Some(SignInChange::RemovePasskey(id.to_owned()));
        return call.just(Command::ChangeSignIn(ChangeSignIn { user, change })).await;
    }
    let name = hardware_name(&call.text("SerialNumber")).map_or_else(|| name(call), Ok)?;
    call.just(Command::DeactivateMfaDevice(DeactivateMfaDevice { name, user })).await
}

pub(super) async fn delete(call: &Call<'_>) -> Outcome {
    let change = Some(Change::Delete(true));
    let command = ChangeResource { kind: MFA as u32, name: name(call)?, change };
    call.just(Command::ChangeResource(command)).await.map_err(|refusal| match refusal.code {
        Code::NoSuchEntity => missing(&call.text("SerialNumber")),
        _ => refusal,
    })
}

/// The name of who has a device, as it was created; of the root user that of the account.
fn holder(account: &AccountState, device: &MfaDevice) -> Option<String> {
    let name = device.user.as_deref()?;
    let of_account = || account.account().map(|a| a.name.clone()).unwrap_or_default();
    Some(match account.user(name) {
        Some(user) => user.value.name.clone(),
        None if name.is_empty() => of_account(),
        None => name.to_owned(),
    })
}

fn listed(account: &AccountState, resource: &Resource, device: &MfaDevice) -> Fields {
    Fields::new()
        .with_some("UserName", holder(account, device))
        .with("SerialNumber", account.mfa_serial(resource))
        .with_some("EnableDate", device.user.as_ref().map(|_| UnixMillis(device.enabled)))
}

/// A device of the named user, or, where the call names nobody, of whoever has it: the caller needs the
/// permission on that user.
pub(super) async fn get(call: &Call<'_>) -> Outcome {
    let (serial, asked) = (call.text("SerialNumber"), call.text("UserName"));
    let present = call.cluster.views.load();
    let has = |account: &AccountState| account.mfa_device(&serial)?.1.user.clone();
    let found = has(present.account(call.caller.account)?).filter(|_| asked.is_empty());
    let of = found.clone().unwrap_or_else(|| call.user_name());
    let subject = if found.is_some() { Subject::Holder(&of) } else { Subject::User(&of) };
    let (seen, account) = call.read(subject).await?;
    let (resource, device) = account.mfa_device(&serial).ok_or_else(|| missing(&serial))?;
    // Nobody has the device, or somebody whom the caller was not asked about.
    if device.user.as_ref().is_some_and(|user| !user.eq_ignore_ascii_case(&of)) {
        return Err(missing(&serial));
    }
    call.seen(&seen, listed(&account, resource, device))
}

pub(super) async fn list(call: &Call<'_>) -> Outcome {
    let name = call.user_name();
    let (seen, account) = call.read(Subject::User(&name)).await?;
    let of = user(call, &account);
    if !of.is_empty() {
        account.user(&of).ok_or_else(|| no_such("user", &of))?;
    }
    let devices = account
        .mfa_devices_of(&of)
        .map(|(r, d)| (r.name.to_ascii_lowercase(), Value::Structure(listed(&account, r, d))));
    let passkeys = account.passkeys(&of).iter().map(|passkey| {
        let owner = MfaDevice { user: Some(of.clone()), ..MfaDevice::default() };
        let fields = Fields::new()
            .with_some("UserName", holder(&account, &owner))
            .with("SerialNumber", account.passkey_arn(&of, passkey))
            .with("EnableDate", UnixMillis(passkey.created));
        (format!("u2f:{}", passkey.id), Value::Structure(fields))
    });
    let all: std::collections::BTreeMap<_, _> = devices.chain(passkeys).collect();
    call.seen(&seen, call.page("MFADevices", all.into_iter())?)
}

pub(super) async fn list_virtual(call: &Call<'_>) -> Outcome {
    let (seen, account) = call.read(Subject::Account).await?;
    let wanted = |device: &MfaDevice| match call.text("AssignmentStatus").as_str() {
        "Assigned" => device.user.is_some(),
        "Unassigned" => device.user.is_none(),
        _ => true,
    };
    let holder = |device: &MfaDevice| match device.user.as_deref() {
        Some("") => Some(shapes::root(&account)),
        Some(name) => account.user(name).map(|u| shapes::listed_user(&account, &u.value)),
        None => None,
    };
    let devices = account.mfa_devices().filter(|(r, _)| hardware_serial(&r.name).is_none());
    let devices = devices.filter(|(_, d)| wanted(d)).map(|(r, d)| {
        let fields = Fields::new()
            .with("SerialNumber", account.mfa_serial(r))
            .with_some("User", holder(d))
            .with_some("EnableDate", d.user.as_ref().map(|_| UnixMillis(d.enabled)));
        (r.name.to_ascii_lowercase(), Value::Structure(fields))
    });
    call.seen(&seen, call.page("VirtualMFADevices", devices)?)
}

/// Uses up the code that a call of STS gives, of a device of the caller's own, and says when, in milliseconds since the Unix epoch; `None`
/// where the call gives none.
pub(super) async fn authenticated(call: &Call<'_>) -> Result<Option<u64>, AwsError> {
    let (serial, code) = (call.text("SerialNumber"), call.text("TokenCode"));
    Ok(use_code(call.cluster, call.caller, &serial, &code).await?)
}

impl From<CodeError> for AwsError {
    fn from(e: CodeError) -> Self {
        match e {
            CodeError::TooMany => Self::new(Code::Throttling, "Rate exceeded"),
            CodeError::Refused(error) => error.into(),
        }
    }
}
