//! The steps of a membership run.

use serde::Deserialize;

/// An action of the operator, or a fault. Admin commands run in the background, and may fail.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Registers a node without starting it.
    Register(u64),
    /// Registers and starts a node.
    Add(u64),
    /// Removes a node from the cluster, and leaves it running.
    Remove(u64),
    /// Changes the voters of all Raft groups.
    Voters(Vec<u64>),
    /// Changes the voters of one Raft group.
    GroupVoters(u32, Vec<u64>),
    /// Changes back to the directory's current voters.
    Cancel,
    /// Transfers leadership to a node.
    Lead(u64),
    /// Moves the account to a Raft group.
    Move(u32),
    /// Runs a recovery with these new voters, on the first of them.
    Recover(Vec<u64>),
    /// Deletes the access key that was created at the start.
    DeleteKey,
    /// Starts a node that was stopped.
    Start(u64),
    /// Kills a node's process.
    Crash(u64),
    /// Stops nodes, which lose their unsynced writes.
    PowerLoss(Vec<u64>),
    /// Waits briefly for a node to store a joint membership, and cuts its power.
    CrashInJointState,
    /// Waits briefly for a node to create a log, and cuts its power before the snapshot arrives.
    CrashNewLearner,
    /// Stops a node permanently.
    Destroy(u64),
    /// Restarts a node with an empty disk.
    NewDisk(u64),
    /// Copies a node's disk.
    CopyDisk(u64),
    /// Restarts a node from its last copy.
    OldDisk(u64),
    /// Holds all of a node's traffic.
    Pause(u64),
    /// Separates these nodes from the others.
    Partition(Vec<u64>),
    /// Ends pauses and partitions, and starts the stopped nodes.
    Heal,
    /// Waits for this many milliseconds.
    Wait(u64),
    /// Waits for a random number of milliseconds, up to this.
    Jitter(u64),
    /// Waits until all admin commands have returned.
    Await,
    /// Waits, for a limited time, until a node has received the directory.
    AwaitDirectory(u64),
    /// Waits, for a limited time, until no group is changing and the running members are ready.
    Settle,
    /// Fails the run unless a write succeeds.
    ExpectWrite,
}

/// The initial cluster and the steps of a run.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The cluster starts with the nodes from 1 to this number, which all vote.
    pub voters: u64,
    pub steps: Vec<Step>,
}
