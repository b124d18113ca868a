//! A constant number of users, of which the oldest is replaced by one with a new name.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use tidegate_bench::BoxError;
use tidegate_client::{Client, Credentials, Retries};
use tidegate_proto::iam::v1::{
    DeleteAccessKeyRequest, DeleteUserPolicyRequest, DeleteUserRequest, GetUserRequest,
};

use crate::{
    compare::accounts::{Account, POLICY_NAME, create_account, create_user, for_each, write},
    process::poll,
};

/// The size of the set. It exceeds the number of concurrent writers, which each hold one user.
pub(super) const USERS: usize = 400;
/// A user, its policy and its access key are each deleted and created.
pub(super) const WRITES_PER_REPLACEMENT: usize = 6;
/// Several accounts keep the load below the limits for one tenant.
const ACCOUNTS: usize = 4;
const POLICY: &str = concat!(
    r#"{"Version":"2012-10-17","#,
    r#""Statement":{"Effect":"Allow","Action":"iam:GetUser","Resource":"*"}}"#
);
const READY_TIMEOUT: Duration = Duration::from_secs(300);

struct User {
    account: Account,
    name: String,
    key: Credentials,
}

impl User {
    /// Creates a user and uses its key, so that the node also stores last-used records.
    async fn create(client: &Client, account: Account, number: usize) -> Result<Self, BoxError> {
        let name = format!("user{number}");
        let administrator = client.with_credentials(account.credentials.clone());
        let key = create_user(&administrator, name.clone(), POLICY.to_owned()).await?;
        let user = Self { account, name, key };
        write(&client.with_credentials(user.key.clone()), user.get_request()).await?;
        Ok(user)
    }

    fn get_request(&self) -> GetUserRequest {
        GetUserRequest { user_name: self.name.clone(), ..Default::default() }
    }

    async fn delete(&self, client: &Client) -> Result<(), BoxError> {
        let administrator = client.with_credentials(self.account.credentials.clone());
        let key = DeleteAccessKeyRequest {
            user_name: self.name.clone(),
            access_key_id: self.key.access_key_id.clone(),
            ..Default::default()
        };
        let policy = DeleteUserPolicyRequest {
            user_name: self.name.clone(),
            policy_name: POLICY_NAME.to_owned(),
            ..Default::default()
        };
        let user = DeleteUserRequest { user_name: self.name.clone(), ..Default::default() };
        write(&administrator, key).await?;
        write(&administrator, policy).await?;
        write(&administrator, user).await.map(drop)
    }
}

/// The users that exist, oldest first.
pub(super) struct LiveSet {
    users: RefCell<VecDeque<User>>,
    replaced: Cell<usize>,
}

impl LiveSet {
    /// Creates the accounts and their first users.
    pub(super) async fn create(operator: &Client) -> Result<Self, BoxError> {
        let mut accounts = Vec::new();
        for n in 0..ACCOUNTS {
            accounts.push(create_account(operator, n).await?);
        }
        let users = RefCell::new(VecDeque::new());
        for_each(USERS, Duration::MAX, async |n| {
            let account = accounts.get(n % ACCOUNTS).ok_or("no account")?;
            let user = User::create(operator, account.clone(), n).await?;
            users.borrow_mut().push_back(user);
            Ok(())
        })
        .await?;
        Ok(Self { users, replaced: Cell::new(0) })
    }

    /// Returns the number of writes that all replacements have made.
    pub(super) fn writes(&self) -> usize {
        self.replaced.get() * WRITES_PER_REPLACEMENT
    }

    /// Replaces `count` users, concurrently.
    pub(super) async fn replace(&self, client: &Client, count: usize) -> Result<(), BoxError> {
        let client = client.with_retries(Retries { max_attempts: 20, ..Retries::default() });
        let first_number = USERS + self.replaced.get();
        for_each(count, Duration::MAX, async |n| {
            let old = self.users.borrow_mut().pop_front().ok_or("no user is left to replace")?;
            old.delete(&client).await?;
            let new = User::create(&client, old.account, first_number + n).await?;
            self.users.borrow_mut().push_back(new);
            Ok(())
        })
        .await?;
        self.replaced.set(self.replaced.get() + count);
        Ok(())
    }

    /// Waits until a node serves the newest user of each account.
    pub(super) async fn wait_until_served(&self, client: &Client) -> Result<(), BoxError> {
        // The client's backoff would add to the measured time.
        let client = client.with_retries(Retries { max_attempts: 1, ..Retries::default() });
        let mut newest = BTreeMap::new();
        for user in &*self.users.borrow() {
            newest.insert(user.account.id.clone(), (user.key.clone(), user.get_request()));
        }
        for (key, request) in newest.into_values() {
            let client = client.with_credentials(key);
            poll(READY_TIMEOUT, async || Ok(client.send(&request).await?)).await?;
        }
        Ok(())
    }
}
