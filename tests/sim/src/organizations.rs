//! Scenario: accounts are created and moved in an organization during partitions and power
//! failures.
//!
//! One member moves through a series of units, each of which has its own SCP that denies the same
//! action. A decision must name exactly one of them. The member's parent is then a register, and
//! the history checker applies the usual rules to it at every node and at a follower. Every
//! decision for a new member must name the SCP of the root.
//!
//! No committed write may violate an SCP that every node had before the request was sent.

mod api;
mod guarded_writes;

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::Duration,
};

use futures::future::try_join_all;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};
use tidegate_client::{Credentials, followers_scope};
use tidegate_follower::Follower;
use tidegate_history::servers;
use tidegate_proto::{
    common::v1::{AtLeastAsFresh, Consistency, consistency::Mode},
    decision::v1::{AuthorizationRequest, AuthorizeRequest, AuthorizeResponse, Effect},
    iam::v1::{AttachUserPolicyRequest, CreateAccessKeyRequest, CreateUserRequest},
    sts::v1::AssumeRoleRequest,
};
use tokio::time::{sleep, timeout};
use turmoil::Sim;

use crate::{
    BoxError,
    counts::Counts,
    follower_link,
    harness::Harness,
    history::{self, History, Op, OpKind, WriteId},
    hostile::retry,
    network::{client, elapsed, host},
    operator::SharedRoster,
    outcome::Outcome,
    plan::{NODES, VOTERS},
    workload::{Observations, parse_read},
    world::{CLIENTS_HOST, SimCluster},
};

/// The number of units. Each move after the first is accompanied by a new account.
const UNITS: u64 = 7;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const WAIT_TIMEOUT: Duration = Duration::from_secs(4);
/// The pause between two reads at one node or follower.
const PAUSE: Duration = Duration::from_millis(100);
const DENIED_BY_ROOT: &str = "s3:DeleteBucket";
const DENIED_BY_UNITS: &str = "s3:GetObject";

/// The root or a unit, with the ARN of its SCP.
struct Parent {
    id: String,
    policy: String,
}

/// An account, with a session of its administrator role.
struct Member {
    id: String,
    credentials: Credentials,
}

/// The state that the writer, the readers and the fault injector share.
struct Test {
    random: RefCell<ChaCha8Rng>,
    history: RefCell<History>,
    counts: RefCell<Counts>,
    /// The last acknowledged move, and its token.
    last_move: RefCell<(WriteId, String)>,
    new_members: RefCell<Vec<Credentials>>,
    are_faults_enabled: Cell<bool>,
}

fn request(action: &str) -> AuthorizationRequest {
    let resource = "arn:aws:s3:::bucket".to_owned();
    AuthorizationRequest {
        as_caller: true,
        action: action.to_owned(),
        resource,
        ..Default::default()
    }
}

/// Returns the number, from 1, of the one parent whose SCP denied the request.
fn denying_parent(
    server: u64,
    response: &AuthorizeResponse,
    parents: &[Parent],
) -> Result<u64, BoxError> {
    let decision = response.decision.clone().unwrap_or_default();
    if let [statement] = decision.statements.as_slice()
        && decision.effect() == Effect::ExplicitDeny
        && let Some((number, _)) =
            (1..).zip(parents).find(|(_, parent)| statement.policy.contains(&parent.policy))
    {
        return Ok(number);
    }
    Err(format!("{} did not apply one parent's SCP: {decision:?}", servers::name(server)).into())
}

impl Test {
    fn below(&self, end: u64) -> u64 {
        self.random.borrow_mut().random_range(0..end)
    }

    fn any_node(&self) -> u64 {
        1 + self.below(NODES.len() as u64)
    }

    fn record(&self, start: Duration, kind: OpKind) {
        self.history.borrow_mut().ops.push(Op { start, end: elapsed(), kind });
    }

    /// Calls the Organizations API until it succeeds. The setup uses only one node.
    async fn call(&self, operation: &str, input: Value) -> Result<api::Response, BoxError> {
        let node = || if self.are_faults_enabled.get() { self.any_node() } else { 1 };
        retry(async || api::call(node(), operation, &input).await).await
    }

    /// Attaches a new SCP that denies `action` on `resource` to the root or a unit.
    async fn restrict(&self, id: String, action: &str, resource: &str) -> Result<Parent, BoxError> {
        let statement = json!({"Effect": "Deny", "Action": action, "Resource": resource});
        let content = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
        let kind = "SERVICE_CONTROL_POLICY";
        let name = format!("{id} {action}");
        let input = json!({"Name": name, "Description": "", "Type": kind, "Content": content});
        let created = self.call("CreatePolicy", input).await?;
        let policy = created.text("/Policy/PolicySummary/Id")?;
        self.call("AttachPolicy", json!({"PolicyId": policy, "TargetId": id})).await?;
        Ok(Parent { id, policy: created.text("/Policy/PolicySummary/Arn")? })
    }

    /// Creates the organization, and returns its root and its units.
    async fn create_organization(&self) -> Result<(Parent, Vec<Parent>), BoxError> {
        self.call("CreateOrganization", json!({})).await?;
        let root = self.call("ListRoots", json!({})).await?.text("/Roots/0/Id")?;
        let input = json!({"RootId": root, "PolicyType": "SERVICE_CONTROL_POLICY"});
        self.call("EnablePolicyType", input).await?;
        let mut units = Vec::new();
        for number in 1..=UNITS {
            let input = json!({"ParentId": root, "Name": format!("unit-{number}")});
            let unit = self.call("CreateOrganizationalUnit", input).await?;
            units.push(
                self.restrict(unit.text("/OrganizationalUnit/Id")?, DENIED_BY_UNITS, "*").await?,
            );
        }
        self.restrict(root.clone(), guarded_writes::ACTION, guarded_writes::ROLES).await?;
        Ok((self.restrict(root, DENIED_BY_ROOT, "*").await?, units))
    }

    async fn create_member(&self, number: u64, admin: &Credentials) -> Result<Member, BoxError> {
        let name = format!("member-{number}");
        let input = json!({"AccountName": name, "Email": format!("{name}@sim.tidegate")});
        let status = self.call("CreateAccount", input).await?.text("/CreateAccountStatus/Id")?;
        retry(async || {
            let voter = 1 + self.below(VOTERS.len() as u64);
            let input = json!({"CreateAccountRequestId": status});
            let status = api::call(voter, "DescribeCreateAccountStatus", &input).await?;
            let id = status.text("/CreateAccountStatus/AccountId")?;
            let request = AssumeRoleRequest {
                role_arn: format!("arn:aws:iam::{id}:role/OrganizationAccountAccessRole"),
                role_session_name: "simulator".to_owned(),
                ..Default::default()
            };
            let client = client(voter, REQUEST_TIMEOUT)?.with_credentials(admin.clone());
            let session = client.send(&request).await?.credentials.unwrap_or_default();
            let credentials = Credentials {
                access_key_id: session.access_key_id,
                secret_access_key: session.secret_access_key,
                session_token: Some(session.session_token),
            };
            Ok(Member { id, credentials })
        })
        .await
    }

    /// Moves `member`, and waits for the move as the management account. Returns true if the wait
    /// succeeded. Moves do not overlap, so `id` also serves as the revision.
    async fn move_member(
        &self,
        id: WriteId,
        member: &Member,
        (from, to): (&Parent, &Parent),
    ) -> Result<bool, BoxError> {
        let start = elapsed();
        let input = json!({
            "AccountId": member.id, "SourceParentId": from.id, "DestinationParentId": to.id,
        });
        let token = self.call("MoveAccount", input).await?.token;
        self.record(start, OpKind::Write { register: 0, id, revision: Some(id) });
        self.last_move.replace((id, token.clone()));
        // A wait without a token covers every acknowledged change.
        let token = if id.is_multiple_of(2) { "" } else { &token };
        let (client, scope) = (client(self.any_node(), REQUEST_TIMEOUT)?, Some(followers_scope()));
        let Ok(result) = client.wait_for_propagation(token, scope, WAIT_TIMEOUT, drop).await else {
            return Ok(false);
        };
        if result.covered {
            self.record(start, OpKind::Propagated { id });
        }
        if result.followers.iter().any(|follower| follower.reached) {
            self.record(start, OpKind::ReachedFollower { id, follower: servers::follower(1) });
        }
        Ok(result.covered)
    }

    /// Reads the member's parent with a random consistency. `decide` returns `None` on a failure.
    async fn read_parent(
        &self,
        node: u64,
        units: &[Parent],
        decide: impl AsyncFn(Consistency) -> Option<AuthorizeResponse>,
    ) -> Result<(), BoxError> {
        let (start, (id, token)) = (elapsed(), self.last_move.borrow().clone());
        let (mode, floor) = match self.below(8) {
            0 => (Some(Mode::Strong(true)), Vec::new()),
            1 | 2 => (Some(Mode::AtLeastAsFresh(AtLeastAsFresh { tokens: vec![token] })), vec![id]),
            _ => (None, Vec::new()),
        };
        let strong = mode == Some(Mode::Strong(true));
        if let Some(response) = decide(Consistency { mode }).await {
            let seen = Some(denying_parent(node, &response, units)?);
            if seen < Some(id) {
                self.counts.borrow_mut().add("decisions with a former parent's SCP", 1);
            }
            let (_, staleness, _) = parse_read(response);
            self.record(start, OpKind::Read { register: 0, node, seen, strong, floor, staleness });
        }
        sleep(PAUSE).await;
        Ok(())
    }

    async fn watch_node(
        &self,
        node: u64,
        member: &Member,
        units: &[Parent],
    ) -> Result<(), BoxError> {
        let client = client(node, REQUEST_TIMEOUT)?.with_credentials(member.credentials.clone());
        let decide = async |consistency| {
            let (request, consistency) = (Some(request(DENIED_BY_UNITS)), Some(consistency));
            client.empty_session().send(&AuthorizeRequest { request, consistency }).await.ok()
        };
        while self.are_faults_enabled.get() {
            self.read_parent(node, units, &decide).await?;
        }
        Ok(())
    }

    async fn watch_follower(&self, member: &Member, units: &[Parent]) -> Result<(), BoxError> {
        let seed = self.below(u64::MAX);
        let client = follower_link::client(seed, &SharedRoster::default(), REQUEST_TIMEOUT)?;
        let client = client.with_credentials(member.credentials.clone());
        let follower = Follower::builder(client).start();
        let decide = async |consistency: Consistency| {
            if let Some(Mode::AtLeastAsFresh(at_least)) = &consistency.mode {
                // If this fails, the follower must decline or else cover the tokens.
                drop(timeout(4 * PAUSE, follower.wait_for(&at_least.tokens)).await);
            }
            let decision = follower.decide_with(&request(DENIED_BY_UNITS), &consistency).ok()?;
            Some(decision.into_response())
        };
        while self.are_faults_enabled.get() {
            self.read_parent(servers::follower(1), units, &decide).await?;
        }
        Ok(())
    }

    /// Checks the first decision that `node` makes for each new member.
    async fn watch_new_members(&self, node: u64, root: &Parent) -> Result<(), BoxError> {
        let (client, mut checked) = (client(node, REQUEST_TIMEOUT)?, 0);
        let request =
            AuthorizeRequest { request: Some(request(DENIED_BY_ROOT)), consistency: None };
        while self.are_faults_enabled.get() {
            sleep(PAUSE / 4).await;
            let Some(member) = self.new_members.borrow().get(checked).cloned() else { continue };
            let response = client.empty_session().with_credentials(member).send(&request).await;
            if let Ok(response) = response {
                denying_parent(node, &response, std::slice::from_ref(root))?;
                self.counts.borrow_mut().add("first decisions for a new member", 1);
                checked += 1;
            }
        }
        Ok(())
    }

    async fn run_clients(&self) -> Result<(), BoxError> {
        let (root, units) = self.create_organization().await?;
        let admin = create_administrator().await?;
        let member = self.create_member(1, &admin).await?;
        if !self.move_member(1, &member, (&root, units.first().ok_or("no unit")?)).await? {
            return Err("the first move did not propagate, although there were no faults".into());
        }
        self.are_faults_enabled.set(true);
        let write = async {
            for (id, parents) in (2..).zip(units.iter().zip(units.iter().skip(1))) {
                let created = self.create_member(id, &admin).await?;
                self.new_members.borrow_mut().push(created.credentials);
                self.move_member(id, &member, parents).await?;
                sleep(Duration::from_millis(500 + self.below(1_500))).await;
            }
            self.are_faults_enabled.set(false);
            Ok(())
        };
        futures::try_join!(
            try_join_all(NODES.map(|(node, _)| self.watch_node(node, &member, &units))),
            try_join_all(NODES.map(|(node, _)| self.watch_new_members(node, &root))),
            self.watch_follower(&member, &units),
            Box::pin(self.race_guarded_writes(&member)),
            write,
        )
        .map(drop)
    }

    /// Partitions a node or cuts its power, for a few seconds.
    fn inject_fault(&self, stage: &mut Harness<'_, '_>) -> Result<(), BoxError> {
        let (node, duration) = (self.any_node(), 1_000 + self.below(3_000));
        if self.below(3) == 0 {
            self.counts.borrow_mut().add("power failures", 1);
            stage.cluster.cut_power(stage.sim, node, 0);
            stage.advance(duration)?;
            stage.cluster.restart(stage.sim, node);
        } else {
            self.counts.borrow_mut().add("nodes partitioned", 1);
            stage.isolate(node, true);
            stage.advance(duration)?;
            stage.isolate(node, false);
        }
        stage.advance(1_000 + self.below(3_000))
    }
}

/// Creates a user in the management account, because a root user cannot assume roles.
async fn create_administrator() -> Result<Credentials, BoxError> {
    let (operator, name) = (client(1, REQUEST_TIMEOUT)?, || "admin".to_owned());
    let user = CreateUserRequest { user_name: name(), ..Default::default() };
    retry(async || Ok(operator.send(&user).await?)).await?;
    let policy_arn = "arn:aws:iam::aws:policy/AdministratorAccess".to_owned();
    let attach = AttachUserPolicyRequest { user_name: name(), policy_arn, ..Default::default() };
    operator.send(&attach).await?;
    let key = CreateAccessKeyRequest { user_name: name(), ..Default::default() };
    let created = operator.send(&key).await?.access_key.unwrap_or_default();
    Ok(Credentials {
        access_key_id: created.access_key.unwrap_or_default().access_key_id,
        secret_access_key: created.secret_access_key,
        session_token: None,
    })
}

/// Runs the scenario for one seed.
pub(crate) fn run(
    sim: &mut Sim<'_>,
    cluster: &mut SimCluster,
    seed: u64,
) -> Result<Outcome, BoxError> {
    for (node, _) in NODES {
        cluster
            .configure(node, |config| config.listen.aws = format!("{}:{}", host(node), api::PORT));
        cluster.cut_power(sim, node, 0);
        cluster.restart(sim, node);
    }
    let test = Rc::new(Test {
        random: RefCell::new(ChaCha8Rng::seed_from_u64(seed)),
        history: RefCell::default(),
        counts: RefCell::default(),
        last_move: RefCell::default(),
        new_members: RefCell::default(),
        are_faults_enabled: Cell::new(false),
    });
    let mut stage = Harness { sim, cluster };
    stage.advance(5_000)?;
    let (clients, (finish, mut finished)) = (Rc::clone(&test), tokio::sync::oneshot::channel());
    stage.sim.client(CLIENTS_HOST, async move {
        drop(finish.send(Box::pin(clients.run_clients()).await));
        Ok(())
    });
    let result = loop {
        match finished.try_recv() {
            Ok(result) => break result,
            Err(_) if test.are_faults_enabled.get() => test.inject_fault(&mut stage)?,
            Err(_) => stage.advance(10)?,
        }
    };
    let (report, mut counts) = (history::analyze(&test.history.borrow()), test.counts.take());
    for (rule, count) in &report.exercised {
        counts.add(format!("SCP checks: {rule}"), *count);
    }
    for (rule, count) in &report.exercised_on_followers {
        counts.add(format!("SCP checks on followers: {rule}"), *count);
    }
    let failure = result.err().map(|error| error.to_string());
    let violations = failure.into_iter().chain(report.violations.iter().map(ToString::to_string));
    Ok(Outcome {
        observations: Observations::default(),
        violations: violations.collect(),
        faults: Vec::new(),
        counts,
        simulated: stage.sim.elapsed(),
    })
}
