//! Tests of configuration parsing and validation.

use super::*;

fn example() -> NodeConfig {
    NodeConfig {
        cluster: "dev".into(),
        node: 1,
        region: "eu-central-1".into(),
        data: "data/n1".into(),
        listen: ListenConfig {
            proxies: Vec::new(),
            trusted_proxies: String::new(),
            grpc: "127.0.0.1:7401".into(),
            peer: "127.0.0.1:7501".into(),
            aws: String::new(),
            console: String::new(),
            metrics: String::new(),
            advertised_grpc: None,
            advertised_peer: None,
        },
        tls: Tls {
            ca: "ca.pem".into(),
            certificate: "n1.pem".into(),
            key: "n1.key".into(),
            ..Tls::default()
        },
        cluster_key: "cluster.key".into(),
        sealing_key: None,
        standby: false,
        allow_unknown_actions: false,
        console: console::ConsoleConfig::default(),
        recovery_key: None,
        peers: vec![PeerConfig {
            node: 2,
            region: "eu-central-1".into(),
            address: "127.0.0.1:7502".into(),
            grpc: String::new(),
            untrusted: false,
        }],
        bootstrap: None,
        store: StoreConfig::default(),
        raft: RaftConfig::default(),
        gossip: GossipConfig::default(),
        limits: LimitsConfig::default(),
        telemetry: TelemetryConfig::default(),
        federation: FederationConfig::default(),
        proxy: ProxyConfig::default(),
        links: Vec::new(),
        audit: audit::AuditConfig::default(),
        serve: None,
        resync: false,
        revoke_node: None,
    }
}

#[test]
fn round_trips_through_toml() {
    let text = example().to_toml().unwrap();
    assert_eq!(NodeConfig::from_toml(&text).unwrap(), example());
}

#[test]
fn rejects_unknown_key() {
    let text = format!("colour = \"blue\"\n{}", example().to_toml().unwrap());
    let error = NodeConfig::from_toml(&text).unwrap_err().to_string();
    assert!(error.contains("colour"), "{error}");
}

#[test]
fn rejects_invalid_values() {
    type Mutation = fn(&mut NodeConfig);
    let bad: [(&str, Mutation); 4] = [
        ("node", |c| c.node = 0),
        ("peers", |c| c.peers[0].node = 1),
        ("raft.election_min_ms", |c| c.raft.election_min_ms = 300),
        ("cluster", |c| c.cluster = "a b".into()),
    ];
    for (key, change) in bad {
        let mut config = example();
        change(&mut config);
        assert!(config.check().unwrap_err().to_string().contains(key));
    }
}

#[test]
fn links_are_validated_and_require_development_mode() {
    let link = LinkConfig {
        from_region: "eu-central-1".to_owned(),
        to_region: "us-east-1".to_owned(),
        delay_ms: 40,
        loss: 0.01,
        ..LinkConfig::default()
    };
    let development = |development, link: &LinkConfig| {
        let mut config = example();
        config.bootstrap = Some(BootstrapConfig {
            homes: Vec::new(),
            is_permitted: false,
            development,
            groups: 4,
            voters: vec![config.node],
            operator_account: "000000000001".to_owned(),
            operator_email: "a@b".to_owned(),
            operator_access_key_id: "AKIAAAAAAAABEXAMPLE2".to_owned(),
            operator_secret_file: "secret".into(),
        });
        config.links = vec![link.clone()];
        let text = config.to_toml().unwrap();
        NodeConfig::from_toml(&text).map(|read| assert_eq!(read, config))
    };
    development(true, &link).unwrap();
    development(false, &link).unwrap_err();
    for bad in [
        LinkConfig { loss: 2.0, ..link.clone() },
        LinkConfig { from_region: String::new(), ..link.clone() },
        LinkConfig { delay_max_ms: Some(1), ..link.clone() },
        LinkConfig { delay_max_ms: Some(50), sigma: Some(0.1), ..link.clone() },
        LinkConfig { delay_ms: 3_600_000, ..link.clone() },
    ] {
        development(true, &bad).unwrap_err();
    }
}
