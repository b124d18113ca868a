//! Ends the directory, the source and the destination at every combination of a migration's steps,
//! as a recovery can.

use std::sync::Arc;

use super::*;
use crate::{
    command::{AccountMoved, AccountReleased, MembershipChange, MigrateAccount, ResumeMigration},
    record::{AccountPlacement, Placement},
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

    fn placement(&self) -> AccountPlacement {
        self.directory.account(id()).unwrap().clone()
    }

    fn change(&mut self, change: MembershipChange) {
        let envelope = Envelope { command: Some(change.into()), ..Envelope::default() };
        self.directory.apply(7, 7, &envelope).outcome.into_result().unwrap();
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
    let mut expected = if target.is_empty() { source } else { target };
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
    let mut world = World::new();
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
