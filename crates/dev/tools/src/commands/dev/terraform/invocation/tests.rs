//! Tests of the state that Terraform's commands use.

use serde_json::json;

use super::*;

fn parse(line: &str) -> Invocation {
    let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
    let extra = |name: &str| (name == "TF_CLI_ARGS_state_rm").then(|| "'-state=a b'".to_owned());
    Invocation::parse(&words, extra)
}

#[test]
fn an_unknown_subcommand_can_change_state() {
    for (line, expected) in [
        ("-version", Use::None),
        ("-chdir=infra validate", Use::None),
        ("init -upgrade -force-copy=false", Use::Initializes),
        ("init --migrate-state", Use::Moves),
        ("workspace delete -force prod", Use::Moves),
        ("state push file", Use::Changes),
        ("reconcile", Use::Changes),
    ] {
        assert_eq!(parse(line).state_use(), expected, "{line}");
    }
}

#[test]
fn finds_the_state_files() {
    let backend = |kind: &str, config: Value| json!({"backend": {"type": kind, "config": config}});
    let local = backend("local", json!({"path": "/real", "workspace_dir": "all"}));
    let mock = backend("s3", json!({"bucket": "state", "endpoints": {"s3": null}}));
    let own = backend("s3", json!({"endpoints": {"s3": "https://store.test"}}));
    let none = Value::Null;
    for (line, settings, workspace, expected) in [
        ("apply", &none, "", Some("./terraform.tfstate")),
        ("-chdir=a apply", &none, "b", Some("a/terraform.tfstate.d/b/terraform.tfstate")),
        ("apply -state one -backup=- --state-out=two", &none, "b", Some("./one,./two")),
        ("state rm address", &none, "b", Some("./a b")),
        ("apply", &local, "default", Some("/real")),
        ("apply", &local, "b", Some("./all/b/terraform.tfstate")),
        ("apply", &mock, "default", Some("")),
        ("apply", &own, "b", None),
        ("apply -state=one", &backend("cloud", json!({})), "b", None),
    ] {
        let files = parse(line).state_files(settings, workspace).ok().map(|files| {
            files.iter().map(|file| file.display().to_string()).collect::<Vec<_>>().join(",")
        });
        assert_eq!(files.as_deref(), expected, "{line} {settings}");
    }
}
