//! Compares gRPC authorization with a bare echo server. Both run in their own process and use the
//! same TLS, metadata and message sizes.

use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
    time::{Duration, Instant},
};

use prost::Message;
use tidegate_client::{Client, Credentials};
use tidegate_proto::{
    decision::v1::{
        AuthorizationRequest, AuthorizeRequest, AuthorizeStreamRequest, BatchAuthorizeRequest,
        Effect, decision_service_client::DecisionServiceClient,
    },
    iam::v1::{
        AttachUserPolicyRequest, CreateAccessKeyRequest, CreateUserRequest, PutUserPolicyRequest,
        iam_service_client::IamServiceClient,
    },
};
use tidegate_tests::{BoxError, Cluster};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, metadata::MetadataMap};

use crate::stats::{Round, compare, load, percentile};

/// Options for the gRPC benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of alternating rounds per server
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Seconds per round
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Run only `unary`, `batch` or `stream`
    #[arg(long, default_value = "")]
    only: String,
}

const CONNECTIONS: usize = 4;
const UNARY_IN_FLIGHT: usize = 64;
const BATCHES_IN_FLIGHT: usize = 4;
const BATCH: usize = 100;
const STREAM_WINDOW: usize = 32;
/// The caller's policies. Every decision evaluates all of them.
const POLICIES: [&str; 4] = [
    "AmazonS3ReadOnlyAccess",
    "AmazonSQSReadOnlyAccess",
    "AmazonDynamoDBReadOnlyAccess",
    "AmazonEC2ReadOnlyAccess",
];

/// A child process that is killed on drop.
struct Guard(Child);

impl Drop for Guard {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Creates a user that can call `Authorize` and read S3, and returns its credentials.
async fn create_caller(operator: &Client) -> Result<Credentials, BoxError> {
    let mut iam = IamServiceClient::new(operator.channel());
    let path = |method: &str| format!("/tidegate.iam.v1.IamService/{method}");
    let user_name = "asker".to_owned();
    let id = |n: &str| format!("bench-{n}");
    let message = CreateUserRequest {
        user_name: user_name.clone(),
        request_id: id("user"),
        ..Default::default()
    };
    iam.create_user(operator.sign(&path("CreateUser"), message)?).await?;
    for policy in POLICIES {
        let message = AttachUserPolicyRequest {
            user_name: user_name.clone(),
            policy_arn: format!("arn:aws:iam::aws:policy/{policy}"),
            request_id: id(policy),
            validate_only: false,
        };
        iam.attach_user_policy(operator.sign(&path("AttachUserPolicy"), message)?).await?;
    }
    let message = PutUserPolicyRequest {
        user_name: user_name.clone(),
        policy_name: "ask".to_owned(),
        policy_document: concat!(
            r#"{"Version":"2012-10-17","#,
            r#""Statement":{"Effect":"Allow","Action":"tidegate:*","Resource":"*"}}"#
        )
        .to_owned(),
        request_id: id("inline"),
        validate_only: false,
    };
    iam.put_user_policy(operator.sign(&path("PutUserPolicy"), message)?).await?;
    let message = CreateAccessKeyRequest { user_name, request_id: id("key"), validate_only: false };
    let created = iam
        .create_access_key(operator.sign(&path("CreateAccessKey"), message)?)
        .await?
        .into_inner();
    let key = created.access_key.ok_or("the response has no access key")?;
    Ok(Credentials {
        access_key_id: key.access_key.unwrap_or_default().access_key_id,
        secret_access_key: key.secret_access_key,
        session_token: None,
    })
}

fn sample_request(n: usize) -> AuthorizationRequest {
    AuthorizationRequest {
        action: "s3:GetObject".to_owned(),
        resource: format!("arn:aws:s3:::photos/2026/{n:04}.jpg"),
        ..Default::default()
    }
}

/// A message and its signature metadata, reused for every call.
struct Prepared<M> {
    message: M,
    metadata: MetadataMap,
}

impl<M: Message + Clone> Prepared<M> {
    fn new(client: &Client, method: &str, message: M) -> Result<Self, BoxError> {
        let path = format!("/tidegate.decision.v1.DecisionService/{method}");
        let metadata = client.sign(&path, message.clone())?.metadata().clone();
        Ok(Self { message, metadata })
    }

    fn request(&self) -> Request<M> {
        let mut request = Request::new(self.message.clone());
        *request.metadata_mut() = self.metadata.clone();
        request
    }
}

/// Connections to one of the two servers, and a signer for it.
struct Server {
    clients: Vec<DecisionServiceClient<tonic::transport::Channel>>,
    signer: Client,
}

impl Server {
    async fn connect(
        address: &str,
        ca_pem: &str,
        credentials: &Credentials,
    ) -> Result<Self, BoxError> {
        let (mut clients, mut signer) = (Vec::new(), None);
        for _ in 0..CONNECTIONS {
            let client =
                Client::connect(&[address.to_owned()], ca_pem, credentials.clone()).await?;
            clients.push(DecisionServiceClient::new(client.channel()));
            signer = Some(client);
        }
        Ok(Self { clients, signer: signer.ok_or("no connection")? })
    }

    fn client(
        &self,
        task: usize,
    ) -> Result<DecisionServiceClient<tonic::transport::Channel>, BoxError> {
        Ok(self.clients.get(task % CONNECTIONS).ok_or("no connection")?.clone())
    }

    async fn unary(&self, time: Duration) -> Result<Round, BoxError> {
        let prepare = |n| {
            Prepared::new(
                &self.signer,
                "Authorize",
                AuthorizeRequest { request: Some(sample_request(n)), consistency: None },
            )
        };
        let calls = (0..UNARY_IN_FLIGHT)
            .map(|n| Ok((self.client(n)?, Arc::new(prepare(n)?))))
            .collect::<Result<Vec<_>, BoxError>>()?;
        load(UNARY_IN_FLIGHT, time, 1, |task| {
            let calls = calls.get(task).cloned();
            move || {
                let calls = calls.clone();
                async move {
                    let (mut client, call) = calls.ok_or("no call")?;
                    let response = client.authorize(call.request()).await?.into_inner();
                    expect_allow(
                        response
                            .decision
                            .as_ref()
                            .map(tidegate_proto::decision::v1::Decision::effect),
                    )
                }
            }
        })
        .await
    }

    async fn batch(&self, time: Duration) -> Result<Round, BoxError> {
        let message = BatchAuthorizeRequest {
            requests: (0..BATCH).map(sample_request).collect(),
            consistency: None,
        };
        let call = Arc::new(Prepared::new(&self.signer, "BatchAuthorize", message)?);
        let clients =
            (0..BATCHES_IN_FLIGHT).map(|n| self.client(n)).collect::<Result<Vec<_>, _>>()?;
        load(BATCHES_IN_FLIGHT, time, u32::try_from(BATCH)?, |task| {
            let (client, call) = (clients.get(task).cloned(), Arc::clone(&call));
            move || {
                let (client, call) = (client.clone(), Arc::clone(&call));
                async move {
                    let decisions = client
                        .ok_or("no client")?
                        .batch_authorize(call.request())
                        .await?
                        .into_inner()
                        .decisions;
                    if decisions.len() != BATCH {
                        return Err("the batch response is incomplete".into());
                    }
                    expect_allow(
                        decisions.last().map(tidegate_proto::decision::v1::Decision::effect),
                    )
                }
            }
        })
        .await
    }

    /// Runs one stream per connection, each with a fixed number of requests in flight.
    async fn stream(&self, time: Duration) -> Result<Round, BoxError> {
        let start = Instant::now();
        let mut running = Vec::new();
        for n in 0..CONNECTIONS {
            let (sender, receiver) = tokio::sync::mpsc::channel(STREAM_WINDOW);
            let path = "/tidegate.decision.v1.DecisionService/AuthorizeStream";
            let request = self.signer.sign_stream(path, ReceiverStream::new(receiver))?;
            let mut client = self.client(n)?;
            running.push(tokio::spawn(async move {
                let make_request = |id: u64| AuthorizeStreamRequest {
                    correlation_id: id,
                    request: Some(sample_request(usize::try_from(id % 64).unwrap_or(0))),
                    ..AuthorizeStreamRequest::default()
                };
                for id in 0..u64::try_from(STREAM_WINDOW)? {
                    sender.send(make_request(id)).await?;
                }
                let mut sent: Vec<Instant> = vec![Instant::now(); STREAM_WINDOW];
                let mut responses = client.authorize_stream(request).await?.into_inner();
                let mut latencies = Vec::new();
                while start.elapsed() < time {
                    let response = responses.message().await?.ok_or("the stream ended")?;
                    expect_allow(
                        response
                            .decision
                            .as_ref()
                            .map(tidegate_proto::decision::v1::Decision::effect),
                    )?;
                    let next = response.correlation_id + u64::try_from(STREAM_WINDOW)?;
                    if let Some(sent) = sent.get_mut(usize::try_from(next)? % STREAM_WINDOW) {
                        latencies.push(sent.elapsed());
                        *sent = Instant::now();
                    }
                    sender.send(make_request(next)).await?;
                }
                Ok::<_, BoxError>(latencies)
            }));
        }
        let mut latencies = Vec::new();
        for task in running {
            latencies.extend(task.await??);
        }
        let elapsed = start.elapsed();
        latencies.sort();
        let rate = f64::from(u32::try_from(latencies.len())?) / elapsed.as_secs_f64();
        Ok(Round { rate, p50: percentile(&latencies, 0.5), p99: percentile(&latencies, 0.99) })
    }
}

fn expect_allow(effect: Option<Effect>) -> Result<(), BoxError> {
    if effect == Some(Effect::Allow) {
        Ok(())
    } else {
        Err(format!("expected an allow, got {effect:?}").into())
    }
}

/// Starts the echo server with responses captured from the real node.
async fn echo(node: &Server, cluster: &Cluster, dir: &Path) -> Result<(Guard, String), BoxError> {
    let one = Prepared::new(
        &node.signer,
        "Authorize",
        AuthorizeRequest { request: Some(sample_request(0)), consistency: None },
    )?;
    let message = BatchAuthorizeRequest {
        requests: (0..BATCH).map(sample_request).collect(),
        consistency: None,
    };
    let batch = Prepared::new(&node.signer, "BatchAuthorize", message)?;
    let mut client = node.client(0)?;
    let (request_len, response) =
        (one.message.encoded_len(), client.authorize(one.request()).await?.into_inner());
    println!(
        "request {request_len} bytes, response {} bytes, {} metadata entries\n",
        response.encoded_len(),
        one.metadata.len()
    );
    fs::write(dir.join("one"), response.encode_to_vec())?;
    fs::write(
        dir.join("batch"),
        client.batch_authorize(batch.request()).await?.into_inner().encode_to_vec(),
    )?;
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["echo", "--config"]).arg(cluster.config_path(1)).arg("--responses").arg(dir);
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let mut line = String::new();
    BufReader::new(child.stdout.take().ok_or("no output")?).read_line(&mut line)?;
    Ok((Guard(child), line.trim().to_owned()))
}

/// Measures both servers in alternating rounds and prints a table.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Cluster::create(binary, dir.path())?;
    cluster.retain_nodes(&[1])?;
    cluster.start(1)?;
    let credentials = create_caller(&cluster.client(1).await?).await?;
    let ca_pem = cluster.ca_pem()?;
    let ours = Server::connect(&cluster.address(1)?, &ca_pem, &credentials).await?;
    let (_echo, address) = echo(&ours, &cluster, dir.path()).await?;
    let theirs = Server::connect(&address, &ca_pem, &credentials).await?;
    let time = Duration::from_secs(args.seconds);
    println!(
        "| decisions/s | Tidegate | bare echo | ratio | Tidegate p50 / p99 | echo p50 / p99 |\n\
         |---|---|---|---|---|---|"
    );
    for mode in ["unary", "batch", "stream"] {
        if !args.only.is_empty() && args.only != mode {
            continue;
        }
        let (mut our_rounds, mut echo_rounds) = (Vec::new(), Vec::new());
        for _ in 0..args.rounds {
            for (side, rounds) in [(&theirs, &mut echo_rounds), (&ours, &mut our_rounds)] {
                rounds.push(match mode {
                    "unary" => side.unary(time).await?,
                    "batch" => side.batch(time).await?,
                    _ => side.stream(time).await?,
                });
            }
        }
        let name = match mode {
            "unary" => format!("unary, {UNARY_IN_FLIGHT} in flight"),
            "batch" => format!("batches of {BATCH}, {BATCHES_IN_FLIGHT} in flight"),
            _ => format!("{CONNECTIONS} streams, {STREAM_WINDOW} in flight each"),
        };
        compare(&name, &our_rounds, &echo_rounds);
    }
    Ok(())
}
