//! Cases for the planner. Each changes a cluster in which n3 has just died.

use prost::Message;
use tidegate_model::{
    Key,
    record::{ApplyVersion, SigningKey, node_state},
};
use tidegate_proto::peer::v1::{Silence, VoterHealth};
use tidegate_replica::{Dot, Origin, Record, Stamp};

use super::*;

const DELAY_MS: u64 = 60_000;
const DELAY: Duration = Duration::from_millis(DELAY_MS);
const SWAP: Option<Step> = Some(Step::Begin { spare: 7, voter: 3 });

/// The directory has the voters n1 to n3, and g1 has n4 to n6. The spares are n7 and n8.
struct World {
    nodes: BTreeMap<u64, Node>,
    placements: Vec<Placement>,
    revoked: Vec<u64>,
    statuses: Statuses,
    proved: Vec<u64>,
}

type Change = fn(&mut World);

fn put(directory: &mut DirectoryState, key: &Key, value: &impl Message) {
    let origin = Origin::Group { group: GroupId::DIRECTORY, generation: 0 };
    let record = Record {
        key: key.encode(),
        value: Some(value.encode_to_vec().into()),
        stamp: Stamp { epoch: 0, revision: 1 },
        dot: Dot { origin, sequence: 1 },
    };
    directory.apply_record(&record).unwrap();
}

impl World {
    fn new() -> Self {
        let node = |id| Node {
            id,
            region: "a".to_owned(),
            apply_version_max: 2,
            spare: (id >= 7).then_some(Spare { replace_after: DELAY_MS, replaces: 0 }),
            ..Node::default()
        };
        let mut world = Self {
            nodes: (1..=8).map(|id| (id, node(id))).collect(),
            placements: vec![
                Placement::new(0, "a".to_owned(), vec![1, 2, 3]),
                Placement::new(1, "a".to_owned(), vec![4, 5, 6]),
            ],
            revoked: Vec::new(),
            statuses: Statuses::new(),
            proved: vec![7, 8],
        };
        (1..=8).for_each(|id| world.start(id));
        world.kill(3);
        world
    }

    fn start(&mut self, node: u64) {
        for status in self.statuses.values_mut() {
            status.silences.retain(|silence| silence.node != node);
        }
        let status = ReadVoterStatusResponse {
            health: Some(VoterHealth { available: vec![0, 1], ..VoterHealth::default() }),
            version: "1".to_owned(),
            ready_spare: true,
            ..ReadVoterStatusResponse::default()
        };
        self.statuses.insert(node, status);
    }

    fn kill(&mut self, node: u64) {
        self.statuses.remove(&node);
        for status in self.statuses.values_mut() {
            status.silences.push(Silence { node, millis: DELAY_MS });
        }
    }

    fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    fn status(&mut self, id: u64) -> &mut ReadVoterStatusResponse {
        self.statuses.get_mut(&id).unwrap()
    }

    fn change_voters(&mut self, group: usize, voters: &[u64]) {
        self.placements[group] = self.placements[group].clone().changing_to(voters.to_vec());
    }

    fn set_voters(&mut self, group: u32, voters: &[u64]) {
        self.placements[group as usize] = Placement::new(group, "a".to_owned(), voters.to_vec());
    }

    fn plan(&self, planner: &mut Planner, now: Duration) -> Option<Step> {
        let mut directory = DirectoryState::default();
        put(&mut directory, &Key::ApplyVersion(0), &ApplyVersion { version: 2 });
        for node in self.nodes.values() {
            put(&mut directory, &Key::Node(node.id), node);
        }
        for placement in &self.placements {
            put(&mut directory, &Key::Placement(placement.group), placement);
        }
        for &node in &self.revoked {
            let key = SigningKey { node, revoked: true, ..SigningKey::default() };
            put(&mut directory, &Key::SigningKey(node, 0), &key);
        }
        let has_keys = |spare| self.proved.contains(&spare);
        let statuses = &self.statuses;
        planner.next_step(&Observation {
            directory: &directory,
            statuses,
            has_keys: &has_keys,
            now,
        })
    }

    /// Returns the step after the world has stayed the same for the delay.
    fn plan_after_delay(&self) -> Option<Step> {
        let mut planner = Planner::default();
        self.plan(&mut planner, Duration::ZERO);
        self.plan(&mut planner, DELAY)
    }
}

fn changed(change: Change) -> World {
    let mut world = World::new();
    change(&mut world);
    world
}

/// The conditions that prevent a swap, and also restart the timer.
const INTERRUPTIONS: [(&str, Change); 10] = [
    ("the voter returns", |w| w.start(3)),
    ("only the leader cannot reach it", |w| w.status(2).silences.clear()),
    ("only the leader can reach it", |w| drop(w.statuses.insert(3, w.statuses[&1].clone()))),
    ("there is no quorum", |w| w.kill(2)),
    ("the voter is drained", |w| w.node(3).state = node_state::DRAINING),
    ("another node is drained", |w| w.node(8).state = node_state::DRAINING),
    ("a voter has a new apply version", |w| w.node(5).apply_version_max = 3),
    ("a voter has a new build", |w| w.status(5).version = "2".to_owned()),
    ("other voters are changing", |w| w.change_voters(1, &[4])),
    ("the voter is revoked", |w| w.revoked.push(3)),
];

#[test]
fn a_new_leader_waits_for_the_whole_delay() {
    let (world, mut planner) = (World::new(), Planner::default());
    assert_eq!(world.plan(&mut planner, 5 * DELAY), None);
    assert_eq!(world.plan(&mut planner, 5 * DELAY + DELAY / 2), None);
    assert_eq!(world.plan(&mut planner, 6 * DELAY), SWAP);
}

#[test]
fn an_interruption_prevents_a_swap_and_restarts_the_timer() {
    for (case, change) in INTERRUPTIONS {
        assert_eq!(changed(change).plan_after_delay(), None, "{case}");
        let (world, mut planner) = (World::new(), Planner::default());
        world.plan(&mut planner, Duration::ZERO);
        changed(change).plan(&mut planner, DELAY / 2);
        assert_eq!(world.plan(&mut planner, DELAY), None, "{case}");
        assert_eq!(world.plan(&mut planner, 2 * DELAY), SWAP, "{case}");
    }
}

#[test]
fn each_raft_group_of_the_voter_must_agree_and_have_a_quorum() {
    let cases: [(&str, Change); 5] = [
        ("n2 heard it between two passes", |w| w.status(2).silences[0].millis = 1),
        ("n2 has not caught up", |w| w.status(2).health = Some(VoterHealth::default())),
        ("it is a sole voter", |w| w.set_voters(1, &[3])),
        ("its other group has no quorum", |w| {
            w.set_voters(1, &[3, 4, 5]);
            w.kill(4);
        }),
        ("a minority still reaches it", |w| {
            w.set_voters(0, &[1, 2, 3, 4, 5]);
            w.status(5).silences.clear();
        }),
    ];
    for (case, change) in cases {
        assert_eq!(changed(change).plan_after_delay(), None, "{case}");
    }
}

#[test]
fn replaces_voters_of_other_raft_groups_after_those_of_the_directory() {
    let mut world = World::new();
    world.set_voters(0, &[4, 5, 6]);
    world.set_voters(1, &[1, 2, 3]);
    assert_eq!(world.plan_after_delay(), SWAP);
    world.kill(6);
    assert_eq!(world.plan_after_delay(), Some(Step::Begin { spare: 7, voter: 6 }));
}

#[test]
fn skips_an_unusable_spare() {
    let cases: [(&str, Change); 9] = [
        ("dead", |w| w.kill(7)),
        ("stale", |w| w.status(7).ready_spare = false),
        ("no proof", |w| w.proved.retain(|node| *node != 7)),
        ("another region", |w| w.node(7).region = "b".to_owned()),
        ("another build", |w| w.status(7).version = "2".to_owned()),
        ("a longer delay", |w| w.node(7).spare.as_mut().unwrap().replace_after += 1),
        ("leaving", |w| w.node(7).state = node_state::LEAVING),
        ("revoked", |w| w.revoked.push(7)),
        ("removed", |w| drop(w.nodes.remove(&7))),
    ];
    for (case, change) in cases {
        let expected = Step::Begin { spare: 8, voter: 3 };
        assert_eq!(changed(change).plan_after_delay(), Some(expected), "{case}");
    }
}

#[test]
fn ends_a_swap_before_it_begins_another() {
    let finish = Some(Step::Finish { spare: 7, voter: 3 });
    let cancel = Some(Step::Cancel { spare: 7, voter: 3 });
    let cases: [(&str, Change, Option<Step>); 6] = [
        ("another voter dies", |w| w.kill(6), None),
        ("the voter returns early", |w| w.start(3), None),
        ("the spare dies", |w| w.kill(7), cancel),
        ("the spare is revoked", |w| w.revoked.push(7), cancel),
        ("the change completes", |w| w.set_voters(0, &[1, 2, 7]), finish),
        (
            "the change completes, and the voter returns",
            |w| {
                w.set_voters(0, &[1, 2, 7]);
                w.start(3);
            },
            finish,
        ),
    ];
    for (case, change, expected) in cases {
        let mut world = World::new();
        world.change_voters(0, &[1, 2, 7]);
        world.node(7).spare = Some(Spare { replace_after: DELAY_MS, replaces: 3 });
        change(&mut world);
        assert_eq!(world.plan_after_delay(), expected, "{case}");
    }
}
