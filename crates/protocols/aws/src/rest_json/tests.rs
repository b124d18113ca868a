//! Tests routing and input parsing with the bundled model.

use super::*;

#[test]
fn every_operation_has_its_own_route() {
    assert_eq!(ACCESS_ANALYZER.operations().count(), 39);
    for operation in ACCESS_ANALYZER.operations() {
        let path = operation.path.replace(['{', '}'], "");
        let found = RestOperation::find(&operation.method, &path).map(RestOperation::name);
        assert_eq!(found, Some(operation.name.as_str()));
    }
    for (method, path) in [
        ("GET", "/policy/validation"),
        ("POST", "/policy/validation/x"),
        ("POST", "/policy"),
        ("GET", "/analyzer/"),
        ("POST", "/"),
    ] {
        assert!(RestOperation::find(method, path).is_none(), "{method} {path}");
    }
}

#[test]
fn query_members_come_only_from_the_query() {
    let validate = RestOperation::find("POST", "/policy/validation").unwrap();
    let body = br#"{"policyDocument":"{}","policyType":"IDENTITY_POLICY","nextToken":"a","x":1}"#;
    let input = validate.input("maxResults=7&locale=DE", body).unwrap();
    assert_eq!(input.integer("maxResults"), Some(7));
    assert_eq!((input.get("nextToken"), input.get("locale")), (None, None));
    assert!(input.iter().all(|(name, _)| name != "x"));
    assert_eq!(validate.input("nextToken=12", body).unwrap().text("nextToken"), Some("12"));
    for query in ["maxResults=many", "maxResults=4294967296"] {
        assert_eq!(validate.input(query, body).unwrap_err().code, Code::MalformedInput);
    }
}

#[test]
fn rejects_wrong_types_and_violated_constraints() {
    let check = RestOperation::find("POST", "/policy/check-access-not-granted").unwrap();
    let code = |body: &str| check.input("", body.as_bytes()).err().map(|error| error.code);
    let with_access = |access: &str| {
        code(&format!(
            r#"{{"policyDocument":"","policyType":"IDENTITY_POLICY","access":{access}}}"#
        ))
    };
    assert_eq!(with_access(r#"[{"actions":["s3:*"]}]"#), None);
    for access in ["{}", r#"["s3:*"]"#, r#"[{"actions":"s3:*"}]"#, r#"[{"actions":[null]}]"#] {
        assert_eq!(with_access(access), Some(Code::MalformedInput), "{access}");
    }
    for access in ["null", "[{},{}]"] {
        assert_eq!(with_access(access), Some(Code::ValidationError), "{access}");
    }
    assert_eq!((code("[]"), code("")), (Some(Code::MalformedInput), Some(Code::ValidationError)));
}
