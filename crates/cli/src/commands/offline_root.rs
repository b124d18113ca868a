//! `tidegate recover-root --offline`: leaves a signed request in a stopped node's data directory.
//!
//! The command changes no record. The node checks the request again when it starts, and commits it.
//! Repeating the command replaces the request, the profile and the password.

use std::{
    fs::{self, File},
    os::unix::fs::{MetadataExt as _, fchown},
    path::{self, Path},
    process::ExitCode,
    thread,
};

use rand::distr::{Alphanumeric, SampleString as _};
use rustix::fs::Mode;
use serde_json::json;
use tidegate_authn::{RecoveryKey, hash_password, normalize_password, recovery_public_key};
use tidegate_base::{AccountId, text::escape};
use tidegate_cluster::{OpenError, Storage, config::NodeConfig, read_keys};
use tidegate_controllers::root_recovery::{Request, file_name};
use tidegate_files::Replacement;
use tidegate_model::{
    AccountState, Command, DirectoryState, Envelope, ids,
    record::AccountPlacement,
    sign_in::{RecoverRootOffline, SignIn, SignInStep},
};
use tidegate_net::platform::TokioPlatform;
use tidegate_replica::NodeId;
use tidegate_store::{StoreError, store_owner};

use super::{BoxError, GlobalOptions, output, recover::read_key, report::usage_error, settings};
use crate::{
    clock,
    files::{self, write_error},
    profile::{self, Endpoint, Profile},
    redact,
};

const PASSWORD_CHARS: usize = 24;
const SECRET_CHARS: usize = 40;

/// The profile that is already at the path of `--save-profile`.
struct OldProfile {
    /// The profile as it is written, with relative paths.
    profile: Profile,
    /// The certificates that it trusts.
    ca: Option<String>,
}

/// The credentials of a request that has been written.
struct Recovered {
    account: AccountId,
    email: String,
    password: String,
    profile: Profile,
}

/// Runs the command.
pub(super) fn run(
    account: &str,
    recovery_key: &Path,
    config: &Path,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    globals.allow_only(&["--save-profile"])?;
    let path = globals.save_profile.as_deref().ok_or_else(|| {
        usage_error("--offline replaces the root user's access keys: pass --save-profile FILE")
    })?;
    // As in the node, because opening the store creates files.
    rustix::process::umask(Mode::from_raw_mode(0o077));
    let key = read_key(recovery_key)?;
    let config = settings::load(Some(&path::absolute(config)?), &[])?;
    let node = NodeId(config.node);
    let owner = store_owner(&config.data)?.ok_or_else(|| {
        let data = config.data.display();
        format!("`{data}` has no store of this version: start {node} once, and stop it again")
    })?;
    let old = read_old_profile(path)?;
    let replacement = prepare_profile(path).map_err(write_error(path))?;

    let write = || {
        act_as(owner)?;
        write_request(config, account, &key, old)
    };
    let recovered = thread::scope(|scope| scope.spawn(write).join());
    let Recovered { account, email, password, profile } =
        recovered.map_err(|_| "failed to read the store")??;
    replacement.commit(toml::to_string(&profile)?.as_bytes()).map_err(write_error(path))?;
    if let Some(directory) = path::absolute(path)?.parent() {
        File::open(directory)?.sync_all()?;
    }

    let json = json!({
        "account": account.as_str(),
        "email": email,
        "password": password,
        "profile": path,
    });
    if !output::print_structured(globals.output, &json)? {
        output::print(&format!(
            "Start {node} within 24 hours. It then removes the keys, MFA devices and sessions of \
             the root user\nof {account}, and accepts these credentials. The password will not be \
             shown again.\n\n  Email     {}\n  Password  {password}\n  Profile   {}\n",
            escape(&email),
            path.display()
        ))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn read_old_profile(path: &Path) -> Result<Option<OldProfile>, BoxError> {
    if !files::exists(path) {
        return Ok(None);
    }
    let ca = profile::read(path)?.ca.and_then(|ca| files::read(&ca).ok());
    Ok(Some(OldProfile { profile: redact::parse_toml(&files::read(path)?)?, ca }))
}

/// Creates the file that will become the profile. Root gives it to the owner of the old profile,
/// or else of the directory.
fn prepare_profile(path: &Path) -> std::io::Result<Replacement> {
    let path = path::absolute(path)?;
    let replacement = Replacement::new(&path)?;
    if rustix::process::geteuid().is_root() {
        let directory = path.parent().unwrap_or(&path);
        let owner = path.symlink_metadata().or_else(|_| fs::metadata(directory))?;
        fchown(replacement.file(), Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(replacement)
}

/// Makes this thread, and the threads that it starts, act as the store's owner.
///
/// Opening a store creates files, which the node must be able to use. Root must also not follow
/// links in a directory that the node's user controls.
fn act_as((user, group): (u32, u32)) -> Result<(), BoxError> {
    if rustix::process::geteuid().as_raw() == user {
        return Ok(());
    }
    #[cfg(target_os = "linux")]
    let is_changed = {
        use rustix::thread::{Gid, Uid, set_thread_gid, set_thread_groups, set_thread_uid};
        set_thread_groups(&[])
            .and_then(|()| set_thread_gid(Gid::from_raw(group)))
            .and_then(|()| set_thread_uid(Uid::from_raw(user)))
            .is_ok()
    };
    #[cfg(not(target_os = "linux"))]
    let is_changed = false;
    if is_changed {
        return Ok(());
    }
    Err(format!("the store belongs to {user}:{group}: run this command as that user").into())
}

/// Locks and loads the store.
fn open_store(config: NodeConfig) -> Result<Storage, BoxError> {
    let node = NodeId(config.node);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let opened =
        runtime.block_on(async { Storage::open(config, &TokioPlatform::new(), None).await });
    let storage = match opened {
        Err(OpenError::Store(StoreError::InUse(_))) => {
            return Err(format!("{node} is running: stop it, and try again").into());
        }
        result => result?,
    };
    if let Some(untrusted) = storage.trust.untrusted() {
        return Err(format!("{node} does not trust its store: {}", untrusted.detail).into());
    }
    Ok(storage)
}

/// Finds an account by its ID or its root user's email address.
fn find_account<'a>(
    directory: &'a DirectoryState,
    text: &str,
) -> Result<&'a AccountPlacement, String> {
    let number = directory.email(text).or_else(|| text.parse().ok());
    let id = number.and_then(|number| AccountId::from_u64(number).ok());
    id.and_then(|id| directory.account(id)).ok_or_else(|| {
        let describe =
            |found: &AccountPlacement| format!("{:012} ({})", found.account, found.email);
        let first: Vec<_> = directory.accounts().take(10).map(describe).collect();
        format!("no account `{text}`; the accounts include: {}", escape(&first.join(", ")))
    })
}

/// Creates the credentials, and writes their request while the store is locked.
fn write_request(
    config: NodeConfig,
    account: &str,
    key: &RecoveryKey,
    old: Option<OldProfile>,
) -> Result<Recovered, BoxError> {
    let public_key = config.recovery_key.as_deref().ok_or("the node has no `recovery_key`")?;
    let public_key = recovery_public_key(&files::read(public_key)?)?;
    let storage = open_store(config)?;
    let (config, view) = (&storage.config, &storage.view);
    let cluster = view.directory.cluster().ok_or("the node does not belong to a cluster yet")?;
    let placement = find_account(&view.directory, account)?;

    let password = Alphanumeric.sample_string(&mut rand::rng(), PASSWORD_CHARS);
    let secret = Alphanumeric.sample_string(&mut rand::rng(), SECRET_CHARS);
    let key_id = ids::access_key_id(placement.account, &rand::random());
    let now = clock::now().0;
    let step = RecoverRootOffline {
        requested_at: now,
        password: hash_password(&normalize_password(&password), &rand::random())?,
        key_id: key_id.clone(),
        sealed_secret: read_keys(config)?.seal_secret(
            &key_id,
            secret.as_bytes(),
            rand::random(),
            None,
        )?,
    };
    let request = Request {
        cluster_id: cluster.id.clone(),
        account: placement.account,
        account_created: placement.created,
        step,
    };
    let contents = request.sign(key);
    let node = NodeId(config.node);
    let id = Request::verify(&contents, &public_key)?.check(&view.directory, node, now)?;
    let state = view.account(id)?;
    let step = Some(SignInStep::RecoverRootOffline(request.step));
    let command = Some(Command::SignIn(Box::new(SignIn { step })));
    Envelope { command, ..Envelope::default() }.supported_command(view.directory.version())?;
    if state.sign_in_state("").is_some_and(|root| root.recovery.requested_at >= now) {
        return Err("the account's last recovery is dated in the future: check the clock".into());
    }
    let template = match old {
        Some(old) => check_replaceable(old, state, config)?,
        None => new_profile(config, &view.directory)?,
    };

    let files = storage.trust.disk().files().ok_or("the node has no data directory")?;
    files.replace(&file_name(id), &contents)?;
    let profile = Profile { access_key_id: key_id, secret_access_key: secret, ..template };
    Ok(Recovered { account: id, email: placement.email.clone(), password, profile })
}

/// Returns the old profile, unless it may have the only copy of a key that will still work.
fn check_replaceable(
    old: OldProfile,
    account: &AccountState,
    config: &NodeConfig,
) -> Result<Profile, BoxError> {
    let id = &old.profile.access_key_id;
    let is_replaceable = match account.access_key(id) {
        Some(key) => key.user.is_empty(),
        // The key was deleted, or is that of an earlier attempt. Other clusters have accounts with
        // the same ID, but another CA.
        None => {
            ids::account_of_key(id) == Some(account.id())
                && old.profile.session_token.is_none()
                && old.ca == Some(files::read(&config.tls.ca)?)
        }
    };
    if !is_replaceable {
        return Err(usage_error(
            "the file in --save-profile has the credentials of someone else: choose a new file",
        ));
    }
    Ok(old.profile)
}

/// Returns a profile for this node, without credentials.
fn new_profile(config: &NodeConfig, directory: &DirectoryState) -> Result<Profile, BoxError> {
    let node = directory.node(config.node).ok_or("the node is not in the cluster's directory")?;
    let host = node.client_address.rsplit_once(':').map_or("", |(host, _)| host);
    let aws = config.listen.aws.rsplit_once(':').map(|(_, port)| format!("https://{host}:{port}"));
    let endpoint = Endpoint {
        region: node.region.clone(),
        node: NodeId(node.id).to_string(),
        address: format!("https://{}", node.client_address),
        aws: aws.unwrap_or_default(),
        console: config.console.url.clone(),
        ..Endpoint::default()
    };
    Ok(Profile { ca: Some(config.tls.ca.clone()), endpoints: vec![endpoint], ..Profile::default() })
}
