//! Who is deleted and made again by somebody else is trusted in no account, and roles show whom they trust by the names of now.

use tidegate_model::{
    EntityKind,
    command::{Delete, UpdateUser},
    record::Role,
};

use super::*;
use crate::{find_principals, shown_role, shown_trust};

const EVE: &str = "arn:aws:iam::210987654321:user/eve";

impl Rig {
    /// A cluster with both accounts.
    pub(super) fn with_two_accounts() -> Self {
        let mut rig = Self::new();
        rig.account(OTHER);
        rig
    }

    fn other(&mut self, command: Command) {
        self.apply(OTHER, Self::reference(OTHER, caller_kind::ROOT, "ROOT2"), command);
    }

    fn eve(&mut self, id: &str) {
        let create = CreateUser { name: "eve".into(), id: id.into(), ..CreateUser::default() };
        self.other(Command::CreateUser(create));
    }

    /// A role that trusts `principal`, written as a serving node writes it.
    fn trusting(&mut self, principal: &str) {
        let mut command = Command::CreateRole(CreateRole {
            name: "app".into(),
            id: "AROAAPP".into(),
            trust_policy: TRUSTED.replace("123456789012", principal),
            ..CreateRole::default()
        });
        find_principals(&self.view, AccountId::from_u64(ACCOUNT).unwrap(), &mut command);
        self.root(command);
    }

    fn app(&self) -> Role {
        let state = self.view.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
        state.role("app").unwrap().value.clone()
    }

    fn shown(&self) -> String {
        let text = shown_role(&self.view, &self.app()).trust_policy;
        let (before, after) = TRUSTED.split_once("123456789012").unwrap();
        text.strip_prefix(before).unwrap().strip_suffix(after).unwrap().to_owned()
    }
}

#[test]
fn a_principal_of_another_account_is_shown_by_his_name_of_now_and_then_by_his_id() {
    let mut rig = Rig::with_two_accounts();
    rig.eve("AIDAEVE");
    rig.trusting(EVE);
    assert_eq!(rig.app().trusted[0].id, "AIDAEVE");
    assert_eq!(rig.shown(), EVE, "who wrote it reads it as it was");
    let rename = UpdateUser { name: "eve".into(), new_name: "eva".into(), ..Default::default() };
    rig.other(Command::UpdateUser(rename));
    assert_eq!(rig.shown(), EVE.replace("eve", "eva"));
    let kind = EntityKind::User;
    rig.other(Command::Delete(Delete::new(kind, "eva".into())));
    rig.eve("AIDAAGAIN");
    assert_eq!(rig.shown(), "AIDAEVE");
}

#[test]
fn a_principal_of_the_same_account_needs_no_other_account_to_be_shown() {
    let mut rig = Rig::with_two_accounts();
    let ada = "arn:aws:iam::123456789012:user/ada";
    rig.trusting(ada);
    let state = rig.view.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
    assert_eq!(shown_trust(state, &rig.app()), rig.app().trust_policy);
    assert_eq!(rig.shown(), ada);
}
