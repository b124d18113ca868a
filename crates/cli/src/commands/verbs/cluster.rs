//! The `tidegate cluster` commands.

use super::{ArgKind, NO_LIST, Verb, VerbField, f};

const FROM: VerbField = f("link.from_region", "FROM", ArgKind::Required, "Source region");
const TO: VerbField = f("link.to_region", "TO", ArgKind::Required, "Destination region");

const NODE: VerbField = f("id", "NODE", ArgKind::Required, "Node ID");
const TOKEN: VerbField = f("token", "TOKEN", ArgKind::Required, "Consistency token of the change");

verbs! {
    "cluster" "nodes" "List nodes and their addresses"
        Cluster/DescribeCluster [] ("nodes", &["id", "region", "peer_address", "client_address"]);
    "cluster" "groups" "List Raft groups and their voters"
        Cluster/DescribeCluster []
        ("groups", &["id", "region", "voters", "leaving", "changing", "not_joined",
            "catching_up", "apply_version"]);
    "cluster" "register-node" "Register a node's addresses"
        Cluster/RegisterNode [
            f("node.id", "NODE", ArgKind::Required, "Node ID"),
            f("node.region", "REGION", ArgKind::Required, "Node region"),
            f("node.peer_address", "PEER_ADDRESS", ArgKind::Required,
                "Address for other nodes (host:port)"),
            f("node.client_address", "CLIENT_ADDRESS", ArgKind::Required,
                "Address for clients (host:port)"),
        ] NO_LIST;
    "cluster" "change-voters"
        "Change the voters of Raft groups\n\nWaits until the new voters have taken over. Exits \
         with 3 if the change is still pending after --timeout."
        Cluster/ChangeVoters [
            f("voters", "VOTERS", ArgKind::Required, "Node IDs in any regions, such as 1,2,6"),
            f("groups", "groups", ArgKind::Option,
                "Raft groups to change, such as 0,3 [default: all]"),
            f("home_region", "home", ArgKind::Option,
                "Region in which the leaders prefer to be [default: unchanged]"),
        ] NO_LIST;
    "cluster" "members" "List nodes and their membership state"
        Membership/DescribeMembership []
        ("nodes", &["id", "region", "state", "voter_of", "role"]);
    "cluster" "set-spare"
        "Let a node replace a dead voter automatically\n\nThe node must be a read replica in the \
         voter's region, and have the sealing key. `tidegate doctor` checks that it can be used."
        Membership/SetSpare [
            f("node", "NODE", ArgKind::Required, "Node ID"),
            f("replace_after", "after", ArgKind::Option,
                "How long a voter must be dead, such as 1h [default: 10m]"),
            f("spare", "undo", ArgKind::NegatedFlag, "Make it an ordinary read replica again"),
        ] NO_LIST;
    "cluster" "migrations" "List account migrations and what they are waiting for"
        Membership/DescribeMembership []
        ("migrations", &["account_id", "from", "to", "moved", "cancelable", "waiting_for"]);
    "cluster" "drain" "Take a node out of service for maintenance"
        Membership/DrainNode [
            NODE,
            f("end", "undo", ArgKind::Flag, "Return the node to service"),
        ] NO_LIST;
    "cluster" "decommission"
        "Retire a node, whether it is running or lost\n\nWaits until it has handed over its votes \
         and local records and has left the cluster, and then removes it from the `admin` \
         directory. Exits with 3 if it is still leaving after --timeout; repeat the command to \
         keep waiting."
        Membership/RetireNode [
            NODE,
            f("replacement", "replacement", ArgKind::Option, "Node that replaces it as a voter"),
        ] NO_LIST;
    "cluster" "transfer-leader"
        "Transfer Raft leadership to a voter\n\nIt keeps the leadership until it fails, is \
         drained or reaches fewer voters than another. To move the home region, use \
         `change-voters --home`."
        Membership/TransferLeader [
            NODE,
            f("groups", "groups", ArgKind::Option,
                "Raft groups to transfer, such as 0,3 [default: all that it votes in]"),
        ] NO_LIST;
    "cluster" "reset-time"
        "Move a Raft group's time back to its voters' clocks\n\nUse this after correcting clocks \
         that were ahead. Sessions that expired by the group's time or were issued with a future \
         time become invalid."
        Membership/ResetGroupTime [
            f("group", "GROUP", ArgKind::Required, "Raft group ID; 0 is the directory"),
        ] NO_LIST;
    "cluster" "add-group" "Add a Raft group for accounts"
        Membership/AddGroup [
            f("voters", "VOTERS", ArgKind::Required,
                "Node IDs, such as 4,5,6; the region of the first is the home region"),
        ] NO_LIST;
    "cluster" "migrate-account"
        "Migrate an account to another Raft group\n\nWaits until the account has moved. Exits \
         with 3 if it has not after --timeout. To cancel a migration that has not started, name \
         the old group."
        Membership/MigrateAccount [
            f("account_id", "ACCOUNT", ArgKind::Required, "12-digit account ID"),
            f("group", "GROUP", ArgKind::Required, "Destination Raft group ID"),
        ] NO_LIST;
    "cluster" "recover"
        "Recover Raft groups that have permanently lost quorum\n\nRebuilds them from the \
         surviving nodes' data. Prints the plan and the possible data loss; pass --yes to execute \
         it."
        Membership/RecoverCluster [
            f("voters", "VOTERS", ArgKind::Required,
                "New voters: reachable nodes, such as 4,5,6"),
            f("execute", "yes", ArgKind::Flag, "Execute the recovery"),
            f("plan", "recovery-key", ArgKind::LocalFile,
                "Private recovery key, which signs the plan and replaces an access key"),
            f("without_sealing_key", "without-sealing-key", ArgKind::Flag,
                "Accept new voters that lack the sealing key; existing access keys stop working"),
        ] NO_LIST;
    "cluster" "set-issuing"
        "Set whether sessions issued by a node are accepted\n\nWithout --allowed, the node's \
         sessions are rejected."
        Cluster/SetIssuing [
            NODE,
            f("allowed", "allowed", ArgKind::Flag, "Accept the node's sessions"),
            f("everywhere", "everywhere", ArgKind::Flag,
                "Accept a non-voter's sessions on all nodes; secure it like a voter"),
        ] NO_LIST;
    "cluster" "revoke-node"
        "Permanently revoke a compromised node\n\nIts sessions become invalid, and other nodes \
         reject its messages. Its quarantines stay in effect, except in the operator's account. \
         The node is also removed, unless it must first be replaced as a voter."
        Cluster/SetIssuing [
            NODE,
            f("revoke", "yes", ArgKind::RequiredFlag, "Confirm; this cannot be undone"),
        ] NO_LIST;
    "cluster" "links" "List injected network faults (development mode)"
        Cluster/ListLinks []
        ("links", &["from_region", "to_region", "delay", "delay_max", "sigma", "loss",
            "duplication", "reordering", "frozen", "partitioned"]);
    "cluster" "set-link" "Inject one-way network faults between regions (development mode)"
        Cluster/SetLink [
            FROM,
            TO,
            f("link.delay", "delay", ArgKind::Option, "One-way delay, such as 40ms"),
            f("link.delay_max", "delay-max", ArgKind::Option,
                "Use a uniform delay between --delay and this value"),
            f("link.sigma", "sigma", ArgKind::Option,
                "Use a log-normal delay around --delay with this sigma"),
            f("link.loss", "loss", ArgKind::Option, "Fraction of messages to drop, 0 to 1"),
            f("link.duplication", "duplication", ArgKind::Option,
                "Fraction of messages to duplicate, 0 to 1"),
            f("link.reordering", "reordering", ArgKind::Option,
                "Fraction of messages to reorder, 0 to 1"),
            f("link.frozen", "frozen", ArgKind::Flag,
                "Queue all messages until the link is set again"),
            f("link.partitioned", "partitioned", ArgKind::Flag,
                "Drop all messages until the link is set again"),
        ] NO_LIST;
    "cluster" "partition" "Partition a region from all others (development mode)"
        Cluster/SetLink [
            f("link.from_region", "REGION", ArgKind::Required, "Region to partition"),
        ] NO_LIST;
    "cluster" "heal" "Heal partitions (development mode)"
        Cluster/SetLink [
            f("link.from_region", "REGION", ArgKind::Optional,
                "Region to reconnect [default: all]"),
        ] NO_LIST;
    "cluster" "clear-links" "Remove all injected network faults (development mode)"
        Cluster/ClearLinks [] NO_LIST;
    "cluster" "node" "Show the status of one node" Cluster/DescribeNode [] NO_LIST;
    "cluster" "set-propagation" "Set the propagation delay model (development mode)"
        Cluster/SetPropagationModel [
            f("model", "MODEL", ArgKind::Required,
                "none, instant, fixed:500ms, aws-like, google-like or worst-legal-order"),
            f("seed", "seed", ArgKind::Option, "Seed for the random delays"),
        ] NO_LIST;
    "cluster" "freeze" "Pause propagation on the nodes selected by --at (development mode)"
        Cluster/FreezePropagation [] NO_LIST;
    "cluster" "thaw" "Resume propagation (development mode)" Cluster/ThawPropagation [] NO_LIST;
    "cluster" "hold" "Hold back a change on the nodes selected by --at (development mode)"
        Cluster/HoldChange [TOKEN] NO_LIST;
    "cluster" "release" "Release held changes up to a consistency token (development mode)"
        Cluster/ReleaseChange [TOKEN] NO_LIST;
    "cluster" "set-clock" "Adjust the cluster's clock (development mode)"
        Cluster/SetClock [
            f("advance", "advance", ArgKind::Option, "Advance the clock, such as by 2h"),
            f("freeze", "freeze", ArgKind::Flag, "Stop the clock"),
            f("thaw", "thaw", ArgKind::Flag, "Resume the clock from its current time"),
        ] NO_LIST;
    "cluster" "held" "List changes that have arrived but are not yet visible"
        Cluster/ListHeldChanges [] ("changes", &["summaries", "principal", "due", "held"]);
}
