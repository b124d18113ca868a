//! Checks that generation fails for a missing, incomplete or unsafe declaration.

use std::{fs, path::Path};

use crate::{actions, declarations::Api};

const OPTION: &str = r#"option (tidegate.options.v1.operation) = {
    kind: KIND_WRITE
    defines: { access: ACCESS_WRITE resources: ["user"] section: "Users" description: "lock" }
};"#;
const PAGE: &str = "## Users\n\n| action |\n|---|\n| `tidegate:Removed` |\n\nText.\n";

/// Returns the catalog and the reference for an API whose only method has `option`. The method is
/// in `IamService`, where only the operations that AWS has may omit the option.
fn generate(option: &str) -> Result<(String, String), String> {
    let source = format!(
        r#"syntax = "proto3";
        package tidegate.iam.v1;
        import "tidegate/options/v1/options.proto";
        message Empty {{}}
        service IamService {{ rpc Lock(Empty) returns (Empty) {{ {option} }} }}"#
    );
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("test.proto"), source).unwrap();
    let protos = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto");
    let mut compiler = protox::Compiler::new([dir.path(), protos.as_path()]).unwrap();
    compiler.open_file("test.proto").unwrap();
    let api = Api::read(&compiler.descriptor_pool())?;
    Ok((actions::catalog(&api)?, actions::reference(&api, PAGE)?))
}

#[test]
fn derives_the_catalog_and_the_reference() {
    let (catalog, page) = generate(OPTION).unwrap();
    assert!(catalog.ends_with("\nA\tLock\tW\t3\t\t\n"), "{catalog}");
    assert!(page.ends_with("|---|\n| `tidegate:Lock` | lock | user |\n\nText.\n"), "{page}");
}

#[test]
fn rejects_invalid_declarations() {
    let duplicate = r#"defines: { access: ACCESS_READ section: "Users" description: "x" } kind:"#;
    for (from, to, expected) in [
        (OPTION, "", "add the option"),
        ("kind: KIND_WRITE", "", "`kind` is required"),
        ("access: ACCESS_WRITE", "", "`access` is required"),
        ("ACCESS_WRITE", "ACCESS_READ", "needs ACCESS_WRITE"),
        ("access:", r#"name: "Other" access:"#, "define the method's action"),
        ("kind:", r#"uses: ["tidegate:Other"] kind:"#, "no method defines"),
        ("kind:", duplicate, "defined twice"),
        ("user", "group", "unknown resource"),
        ("Users", "Groups", "no table of actions"),
    ] {
        let error = generate(&OPTION.replace(from, to)).unwrap_err();
        assert!(error.contains(expected), "{from} -> {to}: {error}");
    }
}
