//! The assumptions under which the result of an analysis is proved.

use serde_json::{Value, json};
use tidegate_base::{AccountId, text::escape};
use tidegate_policy_analysis::{
    service_control::check_levels,
    snapshot::{Account, Snapshot},
};

use crate::commands::output::merge;

/// Statements that a proof relies on, and that its input does not establish.
#[derive(Default)]
pub(super) struct Assumptions(Vec<String>);

impl Assumptions {
    /// Returns the assumptions about an account whose organization is described by arguments.
    pub(super) fn for_account(account: &Account) -> Self {
        let guardrails = match (account.service_control.len(), account.resource_control.len()) {
            (0, 0) => "no SCPs or RCPs apply (see --scp and --rcp)",
            (_, 0) => "exactly the given SCPs apply, and no RCPs",
            (0, _) => "exactly the given RCPs apply, and no SCPs",
            _ => "exactly the given SCPs and RCPs apply",
        };
        let own_patterns = "an ARN pattern that names the account matches only its own resources";
        let standalone = "the account's principals have no organization ID (see --org)";
        Self::default()
            .and(guardrails)
            .and_all(account.organization.is_none().then_some(standalone))
            .and_all((!account.resource_control.is_empty()).then_some(own_patterns))
            .and_all(omitted_lists(account))
    }

    /// Returns the assumptions about an organization export. A level of SCPs without an `Allow` is
    /// valid there, for example in a unit for suspended accounts.
    pub(super) fn for_organization(organization: &Snapshot) -> Self {
        let closed =
            organization.accounts.values().filter(|a| check_levels(&a.service_control).is_err());
        let closed = closed.map(|account| {
            format!(
                "account {} is meant to be denied everything: one of its SCP levels has no Allow, \
                 such as FullAWSAccess",
                account.id
            )
        });
        Self::default()
            .and("the export has all active accounts, SCPs and RCPs")
            .and_all(closed)
            .and_all(organization.accounts.values().flat_map(omitted_lists))
    }

    pub(super) fn and(self, statement: impl Into<String>) -> Self {
        self.and_all([statement])
    }

    pub(super) fn and_all<S: Into<String>>(
        mut self,
        statements: impl IntoIterator<Item = S>,
    ) -> Self {
        for statement in statements {
            let statement: String = statement.into();
            if !self.0.contains(&statement) {
                self.0.push(statement);
            }
        }
        self
    }

    /// Adds the owner of the analyzed resource, if there is one.
    pub(super) fn and_owner(self, owner: Option<AccountId>) -> Self {
        self.and_all(owner.map(|id| format!("account {id} owns the resource")))
    }

    /// Adds what a comparison assumes about the parts that these versions of accounts omit.
    pub(super) fn and_versions<'a>(self, accounts: impl IntoIterator<Item = &'a Account>) -> Self {
        accounts.into_iter().fold(self, |assumed, account| {
            let lacks_trust =
                account.roles().any(|role| !account.resource_policies.contains_key(&**role));
            let unchanged = "the trust policies that both versions omit do not change";
            assumed.and_all(omitted_lists(account)).and_all(lacks_trust.then_some(unchanged))
        })
    }

    /// Adds the assumptions of every comparison. `only` is the value of `--principal`.
    pub(super) fn and_comparison(self, only: Option<&str>) -> Self {
        self.and("policies outside the input, such as other resource policies, do not change")
            .and_all(only.map(|arn| format!("only the requests of {arn} matter")))
    }

    /// Returns the lines that follow a text result.
    pub(super) fn to_text(&self) -> String {
        self.0.iter().fold(String::new(), |text, line| text + "assumes: " + &escape(line) + "\n")
    }

    /// Adds the member `assumptions` to a JSON object.
    pub(super) fn add_to(&self, result: Value) -> Value {
        merge(result, json!({ "assumptions": self.0 }))
    }
}

/// Returns an assumption for each kind of principal that an export does not list. A missing list of
/// groups needs none, because it makes their members unknown.
fn omitted_lists(Account { id, omitted, .. }: &Account) -> impl Iterator<Item = String> {
    [("UserDetailList", "users"), ("RoleDetailList", "roles")]
        .into_iter()
        .filter(move |(list, _)| omitted.contains(list))
        .map(move |(list, kind)| format!("account {id} has no {kind} (its export has no `{list}`)"))
}
