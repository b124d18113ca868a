//! End-to-end tests of client commands against one development cluster: output, errors and exit
//! codes.

#![expect(clippy::indexing_slicing, reason = "test helpers fail by panicking")]

use std::{
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, Command, Output, Stdio},
    thread,
    time::{Duration, Instant},
};

use serde_json::Value;

/// Polls until `condition` is true, and fails the test if it never is.
fn eventually(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {description}");
        thread::sleep(Duration::from_millis(100));
    }
}

struct DevProcess(Child);

impl Drop for DevProcess {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns a command for the `tidegate` binary, or for `TIDEGATE_PROGRAM` if it is set.
fn tidegate() -> Command {
    Command::new(
        std::env::var_os("TIDEGATE_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_tidegate").into()),
    )
}

fn start_dev(dir: &Path) -> DevProcess {
    let args = ["dev", "--base-port", "0", "--print-ready", "--data"];
    let mut child = tidegate()
        .args(args)
        .arg(dir)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let out = child.stdout.take().unwrap();
    let process = DevProcess(child);
    assert!(
        BufReader::new(out).lines().any(|line| line.unwrap() == "ready"),
        "the cluster failed to start"
    );
    process
}

/// Runs a client command with space-separated arguments.
fn run(dir: &Path, args: &str, input: &str) -> Output {
    let mut child = tidegate()
        .args(args.split(' '))
        .env("TIDEGATE_PROFILE", dir.join("profile.toml"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A command that ignores stdin may have exited already.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    child.wait_with_output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

const ALLOW_S3_POLICY: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#;

#[test]
#[ignore = "integration tier"]
fn client_commands_end_to_end() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let _dev = start_dev(dir);
    let ok = |args: &str| {
        let result = run(dir, args, ALLOW_S3_POLICY);
        let output = [&result.stderr, &result.stdout].map(|output| text(output)).concat();
        assert!(result.status.success(), "{args}: {output}");
        text(&result.stdout)
    };
    let fails = |args: &str, code: i32, needle: &str| {
        let result = run(dir, args, "{");
        let output = text(&result.stderr) + &text(&result.stdout);
        assert_eq!(result.status.code(), Some(code), "{args}: {output}");
        assert!(output.contains(needle), "{args}: {output}");
    };

    // Reads are eventually consistent. With this model each command sees the previous one's write.
    ok("cluster set-propagation none");
    let json: Value =
        serde_json::from_str(&ok("user create ada --path /eng/ --tag team=blue -o json")).unwrap();
    assert_eq!(json.pointer("/user/arn").unwrap(), "arn:aws:iam::000000000001:user/eng/ada");
    assert_eq!(json.pointer("/user/tags/0/value").unwrap(), "blue");
    fails("user create ada", 1, "already exists");
    fails("user create b@d/name", 1, "nothing was changed");
    fails("user create b@d/name --request-id mine", 1, "request id: mine");
    fails("user get missing", 1, "NO_SUCH_ENTITY");
    fails("user get missing", 1, "--consistency strong");
    assert!(ok("user get").contains("arn:aws:iam::000000000001:root"));
    fails("user crate", 64, "create");
    fails("user list --consistency fresh", 64, "expected eventual, strong");
    fails("user list --wait", 64, "it is read-only");
    fails("status --dry-run", 64, "does not support --dry-run");
    fails("status --at n9", 1, "n5 in ap-southeast-2");
    fails("policy create bad -", 1, "Syntax errors in policy. Line 1");
    fails("policy create bad /nowhere.json", 1, "failed to read `/nowhere.json`");
    fails("user list --consistency at-least-as-fresh:abc", 1, "INVALID_TOKEN");

    ok("user create bob --dry-run");
    assert!(!ok("user list").contains("bob"), "a dry run changes nothing");
    for n in 0..3 {
        ok(&format!("group create team{n}"));
    }
    assert_eq!(ok("group list --max-items 2 -o json").matches("group_name").count(), 2);
    ok("group add-user team1 ada");
    assert!(ok("user groups ada").contains("team1"));

    check_policy_attachment(dir, &ok, &fails);

    let response: Value = serde_json::from_str(&ok("policy create mine - -o json")).unwrap();
    let arn = response.pointer("/policy/arn").unwrap().as_str().unwrap().to_owned();
    ok(&format!("policy add-version {arn} - --set-as-default"));
    assert!(ok(&format!("policy versions {arn}")).contains("v2"));
    ok(&format!("role create deploy --trust {}", write_trust_policy(dir).display()));
    ok(&format!("role attach deploy {arn}"));
    assert!(ok(&format!("policy entities {arn}")).contains("deploy"));
    fails(&format!("policy delete {arn}"), 1, "DELETE_CONFLICT");

    ok("cluster set-propagation instant");
    check_cluster_commands(dir, &ok, &fails);

    check_idempotency_and_tokens(&ok);
    ok("cluster set-propagation none");
    check_save_profile(dir, &ok, &fails);
    check_closed_pipe(dir);
    check_token_merging(dir);
}

fn check_policy_attachment(
    dir: &Path,
    ok: &dyn Fn(&str) -> String,
    fails: &dyn Fn(&str, i32, &str),
) {
    ok("cluster set-propagation instant");
    let attached =
        run(dir, "user attach ada arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess --wait", "");
    assert!(attached.status.success());
    assert!(text(&attached.stderr).contains("n1 n2 n3 n4 n5"), "{}", text(&attached.stderr));
    let ada = "--principal arn:aws:iam::000000000001:user/eng/ada --at n5";
    assert!(ok(&format!("authorize s3:GetObject arn:aws:s3:::b/x {ada}")).starts_with("allowed"));
    fails(
        &format!("authorize s3:PutObject arn:aws:s3:::b/x {ada}"),
        2,
        "no identity-based policy allows",
    );
    fails(&format!("authorize s3:GetObject {ada} --consistency bounded:0ms"), 4, "TOO_STALE");
    assert!(ok("user attached ada -o yaml").contains("policy_name: AmazonS3ReadOnlyAccess"));
    ok("cluster set-propagation none");
}

fn check_cluster_commands(
    dir: &Path,
    ok: &dyn Fn(&str) -> String,
    fails: &dyn Fn(&str, i32, &str),
) {
    check_link_faults(ok, fails);
    assert!(ok("cluster nodes").contains("ap-southeast-2"));
    assert!(ok("status").contains("eu-central-1"));
    assert!(ok("whoami").contains("arn:aws:iam::000000000001:root"));
    check_propagation_models(ok, fails);
    check_partition(ok, fails);
    eventually("the cluster is healthy again", || {
        run(dir, "doctor", ALLOW_S3_POLICY).status.success()
    });
    check_doctor(ok);
}

fn check_link_faults(ok: &dyn Fn(&str) -> String, fails: &dyn Fn(&str, i32, &str)) {
    fails("cluster set-link eu-central-1 us-east-1 --delay 5", 64, "expected a duration");
    ok("cluster set-link eu-central-1 us-east-1 --delay 5ms");
    let links: Value = serde_json::from_str(&ok("cluster links -o json")).unwrap();
    let nodes: Vec<_> = links["links"].as_array().unwrap().iter().map(|l| &l["node"]).collect();
    assert_eq!(nodes, ["n1", "n2", "n3"], "every node in the source region");
    assert!(ok("cluster links --at n1").contains("5 ms"));
    ok("cluster clear-links");
    assert!(!ok("cluster links").contains("5 ms"));
}

fn check_propagation_models(ok: &dyn Fn(&str) -> String, fails: &dyn Fn(&str, i32, &str)) {
    let token = |args: &str| {
        let response: Value = serde_json::from_str(&ok(&format!("{args} -o json"))).unwrap();
        response["metadata"]["token"].as_str().unwrap().to_owned()
    };
    fails("cluster set-propagation slow", 1, "worst-legal-order");
    fails("cluster freeze", 64, "select a target");
    ok("cluster freeze --at ap-southeast-2");
    let first = token("user create frozen-1");
    let second = token("user create frozen-2");
    ok(&format!("cluster release {first} --at n5"));
    ok(&format!("wait {first} --scope nodes:n5"));
    fails(&format!("wait {second} --scope nodes:n5 --timeout 1s"), 3, "not yet propagated to: n5");
    ok("user get frozen-1 --at n5");
    fails("user get frozen-2 --at n5", 1, "NO_SUCH_ENTITY");
    eventually("the change reaches n5", || ok("cluster held --at n5").contains("user/frozen-2"));
    let held: Value = serde_json::from_str(&ok("cluster held --at n5 -o json")).unwrap();
    assert_eq!(held["changes"][0]["held"], true, "{held}");
    assert_eq!(held["changes"][0]["summaries"], serde_json::json!(["user/frozen-2 created"]));
    let output = ok("cluster held --at n5");
    assert!(
        output.contains("user/frozen-2 created, by root"),
        "the caller is fetched from other nodes: {output}"
    );
    let health: Value = serde_json::from_str(&ok("cluster node --at n5 -o json")).unwrap();
    assert_eq!(health["propagation_frozen"], true);
    ok("cluster thaw");
    ok(&format!("wait {second}"));
    fails(&format!("cluster hold {second} --at n5"), 1, "is already visible on this node");
    fails(&format!("cluster hold {second} --at n1"), 1, "hold the change on a node in another");
    ok("cluster set-propagation aws-like --seed 7");
    // The freeze keeps the change from taking effect before the hold is placed.
    ok("cluster freeze --at n4");
    let third = token("user create slow");
    ok(&format!("cluster hold {third} --at n4"));
    ok("cluster thaw");
    ok(&format!("wait {third} --scope nodes:n5"));
    fails(&format!("wait {third} --scope nodes:n4 --timeout 3s"), 3, "not yet propagated to: n4");
    ok(&format!("cluster release {third} --at n4"));
    ok(&format!("wait {third}"));
    // Delay both paths, because regions relay changes to each other.
    ok("cluster set-link eu-central-1 ap-southeast-2 --delay 2s");
    ok("cluster set-link us-east-1 ap-southeast-2 --delay 2s");
    ok("cluster set-propagation none");
    ok("user create visible");
    ok("user get visible --at n5");
    ok("cluster clear-links");
    ok("cluster set-propagation instant");
    ok("cluster partition ap-southeast-2");
    let late = token("user create late");
    fails("user get late --at n5", 1, "NO_SUCH_ENTITY");
    ok("cluster heal");
    ok(&format!("wait {late}"));
}

fn check_partition(ok: &dyn Fn(&str) -> String, fails: &dyn Fn(&str, i32, &str)) {
    fails("cluster partition mars", 1, "regions: ap-southeast-2, eu-central-1, us-east-1");
    ok("cluster partition us-east-1");
    let response: Value = serde_json::from_str(&ok("user create unheard -o json")).unwrap();
    let token = response["metadata"]["token"].as_str().unwrap().to_owned();
    ok(&format!("wait {token} --scope nodes:n5"));
    fails(&format!("wait {token} --scope nodes:n4 --timeout 1s"), 3, "not yet propagated to: n4");
    ok("cluster heal");
    ok(&format!("wait {token}"));
}

fn check_doctor(ok: &dyn Fn(&str) -> String) {
    let run_doctor = || -> Value { serde_json::from_str(&ok("doctor -o json")).unwrap() };
    let problems = |report: &Value| -> Vec<String> {
        let findings = report["findings"].as_array().unwrap().iter();
        let problems = findings.filter(|f| f["level"] != "ok");
        problems.map(|f| format!("{} of {}", f["check"], f["subject"]).replace('"', "")).collect()
    };
    assert!(ok("doctor --all").contains("certificate"));
    ok("cluster set-link eu-central-1 us-east-1 --delay 1ms");
    let link_problems = problems(&run_doctor());
    assert!(link_problems.contains(&"links of n1".to_owned()), "{link_problems:?}");
    ok("cluster clear-links");
    let report = run_doctor();
    assert!(!problems(&report).iter().any(|w| w.contains("links")), "{report}");
    assert_ne!(report["health"], "fail");
}

fn check_idempotency_and_tokens(ok: &dyn Fn(&str) -> String) {
    let response = |args: &str| -> Value { serde_json::from_str(&ok(args)).unwrap() };
    let create = "user create twice --request-id t1 -o json";
    assert_eq!(
        response(create)["user"]["user_id"],
        response(create)["user"]["user_id"],
        "one change"
    );
    let token =
        response("user create last -o json")["metadata"]["token"].as_str().unwrap().to_owned();
    let end = response(&format!("wait {token} --scope quorum -o json"));
    assert_eq!(end["covered"], true);
    assert_eq!(end["missing"], serde_json::json!([]));
    let fresh = format!("user get last --at n5 --consistency at-least-as-fresh:{token}");
    assert!(ok(&fresh).starts_with("user name    last\n"), "the name comes first");
    assert_eq!(ok("user put-policy last mine -"), "");
    let shown = ok("user put-policy last mine - --show-token");
    ok(&format!("wait {} --scope quorum", shown.strip_prefix("token").unwrap().trim()));
    let policy = ok("user get-policy last mine --consistency strong");
    let is_effect_line = |line: &str| line.trim_start().starts_with("\"Effect\": \"Allow\"");
    assert!(policy.lines().any(is_effect_line), "{policy}");
}

fn check_save_profile(dir: &Path, ok: &dyn Fn(&str) -> String, fails: &dyn Fn(&str, i32, &str)) {
    let path = dir.join("shop.toml");
    let path = path.display();
    let create = format!("account create shop root@shop.example --save-profile {path}");
    let output = ok(&create);
    assert!(output.contains(&format!("saved to {path}")), "{output}");
    fails(&create, 64, "already exists");
    fails("user list --save-profile x.toml", 64, "does not return credentials");
    let written = std::fs::read_to_string(dir.join("shop.toml")).unwrap();
    let secret = written.lines().find(|l| l.starts_with("secret_access_key")).unwrap();
    assert!(!output.contains(secret.split('"').nth(1).unwrap()), "the secret is not printed");
    let shop = format!("--profile {path}");
    assert!(ok(&format!("whoami {shop}")).contains(":root"));
    ok(&format!("user create sam {shop}"));
    fails(&format!("account list {shop}"), 1, "ACCESS_DENIED");
    let trust = write_trust_policy(dir);
    ok(&format!("role create hand --trust {}", trust.display()));
    let session = dir.join("session.toml");
    let session = session.display();
    let assume = "role assume arn:aws:iam::000000000001:role/hand work";
    fails(assume, 1, "Roles may not be assumed by root accounts");
    let helper = dir.join("helper.toml");
    let helper = helper.display();
    ok("user create helper");
    ok(&format!("key create helper --save-profile {helper}"));
    ok("user attach helper arn:aws:iam::aws:policy/AdministratorAccess --wait");
    ok(&format!("{assume} --profile {helper} --save-profile {session}"));
    assert!(ok(&format!("whoami --profile {session}")).contains("assumed-role/hand/work"));
}

/// Checks that a command exits quietly when its reader closes the pipe, as `head -1` does.
fn check_closed_pipe(dir: &Path) {
    let mut child = tidegate()
        .args(["policy", "list", "--scope", "AWS"])
        .env("TIDEGATE_PROFILE", dir.join("profile.toml"))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut out = BufReader::new(child.stdout.take().unwrap());
    let mut first = String::new();
    out.read_line(&mut first).unwrap();
    assert!(first.starts_with("policy name"), "piped output has no borders: {first}");
    drop(out);
    let result = child.wait_with_output().unwrap();
    assert_eq!((result.status.code(), text(&result.stderr).as_str()), (Some(0), ""));
}

/// Checks that a node merges a session's consistency tokens into one.
fn check_token_merging(dir: &Path) {
    use tidegate_proto::common::v1::{AtLeastAsFresh, consistency::Mode};
    #[derive(serde::Deserialize)]
    struct Endpoint {
        address: String,
    }
    #[derive(serde::Deserialize)]
    struct Profile {
        access_key_id: String,
        secret_access_key: String,
        ca: std::path::PathBuf,
        endpoints: Vec<Endpoint>,
    }
    let profile: Profile =
        toml::from_str(&std::fs::read_to_string(dir.join("profile.toml")).unwrap()).unwrap();
    let addresses: Vec<String> = profile.endpoints.iter().map(|e| e.address.clone()).collect();
    let ca = std::fs::read_to_string(profile.ca).unwrap();
    let credentials = tidegate_client::Credentials {
        access_key_id: profile.access_key_id,
        secret_access_key: profile.secret_access_key,
        session_token: None,
    };
    let tokens_of =
        |client: &tidegate_client::Client| match client.session_consistency().mode.unwrap() {
            Mode::AtLeastAsFresh(AtLeastAsFresh { tokens }) => tokens,
            other => unreachable!("{other:?}"),
        };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = tidegate_client::Client::connect(&addresses, &ca, credentials).await.unwrap();
        for name in ["s1", "s2"] {
            let request = tidegate_proto::iam::v1::CreateUserRequest {
                user_name: name.to_owned(),
                ..Default::default()
            };
            client.send(&request).await.unwrap();
        }
        let mut later = tokens_of(&client);
        assert_eq!(later.len(), 1, "the later change of the same group covers the earlier one");
        let mut two = later.clone();
        // If the new account is in the users' Raft group, its token covers the users too, so retry.
        for n in 0..20 {
            let request = tidegate_proto::iam::v1::CreateAccountRequest {
                name: "session".to_owned(),
                email: format!("session{n}@example.com"),
                ..Default::default()
            };
            client.send(&request).await.unwrap();
            two = tokens_of(&client);
            if two.len() > 1 {
                break;
            }
            assert_ne!(two, later, "the token advances");
            later.clone_from(&two);
        }
        assert_eq!(
            (two.len(), &two[..1]),
            (2, &later[..]),
            "the directory is a separate Raft group"
        );
        client.send(&tidegate_proto::sts::v1::GetCallerIdentityRequest {}).await.unwrap();
        let joined = tokens_of(&client);
        assert_eq!(joined.len(), 1);
        assert!(!two.contains(&joined[0]));
    });
}

fn write_trust_policy(dir: &Path) -> std::path::PathBuf {
    let path = dir.join("trust.json");
    let trust = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
        "Principal":{"AWS":"arn:aws:iam::000000000001:root"},"Action":"sts:AssumeRole"}}"#;
    std::fs::write(&path, trust).unwrap();
    path
}
