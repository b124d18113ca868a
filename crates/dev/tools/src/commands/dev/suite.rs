//! The options and the environment that run a test suite, written for moto alone, as a principal.

use std::{
    env,
    net::IpAddr,
    path::PathBuf,
    sync::{Arc, Once},
};

use serde_json::json;
use tidegate_cli::{
    BoxError,
    commands::{environment::Variables, report::UsageError},
    names::Name,
    profile,
};
use tidegate_files::{Access, OutputDir};

use super::server::ClusterArgs;
use crate::cluster::{
    layout::DevLayout,
    suite::{KeyPair, Suite, UNCHECKED_FILE},
};

/// The region that suites get from moto's documentation, and that S3 clients default to.
pub(super) const MOTO_REGION: &str = "us-east-1";
const PLUGIN: &str = "tidegate_suite";
/// The ID and the secret of the key in the command's environment.
const DEFAULT_KEY: &str = "testing";
/// Each of these is the ID of a dummy key, and also its secret.
const USUAL_WORDS: [&str; 8] = [DEFAULT_KEY, "test", "fake", "dummy", "mock", "foo", "x", "xxx"];
/// The IDs and secrets of the other usual dummy keys.
const USUAL_KEYS: [(&str, &str); 8] = [
    ("FOOBARKEY", "FOOBARSECRET"),
    ("foobar_key", "foobar_secret"),
    ("foo", "bar"),
    ("fake_access_key", "fake_secret_key"),
    ("test-key", "test-secret"),
    ("test_key", "test_secret"),
    ("test-access-key", "test-secret-key"),
    ("AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"),
];

/// The arguments that `dev run` and `dev races` have for an existing suite.
#[derive(Debug, clap::Args)]
pub(super) struct SuiteArgs {
    /// Run the command as this role or user, such as role/app
    ///
    /// Dummy keys such as those of `@mock_aws` then stand for it, and pytest's fixtures run as its
    /// account's root user. If --seed does not have it, it is created in moto's account. See
    /// docs/getting-started/test-with-moto.md.
    #[arg(long = "as", value_name = "PRINCIPAL", conflicts_with = "upstream")]
    run_as: Option<Name>,
    /// Add the policy in this file to the principal of --as
    #[arg(long, value_name = "FILE", requires = "run_as")]
    policy: Option<PathBuf>,
    /// Also let this access key stand for the principal of --as (repeatable)
    #[arg(long, value_name = "ID:SECRET", requires = "run_as", value_parser = parse_key)]
    dummy_key: Vec<KeyPair>,
}

fn parse_key(text: &str) -> Result<KeyPair, &'static str> {
    match text.split_once(':') {
        Some((id, secret)) if !id.is_empty() && !id.contains(['/', ',', ' ']) => {
            Ok(KeyPair { id: id.to_owned(), secret: secret.to_owned() })
        }
        _ => Err("expected ID:SECRET, with no slash, comma or space in the ID"),
    }
}

impl SuiteArgs {
    /// Adds the suite to the settings of the cluster, if there is one.
    pub(super) fn configure(&self, cluster: &mut ClusterArgs) -> Result<(), BoxError> {
        let Some(principal) = self.run_as.clone() else { return Ok(()) };
        if !cluster.listen.as_ref().is_none_or(IpAddr::is_loopback) {
            let message = "--as accepts well-known keys, so --listen must be a loopback address";
            return Err(UsageError(message.to_owned()).into());
        }
        // Every user of this machine knows the keys too.
        tidegate_net::local_user::require();
        let read = |path: &PathBuf| {
            tidegate_files::read_text(path)
                .map_err(|error| format!("failed to read `{}`: {error}", path.display()))
        };
        let policy = self.policy.as_ref().map(read).transpose()?;
        if policy.as_ref().is_some_and(|text| text.trim().is_empty()) {
            return Err("the file in --policy is empty: expected a policy document".into());
        }
        let usual = USUAL_WORDS.map(|word| (word, word)).into_iter().chain(USUAL_KEYS);
        let usual = usual.map(|(id, secret)| KeyPair { id: id.into(), secret: secret.into() });
        let secret = hex::encode(rand::random::<[u8; 20]>());
        cluster.suite = Some(Arc::new(Suite {
            principal,
            policy,
            is_audit_only: cluster.gateway.audit_only,
            keys: usual.chain(self.dummy_key.iter().cloned()).collect(),
            root_key: KeyPair { id: "tidegate-setup".to_owned(), secret },
            notice: Once::new(),
        }));
        // boto3 presigns with that version in moto's default region.
        cluster.gateway.allow_signature_v2 = true;
        Ok(())
    }
}

/// Writes the pytest plugin, and changes `variables` to load it and to act as the principal.
pub(super) fn prepare(
    suite: &Suite,
    layout: &DevLayout,
    variables: &mut Variables,
) -> Result<(), BoxError> {
    let profile = profile::read(&layout.profile_path())?;
    let is_chosen = |url: &String| variables.get("AWS_ENDPOINT_URL") == Some(url);
    let endpoint = profile.endpoints.iter().find(|endpoint| is_chosen(&endpoint.gateway));
    let endpoint = endpoint.ok_or("the node has no gateway")?;
    let all = profile.endpoints.iter().flat_map(|e| [&e.gateway, &e.gateway_http, &e.aws]);
    // A test can clear its environment, so the plugin has its settings in a file.
    let settings = json!({
        "keys": suite.keys,
        "root_key": suite.root_key,
        "https": endpoint.gateway,
        "http": endpoint.gateway_http,
        "cluster": all.collect::<Vec<_>>(),
        "ca": variables.get("AWS_CA_BUNDLE"),
        "unchecked": layout.dir().join(UNCHECKED_FILE),
    });
    let dir = layout.dir().with_file_name("python");
    let output = OutputDir::open(&dir, Access::Private)?;
    output.replace(format!("{PLUGIN}.py"), include_bytes!("tidegate_suite.py"))?;
    output.replace(format!("{PLUGIN}.json"), settings.to_string().as_bytes())?;

    let extended = |name: &str, separator: &str, value: &str| match env::var(name) {
        Ok(old) if !old.is_empty() => format!("{value}{separator}{old}"),
        _ => value.to_owned(),
    };
    let changes = [
        ("AWS_ACCESS_KEY_ID", DEFAULT_KEY.to_owned()),
        ("AWS_SECRET_ACCESS_KEY", DEFAULT_KEY.to_owned()),
        ("PYTHONPATH", extended("PYTHONPATH", ":", &dir.display().to_string())),
        ("PYTEST_PLUGINS", extended("PYTEST_PLUGINS", ",", PLUGIN)),
        ("TEST_SERVER_MODE_ENDPOINT", endpoint.gateway_http.clone()),
    ];
    variables.extend(changes.map(|(name, value)| (name.to_owned(), value)));
    Ok(())
}
