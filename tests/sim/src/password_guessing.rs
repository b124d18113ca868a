//! Scenario: browsers guess the root user's password on all nodes during power failures and
//! partitions.
//!
//! Every failed attempt that received a response must be counted, up to five for unknown devices
//! and ten for a known device. After that, even the correct password must be rejected for 30
//! minutes.

use std::{cell::Cell, rc::Rc, time::Duration};

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_proto::{
    cluster::v1::SetClockRequest,
    common::v1::{Consistency, consistency::Mode},
    iam::v1::{GetSignInProfileRequest, SetRootPasswordRequest},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use turmoil::{Sim, net::TcpStream};

use crate::{
    BoxError,
    counts::Counts,
    harness::Harness,
    hostile::retry,
    network::{client, host},
    outcome::Outcome,
    plan::NODES,
    workload::Observations,
    world::SimCluster,
};

const PORT: u16 = 7403;
const PASSWORD: &str = "the-tide-comes-in-twice";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
/// Digits repeated to form the device cookies of the root user and the attacker.
const KNOWN_DEVICE: &str = "a";
const UNKNOWN_DEVICE: &str = "b";

/// Returns `true` if the node issues a session and `false` if it shows the second sign-in step.
async fn sign_in(node: u64, device: &str, password: &str) -> Result<bool, BoxError> {
    let (form, cookie) =
        (format!("as=root&email=operator@sim.tidegate&password={password}"), device.repeat(64));
    let request = format!(
        "POST /signin HTTP/1.1\r\nhost: localhost:{PORT}\r\norigin: http://localhost:{PORT}\r\n\
         cookie: __Host-tidegate-flow={cookie}; __Host-tidegate-device={cookie}\r\n\
         content-length: {}\r\n\r\n{form}",
        form.len()
    );
    let mut status = [0; 12];
    let exchange = async {
        let mut stream = TcpStream::connect((host(node), PORT)).await?;
        stream.write_all(request.as_bytes()).await?;
        stream.read_exact(&mut status).await
    };
    tokio::time::timeout(REQUEST_TIMEOUT, exchange).await??;
    match &status {
        b"HTTP/1.1 303" => Ok(true),
        b"HTTP/1.1 200" => Ok(false),
        other => Err(String::from_utf8_lossy(other).into_owned().into()),
    }
}

async fn failed_attempts() -> Result<u32, BoxError> {
    let consistency = Some(Consistency { mode: Some(Mode::Strong(true)) });
    Ok(client(1, REQUEST_TIMEOUT)?
        .send(&GetSignInProfileRequest { consistency, ..Default::default() })
        .await?
        .failed_attempts)
}

struct GuessingTest<'a, 'b> {
    stage: Harness<'a, 'b>,
    random: ChaCha8Rng,
    counts: Counts,
    violations: Vec<String>,
}

impl GuessingTest<'_, '_> {
    fn run_client<T: 'static>(
        &mut self,
        attempt: impl AsyncFn() -> Result<T, BoxError> + 'static,
    ) -> Result<T, BoxError> {
        self.stage.run_client(&format!("asker-{}", self.random.random::<u64>()), retry(attempt))
    }

    fn expect_sign_in(
        &mut self,
        device: &'static str,
        should_succeed: bool,
        when: &str,
    ) -> Result<(), BoxError> {
        let node = self.random.random_range(1..=5);
        if self.run_client(async move || sign_in(node, device, PASSWORD).await)? != should_succeed {
            self.violations.push(format!(
                "sign-in with the correct password at n{node} {when}: expected \
                     success to be {should_succeed}"
            ));
        }
        Ok(())
    }

    /// Sends three concurrent wrong passwords and injects a fault. Returns how many received a
    /// response.
    fn round(&mut self, device: &'static str) -> Result<u32, BoxError> {
        let (Self { stage, random, counts, .. }, completed) = (self, Rc::new(Cell::new(0)));
        for _ in 0..3 {
            let (node, completed) = (random.random_range(1..=5), Rc::clone(&completed));
            stage.sim.client(format!("guesser-{}", random.random::<u64>()), async move {
                let result = sign_in(node, device, "wrong").await;
                completed.set(completed.get() + u32::from(result.is_ok()));
                if result.is_ok_and(|signed_in| signed_in) {
                    Err("a wrong password was accepted".into())
                } else {
                    Ok(())
                }
            });
        }
        stage.advance(random.random_range(0..800))?;
        let target = random.random_range(1..=5);
        let fault = random.random_range(0..3);
        let down: Vec<u64> =
            (1..=5).filter(|node| fault == 0 || fault == 1 && *node == target).collect();
        counts.add(if down.is_empty() { "nodes partitioned" } else { "power failures" }, 1);
        stage.isolate(target, down.is_empty());
        for node in &down {
            stage.cluster.cut_power(stage.sim, *node, 0);
        }
        stage.advance(random.random_range(500..4_000))?;
        stage.isolate(target, false);
        for node in down {
            stage.cluster.restart(stage.sim, node);
        }
        stage.advance(6_000)?;
        counts.add("failed sign-ins completed", completed.get().into());
        Ok(completed.get())
    }

    /// Guesses until the device has used five attempts in addition to the `before` already counted.
    fn guess(&mut self, device: &'static str, before: u32) -> Result<(), BoxError> {
        let (mut completed, limit) = (before, before + 5);
        for _ in 0..30 {
            completed += self.round(device)?;
            let counted = self.run_client(failed_attempts)?;
            if !(completed.min(limit)..=limit).contains(&counted) {
                self.violations.push(format!(
                    "{completed} failed sign-ins completed, but {counted} were counted"
                ));
            }
            if completed >= limit {
                return Ok(());
            }
        }
        Err("fewer than five attempts completed in 30 rounds".into())
    }
}

/// Runs the scenario for one seed.
pub(crate) fn run(
    sim: &mut Sim<'_>,
    cluster: &mut SimCluster,
    seed: u64,
) -> Result<Outcome, BoxError> {
    for (node, _) in NODES {
        cluster.configure(node, |config| {
            config.listen.console = format!("{}:{PORT}", host(node));
            config.console.url = format!("http://localhost:{PORT}");
        });
        cluster.cut_power(sim, node, 0);
        cluster.restart(sim, node);
    }
    let mut test = GuessingTest {
        stage: Harness { sim, cluster },
        random: ChaCha8Rng::seed_from_u64(seed),
        counts: Counts::default(),
        violations: Vec::new(),
    };
    let request = SetRootPasswordRequest { password: PASSWORD.to_owned(), ..Default::default() };
    test.run_client(async move || Ok(client(1, REQUEST_TIMEOUT)?.send(&request).await?))?;
    test.expect_sign_in(KNOWN_DEVICE, true, "before any guesses")?;
    test.guess(UNKNOWN_DEVICE, 0)?;
    test.expect_sign_in(UNKNOWN_DEVICE, false, "after five failed attempts")?;
    test.expect_sign_in(KNOWN_DEVICE, true, "from a known device")?;
    test.guess(KNOWN_DEVICE, 5)?;
    test.expect_sign_in(KNOWN_DEVICE, false, "after ten failed attempts")?;
    let request = SetClockRequest {
        advance: Some(Duration::from_mins(31).try_into()?),
        ..Default::default()
    };
    test.run_client(async move || Ok(client(1, REQUEST_TIMEOUT)?.send(&request).await?))?;
    test.stage.advance(3_000)?;
    test.expect_sign_in(UNKNOWN_DEVICE, true, "half an hour later")?;
    let GuessingTest { stage, counts, violations, .. } = test;
    Ok(Outcome {
        observations: Observations::default(),
        violations,
        faults: Vec::new(),
        counts,
        simulated: stage.sim.elapsed(),
    })
}
