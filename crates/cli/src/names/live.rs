//! Resolves names in the caller's account, with the caller's own permissions.
//!
//! A name that already has the form that the API needs causes no request. A denied lookup never
//! counts as "not found".

use tidegate_client::{CallError, Client};
use tidegate_proto::{
    common::v1::{Consistency, ErrorReason, consistency::Mode},
    iam::v1 as pb,
    sts::v1::GetCallerIdentityRequest,
};

use super::{Kind, Name, NameError, Parts, alternatives, aws_policies, noun};
use crate::BoxError;

const PAGE_SIZE: u32 = 1_000;

/// The resolver for the names of one command.
pub(crate) struct Resolver<'a> {
    client: &'a Client,
    consistency: Option<Consistency>,
    /// The caller's ARN, once it is needed.
    caller: Option<String>,
    /// The names that the server may fail to find.
    unchecked: Vec<(Name, &'static [Kind])>,
    /// An ARN whose path is assumed, because the lookup was denied.
    assumed: Option<String>,
}

/// Converts a denial to `None`, and a missing entity to an empty list.
fn visible(result: Result<Vec<String>, CallError>) -> Result<Option<Vec<String>>, CallError> {
    match result {
        Err(error) if error.kind() == ErrorReason::AccessDenied => Ok(None),
        Err(error) if error.kind() == ErrorReason::NoSuchEntity => Ok(Some(Vec::new())),
        result => result.map(Some),
    }
}

impl<'a> Resolver<'a> {
    /// Creates a resolver that reads with `consistency`.
    pub(crate) fn new(client: &'a Client, consistency: Option<Consistency>) -> Self {
        Self { client, consistency, caller: None, unchecked: Vec::new(), assumed: None }
    }

    /// Creates a resolver for a write. A stale read could miss a new entity, or an ambiguity.
    pub(crate) fn for_write(client: &'a Client) -> Self {
        Self::new(client, Some(Consistency { mode: Some(Mode::Strong(true)) }))
    }

    /// Returns the ARN for a short name, and any other text as is.
    pub(crate) async fn arn(
        &mut self,
        name: &Name,
        kinds: &'static [Kind],
    ) -> Result<String, BoxError> {
        let Some(wanted) = name.short() else {
            self.suggest_on_failure(name, kinds);
            return Ok(name.to_string());
        };
        name.check_kind(kinds)?;
        let (mut known, denied) = self.candidates(wanted, kinds).await?;
        let (partition, account) = self.owner().await?;
        // Without this exception, `root` would need a permission.
        let is_root = wanted.kind.is_none() && wanted.name == "root" && kinds.contains(&Kind::Root);
        if denied.is_empty() || is_root {
            if let Some(arn) = name.select(kinds, &known)? {
                return Ok(arn);
            }
            let similar = if kinds == [Kind::Policy] { known } else { self.list_all(kinds).await };
            let error = name.not_found(kinds, &similar, &format!("account {account}"));
            // The command is valid, so this is not a usage error.
            return Err(error.to_string().into());
        }
        if denied.contains(&Kind::Policy) {
            known.extend(aws_policies().into_iter().map(str::to_owned));
        }
        known.retain(|arn| Parts::parse(arn).is_some_and(|parts| wanted.matches(parts)));
        known.extend(denied.iter().map(|kind| wanted.to_arn(*kind, (&partition, &account))));
        // The server compares the whole ARN, so a wrong path cannot select another entity.
        if let [arn] = known.as_slice() {
            self.assumed = Some(arn.clone());
            return Ok(arn.clone());
        }
        let (kinds, choices) = (noun(&denied), alternatives(known));
        let message =
            format!("you are not allowed to look up the {kinds} `{name}`: pass {choices}");
        Err(NameError(message).into())
    }

    /// Returns the bare name for an API that takes no ARN. `account` is the one that the request
    /// applies to, if not the caller's.
    ///
    /// # Errors
    ///
    /// Fails unless the type, account and path that are dropped are known to be right.
    pub(crate) async fn bare_name(
        &mut self,
        name: &Name,
        kinds: &'static [Kind],
        account: Option<&str>,
    ) -> Result<String, BoxError> {
        let wanted = self.in_account(name, kinds, account).await?;
        if account.is_none() {
            self.suggest_on_failure(name, kinds);
        }
        if wanted.path.is_none() || self.caller.as_deref() == Some(name.as_str()) {
            return Ok(wanted.name.to_owned());
        }
        let (_, own) = self.owner().await?;
        let (known, denied) = self.candidates(wanted, kinds).await?;
        if !denied.is_empty() || account.is_some_and(|account| account != own) {
            let (kind, bare) = (noun(kinds), wanted.name);
            return Err(NameError(format!(
                "you are not allowed to look up the path of `{name}`: to select the {kind} with \
                 any path, pass `{bare}`"
            ))
            .into());
        }
        // The server reports a name that does not exist at all.
        if known.iter().filter_map(|arn| Parts::parse(arn)).all(|parts| wanted.matches(parts)) {
            return Ok(wanted.name.to_owned());
        }
        Err(name.not_found(kinds, &known, &format!("account {own}")).to_string().into())
    }

    /// Returns the parts of a name, after checking its type and that it is in `account`, or else in
    /// the caller's account. The server validates the characters.
    pub(crate) async fn in_account<'n>(
        &mut self,
        name: &'n Name,
        kinds: &[Kind],
        account: Option<&str>,
    ) -> Result<Parts<'n>, BoxError> {
        name.check_kind(kinds)?;
        let parts = match name.parts() {
            Some(parts) => parts,
            None if name.as_str().starts_with("arn:") => return Err(name.wrong_kind(kinds).into()),
            None => Parts { name: name.as_str(), ..Parts::default() },
        };
        if let Some(owner) = parts.owner {
            let (partition, own) = self.owner().await?;
            let account = account.unwrap_or(&own);
            if owner != (partition.as_str(), account) {
                return Err(NameError(format!(
                    "`{name}` is not in account {account} of partition {partition}, to which this \
                     command applies"
                ))
                .into());
            }
        }
        Ok(parts)
    }

    /// Makes [`Self::hint`] consider a name that the server may fail to find.
    pub(crate) fn suggest_on_failure(&mut self, name: &Name, kinds: &'static [Kind]) {
        self.unchecked.push((name.clone(), kinds));
    }

    /// Fails if an ARN is not known to exist, for a filter that would silently match nothing.
    pub(crate) fn require_verified(&self) -> Result<(), NameError> {
        let Some(arn) = &self.assumed else { return Ok(()) };
        Err(NameError(format!("you are not allowed to look up the path of `{arn}`: pass its ARN")))
    }

    /// Returns a hint for a request that failed for `reason`, if a name may be the cause.
    pub(crate) async fn hint(&self, reason: ErrorReason) -> Option<String> {
        if let Some(arn) = &self.assumed
            && matches!(reason, ErrorReason::NoSuchEntity | ErrorReason::AccessDenied)
        {
            return Some(format!(
                "you are not allowed to look up `{arn}`: if it has another path, pass its ARN"
            ));
        }
        if reason != ErrorReason::NoSuchEntity {
            return None;
        }
        for (name, kinds) in &self.unchecked {
            if let Some(hint) = name.suggest(kinds, &self.list_all(kinds).await) {
                return Some(hint);
            }
        }
        None
    }

    /// Returns the ARNs that `wanted` may stand for, and the types that the caller cannot look up.
    pub(crate) async fn candidates(
        &mut self,
        wanted: Parts<'_>,
        kinds: &[Kind],
    ) -> Result<(Vec<String>, Vec<Kind>), BoxError> {
        let (mut known, mut denied) = (Vec::new(), Vec::new());
        for &kind in kinds.iter().filter(|k| wanted.entity_kind().is_none_or(|own| own == **k)) {
            if kind == Kind::Root && wanted.name == "root" {
                let (partition, account) = self.owner().await?;
                known.push(wanted.to_arn(kind, (&partition, &account)));
            } else if let Some(found) = visible(self.get(kind, wanted.name).await)? {
                known.extend(found);
            } else if kind != Kind::Policy
                && let Some(all) = visible(self.list(kind).await)?
            {
                let named = Parts { name: wanted.name, ..Parts::default() };
                let is_named = |arn: &String| Parts::parse(arn).is_some_and(|p| named.matches(p));
                known.extend(all.into_iter().filter(is_named));
            } else {
                denied.push(kind);
            }
        }
        Ok((known, denied))
    }

    /// Returns the caller's partition and account.
    async fn owner(&mut self) -> Result<(String, String), BoxError> {
        if self.caller.is_none() {
            self.caller = Some(self.client.send(&GetCallerIdentityRequest {}).await?.arn);
        }
        let owner = self.caller.as_deref().and_then(|arn| Parts::parse(arn)?.owner);
        let (partition, account) = owner.ok_or("the caller has no account")?;
        Ok((partition.to_owned(), account.to_owned()))
    }

    /// Returns the ARN of an entity. The API cannot find a policy by name, so this lists them all.
    async fn get(&self, kind: Kind, name: &str) -> Result<Vec<String>, CallError> {
        let (client, name, consistency) = (self.client, name.to_owned(), self.consistency.clone());
        let arn = match kind {
            Kind::User => {
                let request = pb::GetUserRequest { user_name: name, consistency };
                client.send(&request).await?.user.map(|user| user.arn)
            }
            Kind::Role => {
                let request = pb::GetRoleRequest { role_name: name, consistency };
                client.send(&request).await?.role.map(|role| role.arn)
            }
            Kind::Group => {
                let request = pb::GetGroupRequest { group_name: name, consistency };
                client.send(&request).await?.group.map(|group| group.arn)
            }
            Kind::Policy => return self.list(kind).await,
            Kind::Root | Kind::Session | Kind::FederatedUser => None,
        };
        Ok(Vec::from_iter(arn))
    }

    /// Returns the ARNs that the caller can list, for a suggestion.
    async fn list_all(&self, kinds: &[Kind]) -> Vec<String> {
        let mut all = Vec::new();
        for kind in kinds {
            all.extend(self.list(*kind).await.unwrap_or_default());
        }
        all
    }

    async fn list(&self, kind: Kind) -> Result<Vec<String>, CallError> {
        let (mut arns, mut page_token) = (Vec::new(), String::new());
        macro_rules! page {
            ($request:ident { $filter:ident: $value:expr }, $items:ident) => {{
                let (page_size, consistency) = (PAGE_SIZE, self.consistency.clone());
                let request =
                    pb::$request { $filter: $value.to_owned(), page_size, page_token, consistency };
                let page = self.client.send(&request).await?;
                arns.extend(page.$items.into_iter().map(|item| item.arn));
                page.next_page_token
            }};
        }
        loop {
            page_token = match kind {
                Kind::User => page!(ListUsersRequest { path_prefix: "" }, users),
                Kind::Role => page!(ListRolesRequest { path_prefix: "" }, roles),
                Kind::Group => page!(ListGroupsRequest { path_prefix: "" }, groups),
                Kind::Policy => page!(ListPoliciesRequest { scope: "All" }, policies),
                Kind::Root | Kind::Session | Kind::FederatedUser => String::new(),
            };
            if page_token.is_empty() {
                return Ok(arns);
            }
        }
    }
}
