//! Checks that `is_administrator` follows each change of policies, names and groups.

use super::*;

#[test]
fn the_administrators_follow_their_policies() {
    // With many granting policies the set is searched in another way.
    for others in [0, 20] {
        let mut world = World::new();
        let put = |kind, name: &str, document: &str| {
            let (name, policy, document) = (named(name), named("P"), named(document));
            Command::PutInline(PutInline::new(kind, name, policy, document))
        };
        for name in (0..others).map(|n| format!("ada{n}")) {
            world.root(create_user(&name)).unwrap();
            world.root(put(EntityKind::User, &name, POLICY)).unwrap();
        }
        let group = CreateGroup { name: named("Ada"), ..CreateGroup::default() };
        let member = |member| {
            Command::Membership(Membership { group: named("Ada"), user: named("Eve"), member })
        };
        let rename =
            UpdateUser { name: named("Ada"), new_name: named("Eve"), ..UpdateUser::default() };
        let steps = [
            (create_user("Ada"), ""),
            (Command::CreateGroup(group), ""),
            (put(EntityKind::User, "ADA", POLICY), "user/Ada"),
            (put(EntityKind::User, "Ada", &POLICY.replace("iam:*", "iam:Get*")), ""),
            (put(EntityKind::User, "Ada", POLICY), "user/Ada"),
            (Command::UpdateUser(rename), "user/Eve"),
            (put(EntityKind::User, "Eve", ""), ""),
            (put(EntityKind::Group, "Ada", POLICY), "group/Ada"),
            (member(true), "user/Eve group/Ada"),
            (member(false), "group/Ada"),
            (attach("Eve", READ_ONLY, true), "group/Ada"),
            (
                attach("Eve", "arn:aws:iam::aws:policy/AdministratorAccess", true),
                "user/Eve group/Ada",
            ),
        ];
        for (command, expected) in steps {
            world.root(command).unwrap();
            let account = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
            let mut found = vec!["user/Ada", "user/Eve", "group/Ada"];
            found.retain(|who| account.is_administrator(&format!("arn:aws:iam::{ACCOUNT}:{who}")));
            assert_eq!(found.join(" "), expected);
        }
    }
}
