//! Test harness: clusters of real node processes, and request helpers.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use http::uri::PathAndQuery;
use prost::Message;
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use tempfile::{NamedTempFile, TempDir};
use tidegate_client::{Client, Credentials, Operation, Retries, reason};
use tidegate_proto::{
    cluster::v1::{Node, RegisterNodeRequest},
    common::v1::{Consistency, consistency::Mode},
    decision::v1::{AuthorizationRequest, AuthorizeRequest, AuthorizeResponse},
    iam::v1::{
        CreateUserRequest, CreateUserResponse, ListUsersRequest, ListUsersResponse,
        PutUserPolicyRequest, PutUserPolicyResponse,
    },
    propagation::v1::{GetReplicationStatusRequest, GetReplicationStatusResponse, GroupStatus},
    sts::v1::GetCallerIdentityRequest,
};
use tonic::{Request, Status};
use tonic_types::StatusExt;

/// The nodes of a development cluster; the first three vote.
pub(crate) const NODES: [u64; 5] = [1, 2, 3, 4, 5];
/// How long a test waits for a condition. Only a failing test gets near it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
/// The deadline of a request that is expected to be rejected. It outlasts an election and a node's
/// first attempt to forward the request.
const REJECTION_DEADLINE: Duration = Duration::from_secs(4);
/// The pause between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the seed in `TIDEGATE_TEST_SEED`, or else `default`, and prints it.
pub(crate) fn seed_or(default: u64) -> u64 {
    let seed = std::env::var("TIDEGATE_TEST_SEED").map_or(default, |seed| seed.parse().unwrap());
    println!("TIDEGATE_TEST_SEED={seed}");
    seed
}

#[derive(Clone, Deserialize)]
pub(crate) struct Endpoint {
    address: String,
}

/// Endpoints and credentials from the cluster's profile.
#[derive(Clone, Deserialize)]
pub(crate) struct Profile {
    pub(crate) access_key_id: String,
    pub(crate) secret_access_key: String,
    pub(crate) ca: PathBuf,
    pub(crate) endpoints: Vec<Endpoint>,
}

impl Profile {
    /// Returns a node's gRPC address.
    pub(crate) fn address(&self, node: u64) -> &str {
        &self.endpoints[usize::try_from(node - 1).unwrap()].address
    }

    /// Connects to a node, or returns `None` if it is down.
    pub(crate) async fn connect(&self, node: u64) -> Option<Client> {
        let index = usize::try_from(node - 1).unwrap();
        self.connect_to(&self.endpoints.get(index)?.address).await
    }

    /// Like [`Self::connect`], with other credentials.
    pub(crate) async fn connect_as(&self, node: u64, credentials: Credentials) -> Option<Client> {
        let index = usize::try_from(node - 1).unwrap();
        let address = self.endpoints.get(index)?.address.clone();
        let ca = fs::read_to_string(&self.ca).unwrap();
        Client::connect(&[address], &ca, credentials).await.ok()
    }

    /// Connects to an address, or returns `None` if nothing is listening.
    pub(crate) async fn connect_to(&self, address: &str) -> Option<Client> {
        let ca = fs::read_to_string(&self.ca).unwrap();
        let credentials = Credentials {
            access_key_id: self.access_key_id.clone(),
            secret_access_key: self.secret_access_key.clone(),
            session_token: None,
        };
        Client::connect(&[address.to_owned()], &ca, credentials).await.ok()
    }
}

/// Node processes and their directory. Dropping it kills the processes.
pub(crate) struct Cluster {
    pub(crate) dir: TempDir,
    pub(crate) profile: Profile,
    pub(crate) environment: Vec<(String, String)>,
    processes: BTreeMap<u64, Child>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.processes.keys().copied().collect::<Vec<_>>() {
            self.kill_nine(node);
        }
        if std::thread::panicking() {
            for node in NODES {
                let log = fs::read_to_string(self.log(node)).unwrap_or_default();
                let last: Vec<&str> = log.lines().rev().take(20).collect();
                for line in last.iter().rev() {
                    eprintln!("n{node}: {line}");
                }
            }
        }
    }
}

/// Returns how long a soak test runs: ten minutes, scaled by `SOAK_PERCENT`, but at least one.
pub(crate) fn soak_duration() -> Duration {
    let percent: u32 = std::env::var("SOAK_PERCENT").map_or(100, |text| text.parse().unwrap());
    (Duration::from_mins(10) * percent / 100).max(Duration::from_mins(1))
}

/// Returns a command for the `tidegate` binary, or for `TIDEGATE_PROGRAM` if it is set.
pub(crate) fn tidegate() -> Command {
    Command::new(
        std::env::var_os("TIDEGATE_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_tidegate").into()),
    )
}

impl Cluster {
    /// Writes the configs of a new cluster without starting it.
    pub(crate) async fn configured() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut command = tokio::process::Command::from(tidegate());
        command.args(["dev", "--base-port", "0", "--write-configs-only", "--data"]);
        assert!(command.arg(dir.path()).status().await.unwrap().success());
        let profile = fs::read_to_string(dir.path().join("profile.toml")).unwrap();
        Self {
            profile: toml::from_str(&profile).unwrap(),
            dir,
            environment: Vec::new(),
            processes: BTreeMap::new(),
        }
    }

    /// Starts a five-node cluster and waits until it is ready.
    pub(crate) async fn running() -> Self {
        let mut cluster = Self::configured().await;
        cluster.start_all().await;
        cluster
    }

    /// Starts all five and waits until they serve.
    pub(crate) async fn start_all(&mut self) {
        for node in NODES {
            self.start(node);
        }
        for node in NODES {
            self.wait_ready(node).await;
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn config(&self, node: u64) -> PathBuf {
        self.path().join(format!("n{node}.toml"))
    }

    pub(crate) fn log(&self, node: u64) -> PathBuf {
        self.path().join(format!("n{node}.log"))
    }

    /// Counts the occurrences of `text` in a node's log, across restarts.
    pub(crate) fn logged(&self, node: u64, text: &str) -> usize {
        fs::read_to_string(self.log(node)).unwrap().matches(text).count()
    }

    /// Writes the certificate and configuration of another node, with ports of its own.
    pub(crate) fn add_node(&self, node: u64, region: &str) {
        let spec = format!("{node}:{region}");
        let status =
            tidegate().args(["dev", "--add-node", &spec, "--data"]).arg(self.path()).status();
        assert!(status.unwrap().success());
    }

    /// Configures process number `copy` to run as node `original`, on other ports.
    pub(crate) fn clone_config(&self, original: u64, copy: u64) {
        self.add_node(copy, "us-east-1");
        let mut settings = toml::Table::new();
        self.configure(original, |original| settings.clone_from(original));
        self.configure(copy, |copy| {
            settings["listen"] = copy["listen"].clone();
            *copy = settings;
        });
    }

    /// Changes a node's settings. Replaces the file atomically: a starting node may be reading it.
    pub(crate) fn configure(&self, node: u64, change: impl FnOnce(&mut toml::Table)) {
        let mut table: toml::Table =
            fs::read_to_string(self.config(node)).unwrap().parse().unwrap();
        change(&mut table);
        let mut file = NamedTempFile::new_in(self.path()).unwrap();
        file.write_all(table.to_string().as_bytes()).unwrap();
        file.persist(self.config(node)).unwrap();
    }

    pub(crate) fn start(&mut self, node: u64) {
        self.start_with(node, &[]);
    }

    /// Starts a node with extra arguments.
    pub(crate) fn start_with(&mut self, node: u64, args: &[&str]) {
        let log = fs::File::options().create(true).append(true).open(self.log(node)).unwrap();
        let child = tidegate()
            .args(["node", "--config"])
            .arg(self.config(node))
            .args(args)
            .envs(self.environment.iter().cloned())
            .stderr(log)
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        self.processes.insert(node, child);
    }

    /// Returns a node's process ID.
    pub(crate) fn pid(&self, node: u64) -> u32 {
        self.processes[&node].id()
    }

    /// Returns a node's exit status, or `None` if it is still running.
    pub(crate) fn exit_status(&mut self, node: u64) -> Option<ExitStatus> {
        self.processes.get_mut(&node).unwrap().try_wait().unwrap()
    }

    /// Kills a node with `SIGKILL`.
    pub(crate) fn kill_nine(&mut self, node: u64) {
        let mut child = self.processes.remove(&node).unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Sends `SIGTERM` and waits for a successful exit.
    pub(crate) async fn stop(&mut self, node: u64) {
        kill_process(Pid::from_child(&self.processes[&node]), Signal::TERM).unwrap();
        let mut exit_status = None;
        eventually("a node exits", async || {
            exit_status = self.exit_status(node);
            exit_status.is_some()
        })
        .await;
        assert!(exit_status.unwrap().success(), "n{node}");
        self.processes.remove(&node);
    }

    /// Waits until a node responds.
    pub(crate) async fn wait_ready(&self, node: u64) {
        eventually("a node serves", async || status(&self.profile, node).await.is_some()).await;
    }

    /// Waits until a node responds or exits. Returns `false` if it exited.
    pub(crate) async fn wait_ready_or_exit(&mut self, node: u64) -> bool {
        let mut is_ready = false;
        eventually("a node serves or exits", async || {
            is_ready = status(&self.profile, node).await.is_some();
            is_ready || self.exit_status(node).is_some()
        })
        .await;
        is_ready
    }

    /// Connects to a node, waiting until it accepts connections.
    pub(crate) async fn client(&self, node: u64) -> Client {
        self.client_at(self.profile.address(node)).await
    }

    /// Connects to the node at `address`, waiting until it accepts connections.
    pub(crate) async fn client_at(&self, address: &str) -> Client {
        until("a node accepts a connection", async || self.profile.connect_to(address).await).await
    }

    /// Registers and starts a node, waits until it has caught up, and returns its address.
    pub(crate) async fn join(&mut self, node: u64, region: &str) -> String {
        self.join_via(1, node, region).await
    }

    /// Like [`Self::join`], but registers through the given node.
    pub(crate) async fn join_via(&mut self, via: u64, node: u64, region: &str) -> String {
        let home = self.client(via).await;
        self.add_node(node, region);
        let mut listen = toml::Table::new();
        self.configure(node, |settings| listen = settings["listen"].as_table().unwrap().clone());
        let address_of = |name: &str| listen[name].as_str().unwrap().to_owned();
        let registered = Node {
            id: node,
            region: region.to_owned(),
            peer_address: address_of("peer"),
            client_address: address_of("grpc"),
        };
        setup(&home, &RegisterNodeRequest { node: Some(registered), ..Default::default() }).await;
        self.start(node);
        let address = format!("https://{}", address_of("grpc"));
        eventually("the new node has caught up", async || {
            let Some(joined) = self.profile.connect_to(&address).await else { return false };
            let mut states = Vec::new();
            for client in [&joined, &home] {
                let status: Result<GetReplicationStatusResponse, _> =
                    call(client, STATUS, GetReplicationStatusRequest {}).await;
                let Ok(status) = status else { return false };
                let group = |g: GroupStatus| (g.group, g.published, g.digest);
                states.push(status.groups.into_iter().map(group).collect::<Vec<_>>());
            }
            states[0] == states[1]
        })
        .await;
        address
    }

    /// Returns the value of a node's integer metric.
    pub(crate) fn metric(&self, node: u64, name: &str) -> u64 {
        let mut address = String::new();
        self.configure(node, |settings| {
            settings["listen"]["metrics"].as_str().unwrap().clone_into(&mut address);
        });
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut page = String::new();
        stream.read_to_string(&mut page).unwrap();
        let line = page.lines().find_map(|line| line.strip_prefix(&format!("{name} ")));
        line.unwrap().parse().unwrap()
    }

    /// Waits until the nodes have the same positions and digests.
    pub(crate) async fn wait_converged(&self, nodes: &[u64]) {
        eventually("all digests are equal", async || {
            let mut seen = BTreeSet::new();
            for node in nodes {
                let Some(status) = status(&self.profile, *node).await else { return false };
                let groups: Vec<_> = status
                    .groups
                    .iter()
                    .map(|g| (g.group, g.published, g.digest.clone()))
                    .collect();
                seen.insert(groups);
            }
            seen.len() == 1
        })
        .await;
    }
}

/// Polls until `condition` is true. Fails the test after [`TIMEOUT`].
pub(crate) async fn eventually(description: &str, mut condition: impl AsyncFnMut() -> bool) {
    until(description, async || condition().await.then_some(())).await;
}

/// Polls until `probe` returns a value. Fails the test after [`TIMEOUT`].
pub(crate) async fn until<T>(description: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(value) = probe().await {
            return value;
        }
        assert!(start.elapsed() < TIMEOUT, "not within {TIMEOUT:?}: {description}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Sends a request that must succeed, retrying retryable errors under one request ID.
///
/// Returns once the receiving node has applied the change, even if it is not the leader.
pub(crate) async fn setup<O: Operation>(client: &Client, request: &O) -> O::Response {
    let retries = Retries {
        max_attempts: u32::MAX,
        max_backoff: POLL_INTERVAL,
        total_timeout: TIMEOUT,
        ..Retries::default()
    };
    let session = client.session().with_retries(retries);
    let response = session.send(request).await.expect(O::PATH);
    if O::token(&response).is_some() {
        // The session sends the response's consistency token with this read.
        session.send(&GetCallerIdentityRequest {}).await.expect(O::PATH);
    }
    response
}

/// Repeats a request while it fails in a way that an election or a slow node can cause.
pub(crate) async fn retry<T>(
    mut request: impl AsyncFnMut() -> Result<T, Status>,
) -> Result<T, Status> {
    let is_transient = |status: &Status| {
        let transient = ["NO_QUORUM", "UNKNOWN_OUTCOME", "NOT_READY", "Unavailable", "Cancelled"];
        transient.contains(&reason(status).0.as_str())
    };
    until("a request has a definite outcome", async || {
        Some(request().await).filter(|result| !result.as_ref().is_err_and(is_transient))
    })
    .await
}

/// Returns the error with which a node rejects a request that it cannot serve by a short deadline.
pub(crate) async fn rejection<O>(client: &Client, message: &O) -> Status
where
    O: Operation<Response: 'static> + 'static,
{
    until("the node rejects the request", async || {
        let mut request = client.sign(O::PATH, message.clone()).unwrap();
        request.set_timeout(REJECTION_DEADLINE);
        let status = send::<_, O::Response>(client, O::PATH, request).await.err();
        let status = status.expect("the request should have been rejected");
        // On a slow machine the deadline can expire before the node's response arrives.
        status.get_details_error_info().is_some().then_some(status)
    })
    .await
}

/// Signs and sends one request.
pub(crate) async fn call<M, R>(client: &Client, path: &'static str, message: M) -> Result<R, Status>
where
    M: Message + 'static,
    R: Message + Default + 'static,
{
    let mut request = client.sign(path, message).unwrap();
    request.set_timeout(Duration::from_secs(30));
    send(client, path, request).await
}

/// Sends a prebuilt request.
pub(crate) async fn send<M, R>(
    client: &Client,
    path: &'static str,
    request: Request<M>,
) -> Result<R, Status>
where
    M: Message + 'static,
    R: Message + Default + 'static,
{
    let mut grpc = tonic::client::Grpc::new(client.channel());
    grpc.ready().await.map_err(|e| Status::unavailable(e.to_string()))?;
    let codec = tonic_prost::ProstCodec::<M, R>::default();
    Ok(grpc.unary(request, PathAndQuery::from_static(path), codec).await?.into_inner())
}

pub(crate) const CREATE_USER: &str = "/tidegate.iam.v1.IamService/CreateUser";
pub(crate) const LIST_USERS: &str = "/tidegate.iam.v1.IamService/ListUsers";
pub(crate) const PUT_USER_POLICY: &str = "/tidegate.iam.v1.IamService/PutUserPolicy";
pub(crate) const AUTHORIZE: &str = "/tidegate.decision.v1.DecisionService/Authorize";
pub(crate) const STATUS: &str = "/tidegate.propagation.v1.PropagationService/GetReplicationStatus";

/// Builds a `CreateUser` request. The name is also the request ID, so retries are idempotent.
pub(crate) fn user(name: &str) -> CreateUserRequest {
    CreateUserRequest {
        user_name: name.to_owned(),
        request_id: name.to_owned(),
        ..CreateUserRequest::default()
    }
}

/// Creates a user, without retries.
pub(crate) async fn create(client: &Client, name: &str) -> Result<CreateUserResponse, Status> {
    call(client, CREATE_USER, user(name)).await
}

/// Creates a user as a [`setup`] step.
pub(crate) async fn create_user(client: &Client, name: &str) -> CreateUserResponse {
    setup(client, &user(name)).await
}

fn policy(user: &str, document: &str) -> PutUserPolicyRequest {
    PutUserPolicyRequest {
        user_name: user.to_owned(),
        policy_name: "inline".to_owned(),
        policy_document: document.to_owned(),
        request_id: tidegate_client::request_id(),
        validate_only: false,
    }
}

/// Sets a user's inline policy as a [`setup`] step.
pub(crate) async fn set_policy(
    client: &Client,
    user: &str,
    document: &str,
) -> PutUserPolicyResponse {
    setup(client, &policy(user, document)).await
}

/// Sets a user's inline policy, without retries.
pub(crate) async fn put_policy(
    client: &Client,
    user: &str,
    document: &str,
) -> Result<PutUserPolicyResponse, Status> {
    call(client, PUT_USER_POLICY, policy(user, document)).await
}

/// Returns an arbitrary valid authorization request.
pub(crate) fn any_authorize_request() -> AuthorizeRequest {
    let authorization = AuthorizationRequest {
        as_caller: true,
        action: "s3:ListAllMyBuckets".to_owned(),
        resource: "*".to_owned(),
        ..AuthorizationRequest::default()
    };
    AuthorizeRequest { request: Some(authorization), consistency: None }
}

/// Sends an authorization request.
pub(crate) async fn authorize(
    client: &Client,
    message: AuthorizeRequest,
) -> Result<AuthorizeResponse, Status> {
    call(client, AUTHORIZE, message).await
}

/// Lists all user names on a node. The default mode is eventual consistency.
pub(crate) async fn users(client: &Client, mode: Option<Mode>) -> Result<BTreeSet<String>, Status> {
    let (mut all, mut page_token) = (BTreeSet::new(), String::new());
    loop {
        let message = ListUsersRequest {
            page_size: 1_000,
            page_token,
            consistency: mode.clone().map(|mode| Consistency { mode: Some(mode) }),
            ..ListUsersRequest::default()
        };
        let page: ListUsersResponse = call(client, LIST_USERS, message).await?;
        all.extend(page.users.into_iter().map(|u| u.user_name));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            return Ok(all);
        }
    }
}

/// Returns the names of all users from a strongly consistent read.
pub(crate) async fn users_strong(client: &Client) -> BTreeSet<String> {
    retry(async || users(client, Some(Mode::Strong(true))).await).await.unwrap()
}

/// Returns a node's replication status, or `None` if it does not respond.
pub(crate) async fn status(profile: &Profile, node: u64) -> Option<GetReplicationStatusResponse> {
    let client = profile.connect(node).await?;
    call(&client, STATUS, GetReplicationStatusRequest {}).await.ok()
}

/// Slows a writer down as it creates more users, so that it stays below the account's quota of
/// 5,000 users however long the test takes.
pub(crate) async fn throttle(users_created: usize) {
    tokio::time::sleep(Duration::from_micros(250) * u32::try_from(users_created).unwrap()).await;
}
