//! `tidegate demo`: shows a change committing in its home region and taking effect in each other
//! region at a different time.

use std::{
    process::ExitCode,
    time::{Duration, Instant},
};

use comfy_table::{Table, presets::UTF8_BORDERS_ONLY};
use tidegate_cli::{
    BoxError,
    commands::{CommandFuture, human::format_proto_duration},
    profile,
};
use tidegate_client::{Client, Credentials, PropagationEvent, reason};
use tidegate_net::fault_injection::{Delay, Link, Region};
use tidegate_proto::{
    common::v1::{Consistency, consistency::Mode},
    decision::v1::{
        AuthorizationRequest, AuthorizeRequest, AuthorizeResponse, Effect,
        decision_service_client::DecisionServiceClient,
    },
    iam::v1::{
        AttachUserPolicyRequest, CreateAccountRequest, CreateUserRequest, DetachUserPolicyRequest,
    },
};

use crate::{
    cluster::{
        DevCluster, StorageMode,
        layout::{NetworkOptions, REGIONS},
    },
    duration::to_proto,
};

/// Arguments of `tidegate demo`.
#[derive(Debug, clap::Args)]
pub struct DemoArgs {
    /// Pause between steps, in milliseconds
    #[arg(long, default_value_t = 400)]
    pause: u64,
}

const POLICY: &str = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess";
/// One-way delays as `(region index, region index, milliseconds)`.
const REGION_DELAYS: [(usize, usize, u64); 3] = [(0, 1, 40), (0, 2, 120), (1, 2, 80)];
const WAIT_TIMEOUT: Duration = Duration::from_secs(15);

struct Demo {
    cluster: DevCluster,
    home: Client,
    clients: Vec<(String, String, Client)>,
    user: String,
    pause: Duration,
    measurements: Vec<(String, PropagationEvent)>,
}

/// Runs the demo.
pub fn run(args: &DemoArgs) -> CommandFuture<'_> {
    Box::pin(play(args))
}

async fn play(args: &DemoArgs) -> Result<ExitCode, BoxError> {
    let dir = tempfile::tempdir()?;
    println!(
        "\n1. Starting a cluster: five nodes in three regions, connected by gRPC with mutual TLS.",
    );
    let start = Instant::now();
    let cluster =
        DevCluster::start(dir.path(), &NetworkOptions::any_port(), StorageMode::Disk, false)
            .await?;
    println!("   Ready after {} ms.", start.elapsed().as_millis());
    for (region, nodes) in REGIONS {
        let names: Vec<String> = nodes.iter().map(|n| format!("n{n}")).collect();
        println!("   {region:<16} {}", names.join(" "));
    }
    let mut demo = Demo::prepare(cluster, Duration::from_millis(args.pause)).await?;
    demo.grant().await?;
    demo.partition().await?;
    demo.revoke().await?;
    demo.measurements();
    demo.cluster.stop().await;
    println!("\nDone. Run `tidegate dev` to start your own cluster and inject faults yourself.\n");
    Ok(ExitCode::SUCCESS)
}

impl Demo {
    async fn prepare(cluster: DevCluster, pause: Duration) -> Result<Self, BoxError> {
        let profile = profile::read(&cluster.layout().profile_path())?;
        let operator = profile::connect(&profile, "n1").await?;
        println!("\n2. The operator creates an account, and its root user creates the user ada.");
        let message = CreateAccountRequest {
            name: "demo".to_owned(),
            email: "root@demo.example".to_owned(),
            ..CreateAccountRequest::default()
        };
        let account_response = operator.send(&message).await?;
        let key = account_response.root_access_key.ok_or("the response has no root access key")?;
        let credentials = Credentials {
            access_key_id: key.access_key.ok_or("the response has no access key")?.access_key_id,
            secret_access_key: key.secret_access_key,
            session_token: None,
        };
        let account = account_response.account.ok_or("the response has no account")?.id;
        let token = account_response.metadata.ok_or("the response has no metadata")?.token;
        let mut clients = Vec::new();
        for endpoint in &profile.endpoints {
            let client = profile::connect(&profile, &endpoint.node)
                .await?
                .with_credentials(credentials.clone());
            client.observe_token(&token);
            clients.push((endpoint.node.clone(), endpoint.region.clone(), client));
        }
        let home = clients.first().map(|(_, _, c)| c.clone()).ok_or("the cluster has no nodes")?;
        let message =
            CreateUserRequest { user_name: "ada".to_owned(), ..CreateUserRequest::default() };
        let created = home.send(&message).await?;
        let user = created.user.ok_or("the response has no user")?.arn;
        println!("   account {account}\n   {user}");
        let demo = Self { cluster, home, clients, user, pause, measurements: Vec::new() };
        demo.wait(&created.metadata.ok_or("the response has no metadata")?.token).await?;
        Ok(demo)
    }

    /// Applies realistic delays between the regions.
    fn set_delays(&self) -> Result<(), BoxError> {
        for (a, b, ms) in REGION_DELAYS {
            let delay = Delay::Fixed(Duration::from_millis(ms));
            self.set_link(a, b, &Link { delay, ..Link::default() })?;
        }
        Ok(())
    }

    fn set_link(&self, a: usize, b: usize, link: &Link) -> Result<(), BoxError> {
        let region = |n: usize| Region::new(REGIONS.get(n).map_or("", |(name, _)| name));
        for node in self.cluster.nodes() {
            node.links().set(region(a)?, region(b)?, link.clone())?;
            node.links().set(region(b)?, region(a)?, link.clone())?;
        }
        Ok(())
    }

    async fn authorize(
        &self,
        client: &Client,
        action: &str,
        consistency: Option<Consistency>,
    ) -> Result<AuthorizeResponse, tonic::Status> {
        let authorization = AuthorizationRequest {
            include_message: true,
            principal: self.user.clone(),
            action: action.to_owned(),
            resource: "arn:aws:s3:::photos/cat.jpg".to_owned(),
            ..AuthorizationRequest::default()
        };
        let message = AuthorizeRequest { request: Some(authorization), consistency };
        let request = client.sign("/tidegate.decision.v1.DecisionService/Authorize", message)?;
        Ok(DecisionServiceClient::new(client.channel()).authorize(request).await?.into_inner())
    }

    fn format_decision(node: &str, region: &str, response: &AuthorizeResponse) -> String {
        let effect = response
            .decision
            .as_ref()
            .map_or("?", |a| if a.effect() == Effect::Allow { "ALLOW" } else { "deny " });
        let staleness =
            response.consistency_metadata.as_ref().and_then(|e| e.staleness_bound.as_ref());
        format!(
            "   {node}  {region:<16} {effect}   max staleness {}",
            format_proto_duration(staleness)
        )
    }

    async fn print_decisions(&self, action: &str) -> Result<(), BoxError> {
        for (node, region, client) in &self.clients {
            let response = self.authorize(client, action, None).await?;
            println!("{}", Self::format_decision(node, region, &response));
        }
        Ok(())
    }

    /// Polls every node and prints when its decision changes to the expected effect.
    async fn wait_for_effect(&self, expected: Effect, since: Instant) -> Result<(), BoxError> {
        let mut waiting: Vec<_> = self.clients.iter().collect();
        while !waiting.is_empty() && since.elapsed() < Duration::from_secs(20) {
            let mut pending = Vec::new();
            for node_entry in waiting {
                let (node, region, client) = node_entry;
                let response = self.authorize(client, "s3:GetObject", None).await?;
                if response.decision.as_ref().is_some_and(|a| a.effect() == expected) {
                    println!(
                        "{}   {:>4} ms later",
                        Self::format_decision(node, region, &response),
                        since.elapsed().as_millis()
                    );
                } else {
                    pending.push(node_entry);
                }
            }
            waiting = pending;
            tokio::time::sleep(Duration::from_millis(3)).await;
        }
        if waiting.is_empty() {
            Ok(())
        } else {
            Err("a node's decision did not change within 20 s".into())
        }
    }

    /// Waits for a change to reach all nodes. Returns `true` if it did, along with the arrivals.
    async fn wait(&self, token: &str) -> Result<(bool, Vec<PropagationEvent>), BoxError> {
        let mut arrivals = Vec::new();
        let record = |arrival| arrivals.push(arrival);
        let end = self.home.wait_for_propagation(token, None, WAIT_TIMEOUT, record).await?;
        Ok((end.covered, arrivals))
    }

    /// Stores the arrivals that have a latency. There is none if the queried node did not observe
    /// the commit.
    fn record_arrivals(&mut self, change: &str, arrivals: Vec<PropagationEvent>) {
        let measured = arrivals.into_iter().filter(|a| a.upper_bound.is_some());
        self.measurements.extend(measured.map(|a| (change.to_owned(), a)));
    }

    async fn attach(&self) -> Result<String, BoxError> {
        let message = AttachUserPolicyRequest {
            user_name: "ada".to_owned(),
            policy_arn: POLICY.to_owned(),
            ..AttachUserPolicyRequest::default()
        };
        let response = self.home.send(&message).await?;
        Ok(response.metadata.ok_or("the response has no metadata")?.token)
    }

    async fn detach(&self) -> Result<String, BoxError> {
        let message = DetachUserPolicyRequest {
            user_name: "ada".to_owned(),
            policy_arn: POLICY.to_owned(),
            ..DetachUserPolicyRequest::default()
        };
        let response = self.home.send(&message).await?;
        Ok(response.metadata.ok_or("the response has no metadata")?.token)
    }

    async fn grant(&mut self) -> Result<(), BoxError> {
        self.set_delays()?;
        println!(
            "\n3. Adding one-way delays of 40, 80 and 120 ms between regions. Is ada allowed \
             s3:GetObject?",
        );
        // Wait for the earlier round-trip samples to age out, since estimates use recent ones.
        tokio::time::sleep(self.pause.max(Duration::from_millis(3_500))).await;
        self.print_decisions("s3:GetObject").await?;
        println!(
            "\n4. Attaching AmazonS3ReadOnlyAccess in the home region. The decision changes \
             region by region:",
        );
        let token = self.attach().await?;
        let since = Instant::now();
        // Use a separate session so that only this client has the token and waits.
        let (node, region, last) = self.clients.last().ok_or("the cluster has no nodes")?;
        let last = last.session();
        last.observe_token(&token);
        let fresh = self.authorize_with_token(&last);
        let (flipped, fresh, waited) =
            tokio::join!(self.wait_for_effect(Effect::Allow, since), fresh, self.wait(&token));
        flipped?;
        let (response, elapsed) = fresh?;
        println!(
            "\n5. With the change's consistency token, an at-least-as-fresh request waits for \
             the change:",
        );
        println!(
            "{}   waited {} ms",
            Self::format_decision(node, region, &response),
            elapsed.as_millis()
        );
        self.record_arrivals("attach", waited?.1);
        let put = self.authorize(&self.home, "s3:PutObject", None).await?;
        println!(
            "   And s3:PutObject? {}",
            put.decision.ok_or("the response has no decision")?.message
        );
        Ok(())
    }

    async fn authorize_with_token(
        &self,
        client: &Client,
    ) -> Result<(AuthorizeResponse, Duration), BoxError> {
        let start = Instant::now();
        let response =
            self.authorize(client, "s3:GetObject", Some(client.session_consistency())).await?;
        Ok((response, start.elapsed()))
    }

    async fn partition(&mut self) -> Result<(), BoxError> {
        tokio::time::sleep(self.pause).await;
        println!("\n6. Partitioning ap-southeast-2, then detaching the policy in the home region:");
        let cut = Link { partitioned: true, ..Link::default() };
        self.set_link(0, 2, &cut)?;
        self.set_link(1, 2, &cut)?;
        let token = self.detach().await?;
        tokio::time::sleep(Duration::from_millis(700)).await;
        self.print_decisions("s3:GetObject").await?;
        println!(
            "   n5 still allows it, but reports its staleness. A caller can require at most 500 \
             ms:",
        );
        let (.., remote) = self.clients.last().ok_or("the cluster has no nodes")?;
        let bounded =
            Consistency { mode: Some(Mode::Bounded(to_proto(Duration::from_millis(500)))) };
        match self.authorize(remote, "s3:GetObject", Some(bounded)).await {
            Ok(_) => return Err("a stale node served a bounded read".into()),
            Err(status) => {
                println!("   n5: {} - {}", reason(&status).0, status.message());
            }
        }
        println!("\n7. Healing the partition:");
        self.set_delays()?;
        let since = Instant::now();
        let (flipped, waited) =
            tokio::join!(self.wait_for_effect(Effect::ImplicitDeny, since), self.wait(&token));
        flipped?;
        self.record_arrivals("detach during partition", waited?.1);
        Ok(())
    }

    async fn revoke(&mut self) -> Result<(), BoxError> {
        tokio::time::sleep(self.pause).await;
        println!(
            "\n8. Attaching and detaching the policy again, waiting for each change to propagate.",
        );
        let token = self.attach().await?;
        let arrivals = self.wait(&token).await?.1;
        self.record_arrivals("attach again", arrivals);
        let token = self.detach().await?;
        let (covered, arrivals) = self.wait(&token).await?;
        self.record_arrivals("revoke", arrivals);
        println!(
            "   Revoked everywhere: {covered}. Confirmed by the cluster, with no need to sleep."
        );
        self.print_decisions("s3:GetObject").await
    }

    fn measurements(&self) {
        println!(
            "\n9. Latency on the home region's clock (one-way 40 ms to us-east-1, 120 ms to \
             ap-southeast-2):",
        );
        let mut table = Table::new();
        table.load_style(UTF8_BORDERS_ONLY).set_header([
            "change",
            "node",
            "region",
            "upper bound",
            "estimate",
        ]);
        for (change, a) in &self.measurements {
            table.add_row([
                change.clone(),
                a.node.clone(),
                a.region.clone(),
                format_proto_duration(a.upper_bound.map(to_proto).as_ref()),
                format_proto_duration(a.estimate.map(to_proto).as_ref()),
            ]);
        }
        println!("{table}");
    }
}
