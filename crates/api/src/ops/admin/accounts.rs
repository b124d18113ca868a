//! Accounts, for operators.

use tidegate_frontend::grpc::iam::{
    AccountHandler, AccountId, AccountService, Cluster, Command, GroupId, Reason, Reply, Request,
    Response, ServiceError, Status, access_key, command, confirmed, draw, ids, invalid, no_such,
    operator, page, pb, record, refuse, secret, wire,
};
use tidegate_frontend::grpc::methods::methods;
use tidegate_service::account_arn;

use crate::{
    context,
    ops::admin::cluster::{confirmed_on, operator_on},
};

methods! {
    AccountService for AccountHandler;
    create_account(pb::CreateAccountRequest) -> pb::CreateAccountResponse;
    get_account(pb::GetAccountRequest) -> pb::GetAccountResponse;
    list_accounts(pb::ListAccountsRequest) -> pb::ListAccountsResponse;
    delete_account(pb::DeleteAccountRequest) -> pb::DeleteAccountResponse;
    list_quotas(pb::ListQuotasRequest) -> pb::ListQuotasResponse;
    set_quota(pb::SetQuotaRequest) -> pb::SetQuotaResponse;
}

impl AccountHandler {
    async fn create_account(
        &self,
        request: Request<pb::CreateAccountRequest>,
    ) -> Result<Response<pb::CreateAccountResponse>, Status> {
        let cluster = &self.0;
        let caller = operator(cluster, &request, "tidegate:CreateAccount")?;
        let r = request.into_inner();
        let number = match r.account_id.as_str() {
            "" => {
                let fold = |n: u64, b: &u8| (n << 8 | u64::from(*b)) % 999_999_999_000;
                draw(cluster).iter().fold(0, fold) + 1_000
            }
            chosen => {
                // Roles may trust a number that is no account of this cluster.
                let action = "tidegate:ChooseAccountId";
                tidegate_service::check(&caller, action, "*").map_err(refuse)?;
                let wrong = |e: tidegate_policy::AccountIdError| invalid(e.to_string());
                chosen.parse::<AccountId>().map_err(wrong)?.as_u64()
            }
        };
        let id = ids::access_key_id(number, &draw(cluster));
        let (secret, sealed_secret) = secret(cluster, &id)?;
        let root_key = record::AccessKey {
            id: id.clone(),
            active: true,
            sealed_secret,
            makers: context::makers(&caller, number),
            ..record::AccessKey::default()
        };
        let placement = record::AccountPlacement {
            account: number,
            email: r.email,
            name: r.name,
            root_key: Some(root_key),
            partition: r.partition,
            ..record::AccountPlacement::default()
        };
        let caller = confirmed(cluster, caller, "tidegate:CreateAccount").await?;
        if r.validate_only {
            return Err(invalid("accounts can't be validated only"));
        }
        let reserve = command::ReserveAccount { placement: Some(placement) };
        let reserve = Command::ReserveAccount(reserve);
        let (index, reply, request_id) =
            context::direct(cluster, &caller, r.request_id, reserve).await.map_err(refuse)?;
        let (place, revision) = ((GroupId::DIRECTORY, index), reply.revision);
        let Some(Reply::AccountPlacement(reserved)) = reply.reply else {
            return Err(refuse(ServiceError::new(
                Reason::Internal,
                "the directory gave another answer than an account",
            )));
        };
        let position = self.made(&reserved).await?;
        let made = AccountId::from_u64(reserved.account).map_err(|e| invalid(e.to_string()))?;
        let mut metadata = wire::metadata(cluster, made, place, revision, request_id)?;
        metadata.token = position;
        let first = reserved.root_key.as_ref().is_some_and(|k| k.id == id);
        let key = reserved.root_key.clone().unwrap_or_default();
        Ok(Response::new(pb::CreateAccountResponse {
            account: Some(account(&record::AccountPlacement { active: true, ..reserved })),
            root_access_key: Some(pb::CreatedAccessKey {
                access_key: Some(access_key(&key)),
                secret_access_key: if first { secret } else { String::new() },
            }),
            metadata: Some(metadata),
        }))
    }

    async fn get_account(
        &self,
        request: Request<pb::GetAccountRequest>,
    ) -> Result<Response<pb::GetAccountResponse>, Status> {
        let cluster = &self.0;
        let id = account_id(&request.get_ref().account_id)?;
        check_reader(cluster, &request, id)?;
        let r = request.into_inner();
        let view = wire::view(cluster, r.consistency.as_ref(), &[GroupId::DIRECTORY]).await?;
        view.group_of(id).map_err(refuse)?;
        let found = view.directory.account(id).ok_or_else(|| no_such("account", &r.account_id))?;
        let evidence = wire::evidence(cluster, &view, &[GroupId::DIRECTORY])?;
        Ok(Response::new(pb::GetAccountResponse {
            account: Some(account(found)),
            evidence: Some(evidence),
        }))
    }

    async fn list_accounts(
        &self,
        request: Request<pb::ListAccountsRequest>,
    ) -> Result<Response<pb::ListAccountsResponse>, Status> {
        let cluster = &self.0;
        operator(cluster, &request, "tidegate:ListAccounts")?;
        let r = request.into_inner();
        let view = wire::view(cluster, r.consistency.as_ref(), &[GroupId::DIRECTORY]).await?;
        let items = view.directory.accounts().map(|a| (format!("{:012}", a.account), account(a)));
        let (accounts, next_page_token) =
            page(cluster, "ListAccounts", r.page_size, &r.page_token, items)?;
        let evidence = Some(wire::evidence(cluster, &view, &[GroupId::DIRECTORY])?);
        Ok(Response::new(pb::ListAccountsResponse { accounts, next_page_token, evidence }))
    }

    async fn delete_account(
        &self,
        request: Request<pb::DeleteAccountRequest>,
    ) -> Result<Response<pb::DeleteAccountResponse>, Status> {
        let cluster = &self.0;
        let action = "tidegate:DeleteAccount";
        let id = account_id(&request.get_ref().account_id)?;
        let resource = account_arn(&cluster.views.load(), id);
        let caller = operator_on(cluster, &request, action, &resource)?;
        let r = request.into_inner();
        let caller = confirmed_on(cluster, caller, action, &resource).await?;
        let close = Command::CloseAccount(command::CloseAccount { account: id.as_u64() });
        let (index, reply, request_id) =
            context::direct(cluster, &caller, r.request_id, close).await.map_err(refuse)?;
        let token = self.deleted(id, index).await?;
        let mut metadata =
            wire::metadata(cluster, id, (GroupId::DIRECTORY, index), reply.revision, request_id)?;
        metadata.token = token;
        Ok(Response::new(pb::DeleteAccountResponse { metadata: Some(metadata) }))
    }
}

/// Refuses a caller who may not see the account. Only operators see accounts of others.
pub(super) fn check_reader<T>(
    cluster: &Cluster,
    request: &Request<T>,
    id: AccountId,
) -> Result<(), Status> {
    let caller = wire::caller(request)?;
    let action = "tidegate:GetAccount";
    let resource = account_arn(&cluster.views.load(), id);
    if id == caller.account {
        tidegate_service::check(&caller, action, &resource).map_err(refuse)
    } else {
        operator_on(cluster, request, action, &resource).map(drop)
    }
}

pub(super) fn account_id(text: &str) -> Result<AccountId, Status> {
    text.parse().map_err(|e: tidegate_policy::AccountIdError| invalid(e.to_string()))
}

fn account(a: &record::AccountPlacement) -> pb::Account {
    pb::Account {
        id: format!("{:012}", a.account),
        name: a.name.clone(),
        email: a.email.clone(),
        state: match (a.closing, a.active) {
            (true, _) => "CLOSING",
            (_, true) => "ACTIVE",
            (_, false) => "PENDING",
        }
        .to_owned(),
        group: a.group,
        partition: if a.partition.is_empty() { "aws" } else { &a.partition }.to_owned(),
    }
}

impl AccountHandler {
    /// Waits until whoever leads the directory has let the account's group erase it and forgotten it, and gives a token that covers both.
    async fn deleted(&self, id: AccountId, closed: u64) -> Result<String, Status> {
        let cluster = &self.0;
        let origin = cluster.origin(GroupId::DIRECTORY);
        let mut changes = cluster.views.changes();
        let gone = async {
            loop {
                let view = cluster.views.load();
                let seen = view.positions.get(origin) >= closed;
                if (seen && view.directory.account(id).is_none())
                    || changes.changed().await.is_err()
                {
                    return;
                }
            }
        };
        if tokio::time::timeout(cluster.patience(), gone).await.is_err() {
            let message =
                format!("the account {id} is closed and will be erased; ask for it later");
            return Err(refuse(ServiceError::new(Reason::UnknownOutcome, message)));
        }
        let positions =
            cluster.read_index(GroupId::DIRECTORY, cluster.patience()).await.map_err(refuse)?;
        cluster.token(&cluster.views.load(), positions).map_err(refuse)
    }

    /// Waits until whoever leads the directory has made the account in its group and said so, and gives a token that covers both.
    async fn made(&self, reserved: &record::AccountPlacement) -> Result<String, Status> {
        let cluster = &self.0;
        let id = AccountId::from_u64(reserved.account).map_err(|e| invalid(e.to_string()))?;
        let mut changes = cluster.views.changes();
        let active = async {
            while !cluster.views.load().directory.account(id).is_some_and(|a| a.active) {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        if tokio::time::timeout(cluster.patience(), active).await.is_err() {
            let message =
                format!("the account {id} is reserved and will be made; ask for it later");
            return Err(refuse(ServiceError::new(Reason::UnknownOutcome, message)));
        }
        let mut positions =
            cluster.read_index(GroupId::DIRECTORY, cluster.patience()).await.map_err(refuse)?;
        let group = GroupId(reserved.group);
        positions.join(&cluster.read_index(group, cluster.patience()).await.map_err(refuse)?);
        cluster.token(&cluster.views.load(), positions).map_err(refuse)
    }
}
