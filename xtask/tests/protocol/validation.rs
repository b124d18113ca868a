//! Checks that generation fails for a missing, incomplete or unsafe declaration.

use std::{fs, path::Path};

use protox::prost_reflect::DescriptorPool;

use crate::{actions, declarations::Api, stability};

const OPTION: &str = r#"option (tidegate.options.v1.operation) = {
    kind: KIND_WRITE
    defines: { access: ACCESS_WRITE resources: ["user"] section: "Users" description: "lock" }
};"#;
const PAGE: &str = "## Users\n\n| action |\n|---|\n| `tidegate:Removed` |\n\nText.\n";

/// Compiles a package with the given services.
fn compile(package: &str, services: &str) -> DescriptorPool {
    let source = format!(
        r#"syntax = "proto3";
        package {package};
        import "tidegate/options/v1/options.proto";
        message Empty {{}}
        {services}"#
    );
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("test.proto"), source).unwrap();
    let protos = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto");
    let mut compiler = protox::Compiler::new([dir.path(), protos.as_path()]).unwrap();
    compiler.open_file("test.proto").unwrap();
    compiler.descriptor_pool()
}

/// Returns the catalog and the reference for an API whose only method has `option`. The method is
/// in `IamService`, where only the operations that AWS has may omit the option.
fn generate(option: &str) -> Result<(String, String), String> {
    let service =
        format!("service IamService {{ rpc Lock(Empty) returns (Empty) {{ {option} }} }}");
    let api = Api::read(&compile("tidegate.iam.v1", &service))?;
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

fn method(name: &str, level: &str) -> String {
    let option = format!("option (tidegate.options.v1.stability) = STABILITY_{level};");
    format!("rpc {name}(Empty) returns (Empty) {{ {option} }}")
}

#[test]
fn lists_methods_by_stability() {
    let (get, set) = (method("Get", "STABLE"), method("Set", "INTERNAL"));
    let list = method("List", "ADMINISTRATIVE");
    let services = format!("service A {{ {get} }} service B {{ {get} {set} {list} }}");
    let pool = compile("tidegate.test.v1", &services);
    let page = stability::policy(&pool, "| Stable | old |\n| Internal | old |\nText.\n").unwrap();
    assert_eq!(page, "| Stable | `A`; `Get` of `B` |\n| Internal | `Set` of `B` |\nText.\n");
    assert!(stability::policy(&pool, "Text.\n").unwrap_err().contains("no row"));
}

#[test]
fn requires_a_stability_even_of_methods_that_need_no_operation() {
    for (package, service) in [("iam", "IamService"), ("peer", "PeerService")] {
        for rpc in ["rpc GetUser(Empty) returns (Empty);", &method("GetUser", "UNSPECIFIED")] {
            let source = format!("service {service} {{ {rpc} }}");
            let pool = compile(&format!("tidegate.{package}.v1"), &source);
            let error = stability::policy(&pool, "| Stable | |\n| Internal | |\n").unwrap_err();
            assert!(error.contains("GetUser: set the option"), "{error}");
        }
    }
}
