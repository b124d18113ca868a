//! Tests of precedence, and of one file that serves every pod of a `StatefulSet`.

use super::*;

const SHARED: &str = r#"
cluster = "prod"
node_from_hostname = { offset = 1 }
region = "a"
data = "data/{hostname}"
cluster_key = "cluster.key"
tls = { ca = "/etc/ca.pem", certificate = "n{node}.pem", key = "n{node}.key" }
listen = { grpc = "0.0.0.0:1", peer = "0.0.0.0:2", advertised_grpc = "{hostname}.iam:1" }
peers = [
    { node = 1, region = "a", address = "iam-0.iam:2" },
    { node = 2, region = "a", address = "iam-1.iam:2" },
]

[bootstrap]
voters = [1]
operator_account = "000000000001"
operator_email = "a@b"
operator_access_key_id = "AKIAAAAAAAABEXAMPLE2"
operator_secret_file = "operator.secret"
"#;

fn load(hostname: &str, variables: &[(&str, &str)], flags: &[&str]) -> Result<NodeConfig, String> {
    let environment: Vec<_> = variables
        .iter()
        .map(|(name, text)| (format!("{ENV_PREFIX}{name}"), (*text).into()))
        .collect();
    let flags: Vec<_> = flags.iter().map(|flag| (*flag).to_owned()).collect();
    let sources = Sources {
        file: SHARED,
        directory: Path::new("/conf"),
        environment: &environment,
        flags: &flags,
        hostname: Some(hostname),
    };
    merge(&sources).and_then(parse).map_err(|error| error.to_string())
}

#[test]
fn only_a_folder_sink_has_an_address_relative_to_the_file() {
    let sources = Sources {
        file: "audit.sinks = [{ kind = 'folder', address = 'trail' }, \
               { kind = 'syslog', address = 'logs:6514' }]",
        directory: Path::new("/conf"),
        environment: &[],
        flags: &[],
        hostname: None,
    };
    let sinks = &merge(&sources).unwrap()["audit"]["sinks"];
    assert_eq!(sinks[0]["address"].as_str(), Some("/conf/trail"));
    assert_eq!(sinks[1]["address"].as_str(), Some("logs:6514"));
}

#[test]
fn one_file_serves_every_pod() {
    let first = load("iam-0", &[], &[]).unwrap();
    assert_eq!((first.node, first.bootstrap.is_some()), (1, true));
    let second = load("iam-1", &[], &[]).unwrap();
    assert_eq!((second.node, second.bootstrap.is_some()), (2, false));
    assert_eq!(second.peers.iter().map(|peer| peer.node).collect::<Vec<_>>(), [1]);
    assert_eq!(second.listen.advertised_grpc.as_deref(), Some("iam-1.iam:1"));
    assert_eq!(second.listen.advertised_peer.as_deref(), Some("iam-1.iam:2"));
    assert_eq!(second.data, Path::new("/conf/data/iam-1"));
    assert_eq!(second.tls.key, Path::new("/conf/n2.key"));
    assert_eq!(second.tls.ca, Path::new("/etc/ca.pem"));
    assert_eq!(load("iam-11.iam.default-2", &[], &[]).unwrap().node, 12);
}

#[test]
fn flags_override_environment_and_file() {
    let variables = [("LISTEN__GRPC", "0.0.0.0:7"), ("REGION", "b")];
    let flags = ["region=c", "bootstrap.voters=[1, 2]", "data=here"];
    let config = load("iam-0", &variables, &flags).unwrap();
    assert_eq!((&*config.listen.grpc, &*config.region), ("0.0.0.0:7", "c"));
    assert_eq!(config.bootstrap.unwrap().voters, [1, 2]);
    assert_eq!(config.data, Path::new("here"));
}

#[test]
fn digits_are_text_where_the_setting_is_text() {
    let key_id = tidegate_model::ids::access_key_id(123_456_789_012, &[0; 16]);
    let variables = [
        ("CLUSTER", "2024"),
        ("BOOTSTRAP__OPERATOR_ACCOUNT", "123456789012"),
        ("BOOTSTRAP__OPERATOR_ACCESS_KEY_ID", &*key_id),
        ("RAFT__SNAPSHOT_EVERY", "500"),
    ];
    let config = load("iam-0", &variables, &[]).unwrap();
    assert_eq!((&*config.cluster, config.raft.snapshot_every), ("2024", 500));
}

#[test]
fn ignores_the_variables_of_a_kubernetes_service() {
    let variables = [
        ("SERVICE_HOST", "10.0.0.1"),
        ("SERVICE_PORT_GRPC", "7401"),
        ("PORT", "tcp://10.0.0.1:7401"),
        ("PEERS_PORT_7501_TCP_ADDR", "10.0.0.1"),
    ];
    assert_eq!(load("iam-0", &variables, &[]), Ok(load("iam-0", &[], &[]).unwrap()));
    assert!(load("iam-0", &[("REGOIN", "a")], &[]).unwrap_err().contains("`regoin`"));
}

#[test]
fn reports_invalid_settings() {
    for (hostname, flag, expected) in [
        ("iam", "region=a", "`iam` does not end in an ordinal"),
        ("iam-0", "node=1", "`node` is also set"),
        ("iam-0", "region", "expects KEY=VALUE"),
        ("iam-0", "region.x=1", "`region` is not a section"),
        ("iam-0", "raft.heartbeat_ms=1\nx = 2", "string, expected u64 in `raft.heartbeat_ms`"),
        ("iam-0", "tls.key=hunter2", "invalid `tls.key`: no such file"),
    ] {
        let error = load(hostname, &[], &[flag]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn obsolete_data_is_reported_before_obsolete_settings() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("db"), "data").unwrap();
    let file = directory.path().join("node.toml");
    let data = directory.path().display();
    std::fs::write(&file, format!("data = '{data}'\n[raft]\napply_version_max = 10")).unwrap();
    let error = super::load(Some(&file), &[]).unwrap_err().to_string();
    assert!(error.contains("without a valid `FORMAT` file"), "{error}");
}
