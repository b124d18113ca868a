//! Ends the directory, the source and the destination at every combination of a migration's steps,
//! as a recovery or a backup can, and cancels the migration at every step.

use std::sync::Arc;

use super::*;
use crate::{
    command::{
        AccountMoved, AccountReleased, MembershipChange, MigrateAccount, ResumeMigration,
        StartMigration,
    },
    record::{AccountPlacement, ApplyVersion, Placement},
};

#[derive(Clone)]
struct World {
    directory: DirectoryState,
    source: TestGroup,
    target: TestGroup,
}

impl World {
    fn new() -> Self {
        let mut directory = DirectoryState::default();
        for group in 0..=2 {
            directory.placements.insert(group, Arc::new(Placement { group, ..Default::default() }));
        }
        let placement =
            AccountPlacement { account: ACCOUNT, group: 1, active: true, ..Default::default() };
        let row = (Key::AccountPlacement(ACCOUNT), Some(placement.encode_to_vec().into()));
        let rows = records(origin(GroupId::DIRECTORY), 1, &LocalPlacement::default(), vec![row]);
        directory.apply_record(&rows[0]).unwrap();
        Self { directory, source: source_group(), target: TestGroup::new(2, 0) }
    }

    /// Like [`Self::new`], at the apply version that has requests.
    fn with_requests() -> Self {
        let mut world = Self::new();
        let row = (Key::ApplyVersion(0), Some(ApplyVersion { version: 2 }.encode_to_vec().into()));
        let rows = records(origin(GroupId::DIRECTORY), 2, &LocalPlacement::default(), vec![row]);
        world.directory.apply_record(&rows[0]).unwrap();
        world
    }

    fn placement(&self) -> AccountPlacement {
        self.directory.account(id()).unwrap().clone()
    }

    fn try_change(&mut self, change: MembershipChange) -> Result<VersionedReply, Rejection> {
        let envelope = Envelope { command: Some(change.into()), ..Envelope::default() };
        self.directory.apply(7, 7, &envelope).outcome.into_result()
    }

    fn change(&mut self, change: MembershipChange) {
        self.try_change(change).unwrap();
    }

    fn cancel(&mut self) -> Result<VersionedReply, Rejection> {
        self.try_change(MembershipChange::Move(MigrateAccount { account: ACCOUNT, group: 1 }))
    }

    fn start(&mut self) {
        self.change(MembershipChange::Move(MigrateAccount { account: ACCOUNT, group: 2 }));
    }

    /// Takes the controller's next step. Returns false if there is none.
    fn step(&mut self) -> bool {
        let placement = self.placement();
        let groups = [(1_u32, self.source.state.clone()), (2, self.target.state.clone())];
        let lost =
            ResumeMigration::find(&self.directory, &groups.into_iter().collect(), &placement);
        if let Some(resume) = lost {
            self.change(MembershipChange::Resume(resume));
            return true;
        }
        if let Some(start) = StartMigration::next(&self.directory, &placement, &self.source.state) {
            self.change(MembershipChange::Start(start));
            return true;
        }
        let (account, epoch, arrived) =
            (ACCOUNT, placement.epoch, self.target.state.placement(id()));
        let action = MigrationAction::next(&placement, &self.source.state, arrived);
        match action.filter(|_| placement.previous != 0) {
            None => return false,
            Some(MigrationAction::Fence) => assert!(self.source.step(fence(epoch, 2)).unwrap()),
            Some(MigrationAction::Restart) => {
                self.change(MembershipChange::Resume(ResumeMigration::restart(&placement)));
            }
            Some(MigrationAction::Adopt { after, .. }) => {
                let chunk = chunks(&self.source, epoch, 2).into_iter().find(|c| c.after == after);
                assert!(self.target.step(MigrationStep::Adopt(chunk.unwrap())).unwrap());
            }
            Some(MigrationAction::ReportMoved) => {
                self.change(MembershipChange::Moved(AccountMoved { account, epoch }));
            }
            Some(MigrationAction::Release) if self.source.rows(0).is_empty() => {
                self.change(MembershipChange::Released(AccountReleased { account, epoch }));
            }
            Some(MigrationAction::Release) => {
                let keys = self.source.rows(0).into_iter().take(3).map(|row| row.key).collect();
                self.source
                    .step(MigrationStep::Release(ReleaseAccount { epoch: 0, keys }))
                    .unwrap();
            }
        }
        true
    }

    fn settle(&mut self) {
        assert!((0..30).any(|_| !self.step()), "the migration does not end");
    }
}

/// Checks that the migration ends with one complete copy, if the recovery kept any.
fn check(mut world: World, case: &str) {
    let recovered = Placement { generation_ends: vec![7], ..Placement::default() };
    world.directory.placements.insert(0, Arc::new(recovered));
    let (source, target) = (world.source.users(), world.target.users());
    let was_released = (world.placement().group, world.placement().previous) == (2, 0);
    world.settle();
    if was_released || source.is_empty() && target.is_empty() {
        // Only old disks lack the destination's copy at this point. Nothing more may be deleted,
        // and an incomplete copy may not be served.
        assert_eq!((world.source.users(), world.target.users()), (source, target), "{case}");
        return;
    }
    // A request that survived starts again from the source, unless that has kept its fence.
    let has_restarted = world.placement().epoch > 1 << 32;
    let mut expected = if target.is_empty() || has_restarted { source } else { target };
    if world.placement().group == 1 {
        // The migration was lost. Another one must not use the copy that it left behind.
        world.source.root("later", create_user("later")).unwrap();
        expected = world.source.users();
        world.start();
        world.settle();
    }
    assert_eq!((world.placement().group, world.placement().previous), (2, 0), "{case}");
    assert_eq!((world.target.users(), world.source.rows(0)), (expected, Vec::new()), "{case}");
    world.target.root("last", create_user("last")).unwrap();
}

#[test]
fn migration_ends_wherever_a_recovery_cuts_it() {
    check_every_cut(World::new());
    check_every_cut(World::with_requests());
}

fn check_every_cut(mut world: World) {
    let mut history = vec![world.clone()];
    world.start();
    // This row is in the first chunk, and a recovered source can lack it.
    world.source.root("abe", create_user("abe")).unwrap();
    history.push(world.clone());
    while world.step() {
        history.push(world.clone());
    }
    assert!(history.len() >= 9, "the transfer and the release must have several chunks");
    for (d, World { directory, .. }) in history.iter().enumerate() {
        for (s, World { source, .. }) in history.iter().enumerate() {
            for (t, World { target, .. }) in history.iter().enumerate() {
                let (directory, source, target) =
                    (directory.clone(), source.clone(), target.clone());
                check(World { directory, source, target }, &format!("steps {d}, {s} and {t}"));
            }
        }
    }
}

#[test]
fn group_cannot_start_a_migration_in_the_current_generation() {
    for (generation_ends, epoch) in [(vec![], 1), (vec![7], (1 << 32) + 1), (vec![7], u64::MAX)] {
        let mut world = World::new();
        let directory = Placement { generation_ends, ..Placement::default() };
        world.directory.placements.insert(0, Arc::new(directory));
        world.source.step(fence(epoch, 2)).unwrap();
        assert!(!world.step(), "{epoch}");
    }
}

#[test]
fn only_a_request_can_be_canceled() {
    let mut world = World::with_requests();
    let original = world.placement();
    world.start();
    assert_eq!(world.placement(), AccountPlacement { requested_group: 2, ..original.clone() });
    let delayed = StartMigration::of(&world.directory, &world.placement()).unwrap();
    for _repetition in 0..2 {
        world.cancel().unwrap();
    }
    world.change(MembershipChange::Start(delayed));
    assert_eq!((world.placement(), world.directory.migrations().count()), (original, 0));
    assert!(!world.step());
    world.source.root("dora", create_user("dora")).unwrap();

    world.start();
    while world.step() && world.placement().previous != 0 {
        let before = world.placement();
        let rejection = world.cancel().unwrap_err();
        assert_eq!(rejection.message.contains("cluster recover"), !before.moved, "{rejection:?}");
        world.start();
        assert_eq!(world.placement(), before, "repeating the request has no effect");
    }
    assert_eq!(world.target.users().len(), 4);
}

#[test]
fn start_from_before_a_recovery_has_no_effect() {
    let mut world = World::with_requests();
    world.start();
    let delayed = StartMigration::of(&world.directory, &world.placement()).unwrap();
    let recovered = Placement { generation_ends: vec![7], ..Placement::default() };
    world.directory.placements.insert(0, Arc::new(recovered));
    world.change(MembershipChange::Start(delayed));
    assert_eq!(world.placement().previous, 0);
}

/// A backup reads the three Raft groups in any order, while the directory stays in one phase.
#[test]
fn restored_migration_keeps_the_account() {
    let mut world = World::with_requests();
    world.start();
    let mut history = Vec::new();
    while world.step() {
        history.push(world.clone());
    }
    let expected = world.target.users();
    for phase in
        history.chunk_by(|a, b| a.placement().is_in_transit() == b.placement().is_in_transit())
    {
        for (s, World { source, .. }) in phase.iter().enumerate() {
            for (t, World { target, .. }) in phase.iter().enumerate() {
                let directory = phase[0].directory.clone();
                let mut restored =
                    World { directory, source: source.clone(), target: target.clone() };
                restored.settle();
                assert_eq!(restored.target.users(), expected, "steps {s} and {t}");
                assert_eq!(restored.directory.migrations().count(), 0, "steps {s} and {t}");
            }
        }
    }
}
