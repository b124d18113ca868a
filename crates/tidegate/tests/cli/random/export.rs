//! Writes a world in the formats that the commands read.

use serde_json::{Value, json};

use super::{
    policy::{ENTITIES, FULL, HOME, MANAGEMENT, OPEN, ORGANIZATION, SIBLING},
    run::Run,
    world::{Form, ROOT, Slot, UNIT, World, arn, unique_id},
};

/// Writes `world` to `path`, and returns the flags that complete it.
pub(super) fn write(run: &mut Run, world: &World, path: &str) -> String {
    let mut id = format!("--account-id {HOME}");
    match world.form {
        Form::Organization => {
            write_organization(run, world, path);
            return String::new();
        }
        Form::Directory => write_directory(run, world, path),
        Form::Account => {
            run.write(path, &details(world, HOME).to_string());
            id = run.optional(&id);
        }
    }
    let standalone = if world.has_organization { "" } else { "--org none" };
    format!("{id} {standalone} {}", organization_flags(run, world, "--org"))
}

/// Returns the flags for the position and the guardrails of [`HOME`].
pub(super) fn organization_flags(run: &Run, world: &World, position_flag: &str) -> String {
    let position = world.path(HOME).map(|path| format!("{position_flag} {ORGANIZATION}={path}"));
    let mut flags = Vec::from_iter(position);
    run.write("full.json", FULL.text());
    for (slot, name) in [(Slot::Scp, "scp"), (Slot::Rcp, "rcp")] {
        for (level, policy) in world.guardrails(slot, HOME).into_iter().enumerate() {
            run.write(&format!("{name}{level}.json"), policy.text());
            let full = if slot == Slot::Scp && !policy.has_allow() { ",full.json" } else { "" };
            flags.push(format!("--{name} {name}{level}.json{full}"));
        }
    }
    flags.join(" ")
}

fn write_directory(run: &Run, world: &World, path: &str) {
    for entity in ENTITIES {
        let (kind, name) = entity.split_once('/').unwrap();
        for slot in [Slot::Inline, Slot::Managed, Slot::Group, Slot::Boundary, Slot::Trust] {
            let Some(policy) = world.policy(slot, &arn(HOME, entity)) else { continue };
            let kind = if slot == Slot::Group { "group" } else { kind };
            run.write(
                &format!("{path}/{kind}s/{name}/{slot:?}.json").to_lowercase(),
                policy.text(),
            );
            if slot == Slot::Group {
                run.write(&format!("{path}/groups/{name}/members"), name);
            }
        }
    }
}

/// Returns the response to `GetAccountAuthorizationDetails`.
fn details(world: &World, account: &str) -> Value {
    let [mut users, mut groups, mut roles, mut policies] = <[Vec<Value>; 4]>::default();
    for entity in ENTITIES {
        let (owner, name) = (arn(account, entity), entity.split_once('/').unwrap().1);
        let inline = |slot| {
            world
                .policy(slot, &owner)
                .map(|p| json!([{"PolicyName": "p", "PolicyDocument": p.json()}]))
        };
        let mut managed = |slot: Slot| {
            let policy = world.policy(slot, &owner)?;
            if world.omitted == Some((slot, owner.clone())) {
                return Some(arn("aws", "policy/RetiredAccess"));
            }
            let id = arn(account, &format!("policy/{name}{slot:?}"));
            let version =
                json!({"Document": policy.json(), "IsDefaultVersion": true, "VersionId": "v1"});
            policies.push(json!({"Arn": id, "PolicyVersionList": [version]}));
            Some(id)
        };
        let tag = json!({"Key": "team", "Value": world.team(entity)});
        let mut entry = json!({"Arn": owner, "Path": "/", "Tags": [tag]});
        if let Some(id) = managed(Slot::Managed) {
            entry["AttachedManagedPolicies"] = json!([{"PolicyArn": id}]);
        }
        if let Some(id) = managed(Slot::Boundary) {
            entry["PermissionsBoundary"] = json!({"PermissionsBoundaryArn": id});
        }
        if let Some(list) = inline(Slot::Group) {
            let id = arn(account, &format!("group/{name}"));
            groups.push(json!({"Arn": id, "GroupName": name, "GroupPolicyList": list}));
            entry["GroupList"] = json!([name]);
        }
        let (kind, list) = if let Some(trust) = world.policy(Slot::Trust, &owner) {
            entry["AssumeRolePolicyDocument"] = trust.json();
            ("Role", &mut roles)
        } else {
            ("User", &mut users)
        };
        entry[format!("{kind}Name")] = name.into();
        entry[format!("{kind}Id")] = unique_id(account, entity).into();
        entry[format!("{kind}PolicyList")] = inline(Slot::Inline).unwrap();
        list.push(entry);
    }
    json!({
        "UserDetailList": users, "GroupDetailList": groups, "RoleDetailList": roles,
        "Policies": policies,
    })
}

fn write_organization(run: &Run, world: &World, path: &str) {
    let save =
        |name: &str, value: Value| run.write(&format!("{path}/{name}.json"), &value.to_string());
    let organization = json!({
        "Id": ORGANIZATION, "FeatureSet": "ALL", "MasterAccountId": MANAGEMENT,
        "Arn": format!("arn:aws:organizations::{MANAGEMENT}:organization/{ORGANIZATION}"),
    });
    save("organization", json!({"Organization": organization}));
    let types = ["SERVICE_CONTROL_POLICY", "RESOURCE_CONTROL_POLICY"]
        .map(|name| json!({"Type": name, "Status": "ENABLED"}));
    save("roots", json!({"Roots": [{"Id": ROOT, "Name": "Root", "PolicyTypes": types}]}));
    let (mut accounts, mut parents) = (Vec::new(), vec![format!("{UNIT} {ROOT}")]);
    for id in world.accounts() {
        let email = format!("{id}@example.com");
        accounts.push(json!({"Id": id, "Name": id, "Email": email, "State": "ACTIVE"}));
        parents.push(format!("{id} {}", world.ancestors(id).last().unwrap()));
        save(&format!("accounts/{id}"), details(world, id));
    }
    save("accounts", json!({"Accounts": accounts}));
    let mut attachments = Vec::new();
    for (slot, folder, name, full) in [
        (Slot::Scp, "scps", "FullAWSAccess", &*FULL),
        (Slot::Rcp, "rcps", "RCPFullAWSAccess", &*OPEN),
    ] {
        let id = format!("p-{name}");
        save(folder, json!({"Policies": [{"Id": id, "Name": name, "AwsManaged": true}]}));
        save(&format!("{folder}/{id}"), full.json());
        for (index, target) in [ROOT, UNIT, MANAGEMENT, HOME, SIBLING].into_iter().enumerate() {
            if let Some(policy) = world.policy(slot, target) {
                save(&format!("{folder}/p-{folder}000{index}"), policy.json());
                attachments.push(format!("p-{folder}000{index} {target}"));
                if policy.has_allow() {
                    continue;
                }
            }
            attachments.push(format!("{id} {target}"));
        }
    }
    run.write(&format!("{path}/parents.txt"), &parents.join("\n"));
    run.write(&format!("{path}/attachments.txt"), &attachments.join("\n"));
}
