//! Tests of who counts as an administrator for admission and for alarms.

use super::*;

#[test]
fn is_administrator_tracks_policy_changes() {
    // With many granting policies, the lookup uses a range query instead of a scan.
    for others in [0, 20] {
        let mut world = World::new();
        let put = |kind, name: &str, document: &str| {
            let (name, policy, document) = (owned(name), owned("P"), owned(document));
            Command::PutInline(PutInline::new(kind, name, policy, document))
        };
        for name in (0..others).map(|n| format!("ada{n}")) {
            world.root(create_user(&name)).unwrap();
            world.root(put(EntityKind::User, &name, POLICY)).unwrap();
        }
        let group = CreateGroup { name: owned("Ada"), ..CreateGroup::default() };
        let member = |member| {
            Command::Membership(Membership { group: owned("Ada"), user: owned("Eve"), member })
        };
        let rename =
            UpdateUser { name: owned("Ada"), new_name: owned("Eve"), ..UpdateUser::default() };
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
            found.retain(|entity| {
                account.is_administrator(&format!("arn:aws:iam::{ACCOUNT}:{entity}"))
            });
            assert_eq!(found.join(" "), expected);
        }
    }
}

#[test]
fn steps_count_only_for_alarms_and_self_service_does_not() {
    let mut world = World::new();
    world.root(create_user("Ada")).unwrap();
    let ada = format!("arn:aws:iam::{ACCOUNT}:user/Ada");
    let own = "arn:aws:iam::*:user/${aws:username}";
    for (action, element, resources, expected) in [
        ("iam:AddUserToGroup", "Resource", vec!["arn:aws:iam::*:group/admins"], true),
        ("iam:Pass*", "Resource", vec!["*"], true),
        ("iam:*AccessKey*", "Resource", vec!["*"], true),
        ("iam:*AccessKey*", "Resource", vec![own], false),
        ("iam:*AccessKey*", "Resource", vec![ada.as_str()], false),
        ("iam:*AccessKey*", "NotResource", vec![own], true),
        ("iam:*AccessKey*", "Resource", vec![own, "arn:aws:iam::*:user/Eve"], true),
        ("iam:*AccessKey*", "Resource", vec!["arn:aws:iam::*:user/*${aws:username}"], true),
        ("iam:*MFADevice", "Resource", vec![own, "arn:aws:iam::*:mfa/*"], false),
        ("iam:CreateVirtualMFADevice", "Resource", vec!["*"], false),
        ("iam:Delete*", "Resource", vec![own], true),
        ("iam:Get*", "Resource", vec!["*"], false),
    ] {
        let statement =
            serde_json::json!({"Effect": "Allow", "Action": action, element: resources});
        let document = format!(r#"{{"Version":"2012-10-17","Statement":{statement}}}"#);
        let put = PutInline::new(EntityKind::User, owned("Ada"), owned("P"), document);
        world.root(Command::PutInline(put)).unwrap();
        let account = world.state.account(AccountId::from_u64(ACCOUNT).unwrap()).unwrap();
        assert_eq!(account.may_escalate(&ada), expected, "{statement}");
        assert!(!account.is_administrator(&ada), "{statement}");
        assert!(!account.administers(&account.user("ada").unwrap().value), "{statement}");
    }
}
