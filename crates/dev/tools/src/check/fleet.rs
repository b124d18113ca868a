//! The checker's connections to the nodes, and the violations that it can inject to prove that it
//! detects them.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidegate_cli::{
    BoxError,
    profile::{self, Profile, endpoints},
};
use tidegate_client::{Client, Retries};
use tidegate_history::log::{ReadConsistency, State, WriteId};

/// Timeout for one attempt of a call.
pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// A node under test.
#[derive(Clone, Debug)]
pub(crate) struct FleetNode {
    /// Node ID.
    pub(crate) number: u64,
    /// Node name, such as `n1`.
    pub(crate) name: String,
    pub(crate) region: String,
    client: Client,
}

impl FleetNode {
    /// Returns a client with an empty session and no retries.
    pub(crate) fn client(&self) -> Client {
        self.client.session()
    }
}

/// A consistency violation that the checker injects between the cluster and its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum InjectedViolation {
    /// Return old state for a read with a token
    StaleRead,
    /// Silently undo an acknowledged write
    LostWrite,
    /// Return the previous state after a node has shown a deny
    VanishingDeny,
    /// Apply each change set as two
    SplitChangeSet,
    /// Drop the changes that a watch reports for one user
    SkippedChange,
}

/// Earlier read results to replay, by register and, where needed, by node.
#[derive(Debug, Default)]
struct InjectionState {
    first: BTreeMap<u32, State>,
    allowed: BTreeMap<(u64, u32), State>,
    denied: BTreeMap<(u64, u32), WriteId>,
    injected: u32,
}

/// The nodes under test.
#[derive(Debug)]
pub(crate) struct Fleet {
    /// The nodes, in profile order.
    pub(crate) nodes: Vec<FleetNode>,
    /// The violation to inject, if any.
    pub(crate) violation: Option<InjectedViolation>,
    injection: Mutex<InjectionState>,
}

/// Maximum number of injections per run: enough to be detected while keeping the report readable.
const MAX_INJECTIONS: u32 = 5;
/// Maximum number of concurrent writes.
const MAX_WRITES_IN_FLIGHT: WriteId = 32;

impl Fleet {
    /// Connects to the profile's nodes that match `at` (a node or region), or to all of them if it
    /// is empty.
    pub(crate) async fn connect(
        profile: &Profile,
        at: &str,
        violation: Option<InjectedViolation>,
    ) -> Result<Self, BoxError> {
        let mut nodes = Vec::new();
        for (index, endpoint) in endpoints(profile, at)?.into_iter().enumerate() {
            let client = profile::connect(profile, &endpoint.node).await?;
            let retries =
                Retries { max_attempts: 1, attempt_timeout: ATTEMPT_TIMEOUT, ..Retries::default() };
            let number = endpoint.node.trim_start_matches('n').parse();
            nodes.push(FleetNode {
                // Use the index for node names that are not numeric.
                number: number.unwrap_or(1_000 + index as u64),
                name: endpoint.node.clone(),
                region: endpoint.region.clone(),
                client: client.with_retries(retries),
            });
        }
        Ok(Self { nodes, violation, injection: Mutex::default() })
    }

    /// Returns the distinct regions.
    pub(crate) fn regions(&self) -> Vec<String> {
        let mut regions: Vec<String> = self.nodes.iter().map(|n| n.region.clone()).collect();
        regions.sort();
        regions.dedup();
        regions
    }

    /// Returns the state to record for a read, which differs from `state` only if a violation is
    /// injected.
    pub(crate) fn filter_read(
        &self,
        node: u64,
        register: u32,
        (state, denies): (State, bool),
        consistency: &ReadConsistency,
    ) -> State {
        let Some(violation) = self.violation else { return state };
        let mut injection = self.injection.lock();
        let written = matches!(state, State::WrittenBy(_));
        let first = injection.first.get(&register).cloned();
        if written && first.is_none() {
            injection.first.insert(register, state.clone());
        }
        let forged = match (violation, consistency, &state) {
            // Inject only if the tokens certainly cover the current write, so that the result is a
            // real violation.
            (InjectedViolation::StaleRead, ReadConsistency::AtLeast(ids), State::WrittenBy(id)) => {
                first.filter(|_| {
                    ids.iter().any(|token| token == id || *token > id + MAX_WRITES_IN_FLIGHT)
                })
            }
            (InjectedViolation::VanishingDeny, _, State::WrittenBy(id)) if denies => {
                // Hide the deny the second time that this node returns it.
                let is_repeat = injection.denied.insert((node, register), *id) == Some(*id);
                let before = injection.allowed.get(&(node, register)).cloned();
                before.filter(|_| is_repeat)
            }
            _ => None,
        };
        if written && !denies {
            injection.allowed.insert((node, register), state.clone());
        }
        match forged {
            Some(forged) if forged != state && injection.injected < MAX_INJECTIONS => {
                injection.injected += 1;
                forged
            }
            _ => state,
        }
    }

    /// Returns whether a write that was just acknowledged should be silently undone.
    pub(crate) fn should_lose_write(&self) -> bool {
        let mut injection = self.injection.lock();
        let loses = self.violation == Some(InjectedViolation::LostWrite)
            && injection.injected < MAX_INJECTIONS;
        injection.injected += u32::from(loses);
        loses
    }
}
