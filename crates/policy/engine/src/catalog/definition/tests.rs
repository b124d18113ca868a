//! Tests of the service definition format and of catalogs that include definitions.

use serde_json::{Map, Value, json};

use super::*;
use crate::catalog::{Catalog, ValueType};

fn docs() -> Value {
    json!({
        "prefix": "docs",
        "resourceTypes": {"document": {"arn": "arn:aws:docs::${Account}:document/${Id}"}},
        "actions": {
            "Read": {"accessLevel": "Read", "resourceTypes": ["document"]},
            "approve": {"accessLevel": "Write"},
        },
        "conditionKeys": {
            "docs:Amount": {"type": "Numeric"},
            "docs:Label/${Name}": {"type": "ArrayOfString"},
        },
    })
}

#[test]
fn rejects_invalid_definitions() {
    let arn = |arn: &str| json!({"document": {"arn": arn}});
    let action = |name: &str| json!({name: {"accessLevel": "Read"}});
    let key = |name: &str, kind: &str| json!({name: {"type": kind}});
    let many: Map<_, _> =
        (0..501).map(|n| (format!("A{n}"), json!({"accessLevel": "Read"}))).collect();
    for (member, value, expected) in [
        ("prefix", json!("Docs"), "lowercase"),
        ("prefix", json!("a.example"), "lowercase"),
        ("prefix", json!("aws"), "reserved"),
        ("prefix", json!("tidegate-x"), "reserved"),
        ("description", json!("a\nb"), "one line"),
        ("description", json!("x".repeat(50_000)), "limit of 40960"),
        ("action", json!({}), "unknown field `action`"),
        ("actions", json!({}), "must not be empty"),
        ("actions", many.into(), "limit of 500"),
        ("actions", action("docs:Read"), "leave out the service prefix"),
        ("actions", action("Read*"), "letters"),
        ("actions", json!({"A": {"accessLevel": "Admin"}}), "unknown variant"),
        ("actions", json!({"A": {"accessLevel": "Read"}, "a": {"accessLevel": "Read"}}), "twice"),
        ("resourceTypes", json!({}), "`document` is not in `resourceTypes`"),
        ("resourceTypes", arn("arn:aws:s3:::${Bucket}"), "expected an ARN"),
        ("resourceTypes", arn("arn:aws:docs:::document/*"), "expected an ARN"),
        ("resourceTypes", arn("arn:aws:docs:::document/${Id"), "expected an ARN"),
        ("resourceTypes", arn("arn:aws:docs:::"), "expected an ARN"),
        ("conditionKeys", key("aws:SourceIp", "String"), "must start with `docs:`"),
        ("conditionKeys", key("docs:${Any}", "String"), "letters"),
        ("conditionKeys", key("docs:Amount", "Integer"), "unknown type `Integer`"),
    ] {
        let mut document = docs();
        document[member] = value;
        let error = ServiceDefinition::parse(&document.to_string()).unwrap_err().to_string();
        assert!(error.contains(expected), "{member}: {error}");
    }
}

#[test]
fn built_in_prefixes_cannot_be_shadowed() {
    for prefix in ["s3", "iam", "saml"] {
        let text = json!({"prefix": prefix, "actions": {"Mine": {"accessLevel": "Read"}}});
        let error = ServiceDefinition::parse(&text.to_string()).unwrap_err().to_string();
        assert!(error.contains("belongs to AWS"), "{error}");
    }
    let stored = r#"{"prefix": "s3", "actions": {"Mine": {"accessLevel": "Read"}}}"#;
    let mut definitions = ServiceDefinitions::default();
    definitions.insert(ServiceDefinition::parse_stored(stored).unwrap());
    let catalog = Catalog::new(&definitions);
    assert!(catalog.action("s3:Mine").is_none() && catalog.action("s3:GetObject").is_some());
}

#[test]
fn a_catalog_finds_defined_names() {
    let mut definitions = ServiceDefinitions::default();
    definitions.insert(ServiceDefinition::parse(&docs().to_string()).unwrap());
    let catalog = Catalog::new(&definitions);
    let names: Vec<_> = catalog.expand("DOCS:*").iter().map(ToString::to_string).collect();
    assert_eq!(names, ["docs:approve", "docs:Read"]);
    assert_eq!(catalog.expand("*").len(), Catalog::built_in().expand("*").len() + 2);
    assert!(definitions.has_action("Docs:READ") && !definitions.has_action("docs:Raed"));
    let types = catalog.resource_types_of("arn:aws:docs::123456789012:document/*");
    assert!(types.iter().any(|t| catalog.action("docs:read").unwrap().supports_resource_type(t)));
    assert_eq!(catalog.condition_key("DOCS:amount").unwrap().value_type, ValueType::Numeric);
    assert!(definitions.condition_key("docs:label/team").unwrap().multivalued);
    assert!(catalog.condition_key("docs:Label/").is_none());
    assert!(Catalog::built_in().service("docs").is_none());
}
