//! Checks the verb table against the protobuf descriptors, and the parsers of global options.

use prost_reflect::Kind as FieldKind;

use super::*;

#[test]
fn verbs_match_protobuf_descriptors() {
    let pool = descriptors::pool().unwrap();
    for verb in verbs::all() {
        let (service, name) = verb.method.split_once('/').unwrap();
        let service = pool.get_service_by_name(service).unwrap();
        let method = service
            .methods()
            .find(|m| m.name() == name)
            .unwrap_or_else(|| panic!("{}", verb.method));
        for field in verb.fields.iter().filter(|field| !field.path.is_empty()) {
            let mut message = method.input();
            let mut path = field.path.split('.').peekable();
            while let Some(name) = path.next() {
                let found = message.get_field_by_name(name);
                let found =
                    found.unwrap_or_else(|| panic!("{} has no field {}", verb.method, field.path));
                if path.peek().is_some() {
                    let FieldKind::Message(inner) = found.kind() else {
                        panic!("{} is not a message", field.path)
                    };
                    message = inner;
                }
            }
        }
        let (list, columns) = verb.list;
        if !list.is_empty() {
            let found = method
                .output()
                .get_field_by_name(list)
                .unwrap_or_else(|| panic!("{} has no list field {list}", verb.method));
            if let FieldKind::Message(item) = found.kind() {
                for column in columns {
                    assert!(
                        item.get_field_by_name(column).is_some(),
                        "{list} has no field {column}"
                    );
                }
            }
        }
    }
}

#[test]
fn every_rpc_has_a_command() {
    let pool = descriptors::pool().unwrap();
    // `tidegate whoami`, `backup create`, `key token` and `cluster decommission`.
    let handwritten = [
        "GetCallerIdentity",
        "CreateBackup",
        "RecordBackup",
        "EnableOutboundWebIdentityFederation",
        "RemoveNode",
    ];
    for service in [
        "tidegate.iam.v1.IamService",
        "tidegate.iam.v1.AccountService",
        "tidegate.cluster.v1.ClusterService",
    ] {
        for method in pool.get_service_by_name(service).unwrap().methods() {
            let name = format!("{service}/{}", method.name());
            let known =
                handwritten.contains(&method.name()) || verbs::all().any(|v| v.method == name);
            assert!(known, "no command calls {name}");
        }
    }
}

#[test]
fn parses_consistency_and_wait_scope() {
    assert_eq!(call::parse_consistency("eventual").unwrap(), call::ConsistencyArg(None));
    assert!(call::parse_consistency("bounded:2s").unwrap().0.is_some());
    assert!(call::parse_consistency("bounded:soon").is_err());
    assert!(call::parse_consistency("fresh").is_err());
    assert_eq!(call::parse_wait_scope("all").unwrap(), call::WaitScope(None));
    assert!(call::parse_wait_scope("nodes:n4,5").unwrap().0.is_some());
    let followers = Some(tidegate_client::followers_scope());
    assert_eq!(call::parse_wait_scope("followers").unwrap(), call::WaitScope(followers));
    assert!(call::parse_wait_scope("nodes:x").is_err());
}
