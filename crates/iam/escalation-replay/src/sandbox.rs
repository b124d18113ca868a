//! An in-memory copy of IAM and STS, which runs requests through the code that a node uses.

use std::sync::{Arc, LazyLock};

use tidegate_authn::{ClusterKey, NodeKey, Session};
use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    ACCESS_KEYS_MAX, AccountState, CallerRef, Command, EntityKind, Envelope, Membership, Rejection,
    command::{CreateAccessKey, SignIn, SignInAttempt, SignInStep, UpdateAccessKey, caller_kind},
    ids,
    sign_in::{Factor, Passkey, SignInSession},
};
use tidegate_organization_import::{ImportError, Model, envelope};
use tidegate_policy::{Context, Organization};
use tidegate_policy_analysis::{export::OrganizationExport, snapshot::Account};
use tidegate_service::{
    AssumeRole, Caller, Reason, ServiceError, View, assume_role, authorize_command,
    encoded_condition_keys, find_principals, find_unknown_principal, get_session_token, sign_in,
};

/// The log index of every command. It is above the indexes of any real log.
const INDEX: u64 = u64::MAX / 2;
/// The clock of a copy stands still, so its sessions never reach this age.
const SESSION_MILLIS: u64 = 3_600_000;

/// A copy of some accounts at one moment. Cloning is cheap, and a change to a clone affects neither
/// the original nor its source.
#[derive(Clone, Debug)]
pub struct Sandbox {
    pub(crate) view: View,
    pub(crate) now: UnixMillis,
    /// The condition keys of the next request.
    pub(crate) context: Context,
    /// False for the copy of an export, which has no access keys, passwords or MFA devices.
    pub(crate) has_credentials: bool,
    ids_issued: u128,
}

impl Sandbox {
    /// Copies a node's state, with its credentials, quotas and controls.
    pub fn from_view(view: &View, now: UnixMillis) -> Self {
        let context = Context::default();
        Self { view: view.clone(), now, context, has_credentials: true, ids_issued: 0 }
    }

    /// Copies an exported organization, as `tidegate dev --import` does.
    ///
    /// # Errors
    ///
    /// Fails if an account, a unit, an SCP or an RCP cannot be imported.
    pub fn from_export(export: &OrganizationExport, now: UnixMillis) -> Result<Self, ImportError> {
        Ok(Self::from_model(Model::of_organization(export)?, now))
    }

    /// Copies one account from the JSON text of its authorization details. `account` supplies its
    /// ID, partition, organization, SCPs and RCPs.
    ///
    /// # Errors
    ///
    /// Fails if the details are invalid, or the partition is unknown.
    pub fn from_details(
        text: &str,
        account: &Account,
        now: UnixMillis,
    ) -> Result<Self, ImportError> {
        let model = Model::of_account(text, account.id, &account.partition)?;
        let mut sandbox = Self::from_model(model, now);
        let has_guardrails =
            !(account.service_control.is_empty() && account.resource_control.is_empty());
        let unnamed = || has_guardrails.then(|| Arc::new(Organization::new("o-", "o-/r-/")));
        sandbox.view.followed = account.organization.clone().or_else(unnamed).map(|organization| {
            let membership = Membership {
                organization,
                management_account: account.id,
                service_control: account.service_control.clone(),
                resource_control: account.resource_control.clone(),
            };
            (account.id, Arc::new(membership))
        });
        Ok(sandbox)
    }

    fn from_model(Model { directory, accounts }: Model, now: UnixMillis) -> Self {
        let mut view = View { directory, ..View::default() };
        view.groups.insert(Model::GROUP.0, accounts);
        Self { has_credentials: false, ..Self::from_view(&view, now) }
    }

    /// Returns the bytes for an ID that this copy has not issued before.
    pub(crate) fn entropy(&mut self) -> [u8; 16] {
        self.ids_issued += 1;
        // IDs use only some of the bits, so an odd factor spreads the count over all of them.
        self.ids_issued.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835).to_le_bytes()
    }

    pub(crate) fn account(&self, id: u64) -> Result<Arc<AccountState>, ServiceError> {
        self.view.account(AccountId::from_u64(id).map_err(ServiceError::internal)?).cloned()
    }

    /// Authenticates `credentials` against the current state.
    pub(crate) fn caller(&self, credentials: &CallerRef) -> Result<Caller, ServiceError> {
        let state = self.account(credentials.account)?;
        Caller::resolve(&self.view, &state, credentials.clone(), self.now, self.context.clone())
    }

    /// Authorizes a command as the serving node does, and applies it as a voter does.
    pub(crate) fn commit(
        &mut self,
        caller: &Caller,
        mut command: Command,
    ) -> Result<(), ServiceError> {
        authorize_command(caller, &command)?;
        if let Some(principal) = find_unknown_principal(&self.view, &command) {
            return Err(Rejection::from(principal).into());
        }
        find_principals(&self.view, caller.account, &mut command);
        self.apply(&Envelope {
            account: caller.account.as_u64(),
            request_context: encoded_condition_keys(caller),
            caller: Some(caller.reference.clone()),
            command: Some(command),
            ..Envelope::default()
        })
    }

    /// Applies a command as the cluster itself, which needs no permission.
    pub(crate) fn arrange(&mut self, account: u64, command: Command) -> Result<(), ServiceError> {
        self.apply(&envelope(account, command))
    }

    fn apply(&mut self, envelope: &Envelope) -> Result<(), ServiceError> {
        let id = self.view.group_of(self.account(envelope.account)?.id())?;
        let group = self.view.groups.get_mut(&id.0).ok_or_else(|| missing("the Raft group"))?;
        group.apply(INDEX, self.now.0, envelope).outcome.into_result()?;
        Ok(())
    }

    /// Returns an access key of the user, or a session of the role, without checking a permission.
    pub(crate) fn impersonate(&mut self, arn: &str) -> Result<CallerRef, ServiceError> {
        let account = AccountId::in_arn(arn).ok_or_else(|| missing(arn))?.as_u64();
        let state = self.account(account)?;
        if let Some((EntityKind::User, user)) = state.find_entity_by_arn(arn) {
            if state.own_access_keys(user).count() >= ACCESS_KEYS_MAX {
                self.arrange(account, delete_access_key(&state, user))?;
            }
            let (command, credentials) = self.new_access_key(&state, user);
            self.arrange(account, command)?;
            return Ok(credentials);
        }
        let id = state.id_of_principal(arn).ok_or_else(|| missing(arn))?;
        let session = self.new_session(caller_kind::SESSION, account, id);
        Ok(CallerRef { session: "replay".to_owned(), ..session })
    }

    /// Returns credentials like the caller's that were authenticated with MFA.
    pub(crate) fn with_mfa(&mut self, caller: &Caller) -> Result<CallerRef, ServiceError> {
        let mfa_at = Some(self.now.0);
        if caller.reference.kind != caller_kind::USER {
            return Ok(CallerRef { mfa_at, ..caller.reference.clone() });
        }
        self.issue(|copy, fill, key| {
            Ok(get_session_token(&copy.view, caller, 0, mfa_at, copy.now, fill, key)?.session)
        })
    }

    fn new_session(&mut self, kind: u32, account: u64, id: String) -> CallerRef {
        CallerRef {
            kind,
            account,
            id,
            access_key: ids::session_key_id(account, &self.entropy()),
            issued: self.now.0,
            expires: self.now.0 + SESSION_MILLIS,
            // The session is newer than every reset of the account's time.
            time_resets: u64::MAX,
            ..CallerRef::default()
        }
    }

    /// Returns the command that creates an access key, and credentials that work only after it.
    pub(crate) fn new_access_key(
        &mut self,
        state: &AccountState,
        user: &str,
    ) -> (Command, CallerRef) {
        let (account, user) = (state.id().as_u64(), user.to_ascii_lowercase());
        let id = ids::access_key_id(account, &self.entropy());
        let credentials = CallerRef {
            kind: caller_kind::USER,
            account,
            access_key: id.clone(),
            lineage: state.access_key_lineage(&user),
            ..CallerRef::default()
        };
        let command = CreateAccessKey { user, id, sealed_secret: Vec::new() };
        (Command::CreateAccessKey(command), credentials)
    }

    /// Signs in to the console with the password that has this hash. A user who must use MFA but
    /// has no device enrolls one.
    pub(crate) fn sign_in(
        &mut self,
        account: u64,
        user: &str,
        password: &str,
    ) -> Result<CallerRef, ServiceError> {
        let state = self.account(account)?;
        let entity = state.user_id(user).ok_or_else(|| missing(user))?.to_owned();
        sign_in::check_eligible(&self.view, &state, &entity, self.now)?;
        let mut credentials = self.new_session(caller_kind::USER_SESSION, account, entity.clone());
        let enrolls = state.requires_mfa(&entity, self.now.0);
        let factor = enrolls.then(|| Factor::PasskeyEnrollment(Passkey::default()));
        credentials.mfa_at = enrolls.then_some(self.now.0);
        let session = SignInSession {
            factor: if enrolls { "passkey" } else { "" }.to_owned(),
            id: credentials.access_key.clone(),
            entity: entity.clone(),
            authenticated: credentials.issued,
            expires: credentials.expires,
            ..SignInSession::default()
        };
        credentials.lineage.push(session.lineage_entry());
        let (password, session) = (password.to_owned(), Some(session));
        let attempt =
            SignInAttempt { entity, password, session, factor, ..SignInAttempt::default() };
        let step = Some(SignInStep::SignInAttempt(attempt));
        self.arrange(account, Command::SignIn(Box::new(SignIn { step })))?;
        Ok(credentials)
    }

    /// Calls `AssumeRole`, and returns the new session.
    pub(crate) fn assume_role(
        &mut self,
        caller: &Caller,
        request: &AssumeRole,
    ) -> Result<CallerRef, ServiceError> {
        self.issue(|copy, fill, key| {
            Ok(assume_role(&copy.view, caller, request, copy.now, fill, key)?.session)
        })
    }

    /// Calls an STS operation with a source of entropy and a key, and returns the new session.
    fn issue<F>(&mut self, operation: F) -> Result<CallerRef, ServiceError>
    where
        F: FnOnce(&Self, &mut dyn FnMut(&mut [u8]), &ClusterKey) -> Result<Session, ServiceError>,
    {
        let key = KEY.as_ref().ok_or_else(|| missing("the copy's session key"))?;
        let mut entropy = self.entropy().into_iter().cycle();
        let mut fill = |bytes: &mut [u8]| bytes.fill_with(|| entropy.next().unwrap_or_default());
        let session = operation(self, &mut fill, key)?;
        Ok(sign_in::caller(&self.view, &session, self.now, Context::default())?.reference)
    }
}

/// Seals the tokens of a copy's sessions, which are discarded. No cluster would accept them.
static KEY: LazyLock<Option<ClusterKey>> = LazyLock::new(|| {
    let node_key = NodeKey::from_seed(&[0; 32]).ok()?;
    node_key.mark_registered();
    Some(ClusterKey::new(&[0; 32]).ok()?.with_issuer(0, Arc::new(node_key)))
});

/// Returns the command that deletes one of the user's access keys.
pub(crate) fn delete_access_key(state: &AccountState, user: &str) -> Command {
    let id = state.own_access_keys(user).next().map_or_default(|key| key.id.clone());
    let user = user.to_owned();
    Command::UpdateAccessKey(UpdateAccessKey { user, id, active: false, delete: true })
}

pub(crate) fn missing(what: &str) -> ServiceError {
    ServiceError::new(Reason::NoSuchEntity, format!("{what} does not exist"))
}

pub(crate) fn invalid(message: String) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message)
}
