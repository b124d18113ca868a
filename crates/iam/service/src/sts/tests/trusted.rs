//! Tests that a recreated principal is not trusted, and that trust policies display current names.

use tidegate_model::{
    EntityKind,
    command::{Delete, UpdateUser},
    record::Role,
};

use super::*;
use crate::{display_role, display_trust_policy, find_principals};

const EVE: &str = "arn:aws:iam::210987654321:user/eve";

impl Fixture {
    pub(super) fn with_two_accounts() -> Self {
        let mut fixture = Self::new();
        fixture.create_account(OTHER);
        fixture
    }

    fn apply_in_other_account(&mut self, command: Command) {
        self.apply(OTHER, Self::reference(OTHER, caller_kind::ROOT, "ROOT2"), command);
    }

    fn create_eve(&mut self, id: &str) {
        let create = CreateUser { name: "eve".into(), id: id.into(), ..CreateUser::default() };
        self.apply_in_other_account(Command::CreateUser(create));
    }

    /// Creates a role that trusts `principal`, resolving it as a serving node would.
    fn create_trusting_role(&mut self, principal: &str) {
        let mut command = Command::CreateRole(CreateRole {
            name: "app".into(),
            id: "AROAAPP".into(),
            trust_policy: TRUSTED.replace("123456789012", principal),
            ..CreateRole::default()
        });
        find_principals(&self.view, AccountId::from_u64(ACCOUNT).unwrap(), &mut command);
        self.apply_as_root(command);
    }

    fn app(&self) -> Role {
        let state = self.view.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
        state.role("app").unwrap().value.clone()
    }

    fn displayed_principal(&self) -> String {
        let text = display_role(&self.view, &self.app()).trust_policy;
        let (before, after) = TRUSTED.split_once("123456789012").unwrap();
        text.strip_prefix(before).unwrap().strip_suffix(after).unwrap().to_owned()
    }
}

#[test]
fn displays_current_name_or_id_after_deletion() {
    let mut fixture = Fixture::with_two_accounts();
    fixture.create_eve("AIDAEVE");
    fixture.create_trusting_role(EVE);
    assert_eq!(fixture.app().trusted[0].id, "AIDAEVE");
    assert_eq!(fixture.displayed_principal(), EVE, "the policy is returned as written");
    let rename = UpdateUser { name: "eve".into(), new_name: "eva".into(), ..Default::default() };
    fixture.apply_in_other_account(Command::UpdateUser(rename));
    assert_eq!(fixture.displayed_principal(), EVE.replace("eve", "eva"));
    let kind = EntityKind::User;
    fixture.apply_in_other_account(Command::Delete(Delete::new(kind, "eva".into())));
    fixture.create_eve("AIDAAGAIN");
    assert_eq!(fixture.displayed_principal(), "AIDAEVE");
}

#[test]
fn displays_same_account_principal_from_local_state() {
    let mut fixture = Fixture::with_two_accounts();
    let ada = "arn:aws:iam::123456789012:user/ada";
    fixture.create_trusting_role(ada);
    let state = fixture.view.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
    assert_eq!(display_trust_policy(state, &fixture.app()), fixture.app().trust_policy);
    assert_eq!(fixture.displayed_principal(), ada);
}
