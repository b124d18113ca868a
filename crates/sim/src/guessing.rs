//! Browsers guess the root user's password at all nodes, while nodes lose power and are cut off.
//!
//! The promise: every wrong try that was answered counts, up to five for strangers and ten with a known
//! device. After that the right password opens nothing, until thirty minutes have passed.

use std::{cell::Cell, rc::Rc, time::Duration};

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tidegate_proto::{
    cluster::v1::SetClockRequest,
    common::v1::{Consistency, consistency::Mode},
    iam::v1::{GetSignInProfileRequest, SetRootPasswordRequest},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use turmoil::{Sim, net::TcpStream};

use crate::{
    Failure,
    counts::Counts,
    hostile::soon,
    network::{client, host},
    outcome::Outcome,
    plan::NODES,
    stage::Stage,
    workload::Seen,
    world::Cluster,
};

const PORT: u16 = 7403;
const PASSWORD: &str = "the-tide-comes-in-twice";
const PATIENCE: Duration = Duration::from_secs(6);
/// The digits of the device cookies of the root user and of a stranger.
const KNOWN: &str = "a";
const STRANGER: &str = "b";

/// True if the node gives a session, false if it shows the second step.
async fn sign_in(node: u64, device: &str, password: &str) -> Result<bool, Failure> {
    let (form, cookie) =
        (format!("as=root&email=operator@sim.tidegate&password={password}"), device.repeat(64));
    let request = format!(
        "POST /signin HTTP/1.1\r\nhost: localhost:{PORT}\r\norigin: http://localhost:{PORT}\r\n\
         cookie: __Host-tidegate-flow={cookie}; __Host-tidegate-device={cookie}\r\n\
         content-length: {}\r\n\r\n{form}",
        form.len()
    );
    let mut status = [0; 12];
    let asked = async {
        let mut stream = TcpStream::connect((host(node), PORT)).await?;
        stream.write_all(request.as_bytes()).await?;
        stream.read_exact(&mut status).await
    };
    tokio::time::timeout(PATIENCE, asked).await??;
    match &status {
        b"HTTP/1.1 303" => Ok(true),
        b"HTTP/1.1 200" => Ok(false),
        other => Err(String::from_utf8_lossy(other).into_owned().into()),
    }
}

async fn wrong_tries() -> Result<u32, Failure> {
    let consistency = Some(Consistency { mode: Some(Mode::Strong(true)) });
    Ok(client(1, PATIENCE)?
        .send(&GetSignInProfileRequest { consistency, ..Default::default() })
        .await?
        .wrong_tries)
}

struct Story<'a, 'b> {
    stage: Stage<'a, 'b>,
    random: ChaCha8Rng,
    counts: Counts,
    violations: Vec<String>,
}

impl Story<'_, '_> {
    fn ask<T: 'static>(
        &mut self,
        attempt: impl AsyncFn() -> Result<T, Failure> + 'static,
    ) -> Result<T, Failure> {
        self.stage.ask(&format!("asker-{}", self.random.random::<u64>()), soon(attempt))
    }

    fn expect(&mut self, device: &'static str, gets_in: bool, when: &str) -> Result<(), Failure> {
        let node = self.random.random_range(1..=5);
        if self.ask(async move || sign_in(node, device, PASSWORD).await)? != gets_in {
            self.violations
                .push(format!("the right password at n{node} {when}: it gets in is not {gets_in}"));
        }
        Ok(())
    }

    /// Sends three wrong tries at once into a fault. Gives the number that were answered.
    fn round(&mut self, device: &'static str) -> Result<u32, Failure> {
        let (Self { stage, random, counts, .. }, answered) = (self, Rc::new(Cell::new(0)));
        for _ in 0..3 {
            let (node, answered) = (random.random_range(1..=5), Rc::clone(&answered));
            stage.sim.client(format!("guesser-{}", random.random::<u64>()), async move {
                let answer = sign_in(node, device, "wrong").await;
                answered.set(answered.get() + u32::from(answer.is_ok()));
                if answer.is_ok_and(|is_in| is_in) {
                    Err("a wrong password got in".into())
                } else {
                    Ok(())
                }
            });
        }
        stage.pass(random.random_range(0..800))?;
        let struck = random.random_range(1..=5);
        let fault = random.random_range(0..3);
        let down: Vec<u64> =
            (1..=5).filter(|node| fault == 0 || fault == 1 && *node == struck).collect();
        counts.add(if down.is_empty() { "nodes cut off" } else { "power cuts" }, 1);
        stage.isolate(struck, down.is_empty());
        for node in &down {
            stage.cluster.cut_power(stage.sim, *node, 0);
        }
        stage.pass(random.random_range(500..4_000))?;
        stage.isolate(struck, false);
        for node in down {
            stage.cluster.start_again(stage.sim, node);
        }
        stage.pass(6_000)?;
        counts.add("wrong tries answered", answered.get().into());
        Ok(answered.get())
    }

    /// Guesses until the device must have spent its five tries, beside those from `before`.
    fn guess(&mut self, device: &'static str, before: u32) -> Result<(), Failure> {
        let (mut answered, most) = (before, before + 5);
        for _ in 0..30 {
            answered += self.round(device)?;
            let counted = self.ask(wrong_tries)?;
            if !(answered.min(most)..=most).contains(&counted) {
                self.violations
                    .push(format!("{answered} wrong tries were answered, and {counted} count"));
            }
            if answered >= most {
                return Ok(());
            }
        }
        Err("thirty rounds of tries got no five answers".into())
    }
}

/// Plays the story that a seed draws.
pub(crate) fn run(sim: &mut Sim<'_>, cluster: &mut Cluster, seed: u64) -> Result<Outcome, Failure> {
    for (node, _) in NODES {
        cluster.configure(node, |config| {
            config.listen.console = format!("{}:{PORT}", host(node));
            config.console.url = format!("http://localhost:{PORT}");
        });
        cluster.cut_power(sim, node, 0);
        cluster.start_again(sim, node);
    }
    let mut story = Story {
        stage: Stage { sim, cluster },
        random: ChaCha8Rng::seed_from_u64(seed),
        counts: Counts::default(),
        violations: Vec::new(),
    };
    let request = SetRootPasswordRequest { password: PASSWORD.to_owned(), ..Default::default() };
    story.ask(async move || Ok(client(1, PATIENCE)?.send(&request).await?))?;
    story.expect(KNOWN, true, "at first")?;
    story.guess(STRANGER, 0)?;
    story.expect(STRANGER, false, "after five tries")?;
    story.expect(KNOWN, true, "from a known device")?;
    story.guess(KNOWN, 5)?;
    story.expect(KNOWN, false, "after ten tries")?;
    let request = SetClockRequest {
        advance: Some(Duration::from_mins(31).try_into()?),
        ..Default::default()
    };
    story.ask(async move || Ok(client(1, PATIENCE)?.send(&request).await?))?;
    story.stage.pass(3_000)?;
    story.expect(STRANGER, true, "half an hour later")?;
    let Story { stage, counts, violations, .. } = story;
    Ok(Outcome {
        seen: Seen::default(),
        violations,
        faults: Vec::new(),
        counts,
        simulated: stage.sim.elapsed(),
    })
}
