//! The changes of an import, in the order in which they are made.

use tidegate_authn::Secret;
use tidegate_base::UnixMillis;
use tidegate_model::{
    Command,
    command::UpdateUser,
    compliance::{ChangeUserStatus, StatusChange, StatusUpdate},
    record::AccountPlacement,
};

use crate::{
    item::{Content, Item},
    report::Report,
};

/// Everything that one source imports.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// The accounts and their contents.
    pub accounts: Vec<PlannedAccount>,
    /// The commands for the directory, which follow the creation of all accounts.
    pub directory: Vec<Command>,
    /// The contents of the plan, and its differences from the source.
    pub report: Report,
}

impl Plan {
    /// Creates a plan that adds to one existing account.
    pub fn for_account(account: u64, steps: Vec<Step>) -> Self {
        let placement = AccountPlacement { account, ..AccountPlacement::default() };
        Self { accounts: vec![PlannedAccount { placement, steps }], ..Self::default() }
    }

    /// Returns the steps of all accounts, in order.
    pub fn steps(&self) -> Vec<&Step> {
        self.accounts.iter().flat_map(|account| &account.steps).collect()
    }
}

/// An account to create or to add to.
#[derive(Clone, Debug)]
pub struct PlannedAccount {
    /// The account's ID, name, email address and partition. An existing account keeps its own.
    pub placement: AccountPlacement,
    /// The steps, each after those that it depends on.
    pub steps: Vec<Step>,
}

/// Changes that are accepted or skipped together, such as a user with its policies and key.
#[derive(Clone, Debug)]
pub struct Step {
    /// The step's name in a report, such as `user ada` or `seed.toml:7`.
    pub subject: String,
    /// The changes, in order.
    pub changes: Vec<Change>,
}

impl Step {
    /// Returns the items that the step creates, in order.
    pub fn items(&self) -> impl Iterator<Item = (&Item, &Content)> {
        self.changes.iter().filter_map(|change| match change {
            Change::Create(item, content) => Some((item, content)),
            _ => None,
        })
    }
}

/// An access key with a given ID and secret.
#[derive(Clone, Debug)]
pub struct AccessKey {
    /// The owner's user name, or empty for the root user.
    pub user: String,
    /// The access key ID.
    pub id: String,
    /// The secret access key.
    pub secret: Secret,
    /// False if the key must not work yet.
    pub is_active: bool,
    /// Set if the key is a service account of its user.
    pub service_account: Option<ServiceAccount>,
}

/// The restrictions of a key that works only through a gateway.
#[derive(Clone, Debug, Default)]
pub struct ServiceAccount {
    /// A policy that must also allow each request, or empty for none.
    pub policy: String,
    /// The time at which the key expires.
    pub end_date: Option<UnixMillis>,
}

/// One change to an account.
#[derive(Clone, Debug)]
pub enum Change {
    /// Creates an item.
    Create(Item, Content),
    /// Creates an access key.
    CreateAccessKey(AccessKey),
    /// Sets the time at which a user loses access.
    SetEndDate { user: String, date: UnixMillis },
    /// Changes a user's IAM path.
    MoveUser { user: String, path: String },
    /// Applies any other command. Only a development cluster can load it.
    Command(Box<Command>),
}

impl From<Item> for Change {
    fn from(item: Item) -> Self {
        Self::Create(item, Content::default())
    }
}

impl From<Command> for Change {
    fn from(command: Command) -> Self {
        Self::Command(Box::new(command))
    }
}

impl Change {
    /// Returns the command for the account's Raft group. A new unique ID is derived from `entropy`.
    ///
    /// Returns `None` for an access key, which a node must seal, and for a registered resource.
    pub fn command(&self, entropy: &[u8; 16]) -> Option<Command> {
        Some(match self.clone() {
            Self::Create(item, content) => item.command(&content, entropy)?,
            Self::CreateAccessKey(_) => return None,
            Self::SetEndDate { user, date } => {
                let update = StatusUpdate { end_date: Some(date.0), ..StatusUpdate::default() };
                let change = Some(StatusChange::Update(update));
                Command::ChangeUserStatus(ChangeUserStatus { user, change })
            }
            Self::MoveUser { user, path } => Command::UpdateUser(UpdateUser {
                name: user,
                new_path: path,
                ..UpdateUser::default()
            }),
            Self::Command(command) => *command,
        })
    }
}
