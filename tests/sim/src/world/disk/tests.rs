//! Runs the real engine under the disk's faults, without a node.

use rand::SeedableRng;

use super::*;

fn open_disk(seed: u64) -> Arc<SimDisk> {
    let disk = Arc::new(SimDisk::new(1, NodeBug::None, ChaCha8Rng::seed_from_u64(seed)));
    Arc::clone(&disk).open().unwrap();
    disk
}

fn disk_with_rows() -> Arc<SimDisk> {
    let disk = open_disk(0);
    let mut batch = Batch::of(Tree::Record, "k", "value");
    batch.put(Tree::Clock, "o", "12345678");
    disk.apply(&batch).unwrap();
    disk
}

/// Writes and deletes rows, and syncs some of the batches.
fn write(disk: &SimDisk, random: &mut ChaCha8Rng) -> Result<(), StoreError> {
    for _ in 0..random.random_range(0..60) {
        let tree = if random.random() { Tree::Log } else { Tree::Record };
        let value = vec![random.random::<u8>(); random.random_range(0..2_000)];
        let mut batch = Batch::of(tree, vec![random.random_range(0..16u8)], value);
        batch.delete(tree, vec![random.random_range(0..32u8)]);
        disk.apply(&batch)?;
        if random.random() {
            disk.sync()?;
        }
    }
    Ok(())
}

#[test]
fn a_power_failure_at_any_step_keeps_what_was_synced() {
    let (mut failed_starts, mut lost) = (0, 0);
    for seed in 0..40 {
        let disk = open_disk(seed);
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        for _ in 0..30 {
            disk.device.lock().power = Power::FailsAfter(random.random_range(0..120));
            let result = Arc::clone(&disk).open().inspect_err(|_| failed_starts += 1);
            let result = result.and_then(|_| write(&disk, &mut random));
            assert_eq!(result.is_err(), disk.has_power_failed(), "seed {seed}: {result:?}");
            lost += disk.lose_power(random.random_range(0..3));
            assert_eq!(disk.verify(), Ok(()), "seed {seed}");
        }
    }
    assert!(failed_starts > 0 && lost > 0);
}

#[test]
fn file_damage_is_detected_or_harmless() {
    let mut detected = 0;
    for seed in 0..300 {
        let disk = open_disk(seed);
        write(&disk, &mut ChaCha8Rng::seed_from_u64(seed)).unwrap();
        disk.arm_file_damage();
        disk.lose_power(0);
        assert_eq!(disk.verify(), Ok(()), "seed {seed}");
        detected += u32::from(Arc::clone(&disk).open().is_err());
    }
    assert!(detected > 100, "{detected}");
}

#[test]
fn a_lost_sync_is_a_violation() {
    let disk = disk_with_rows();
    disk.reference.sync().unwrap();
    disk.lose_power(0);
    assert_eq!(disk.verify(), Err("n1 recovered other rows than it had synced".to_owned()));
}

#[test]
fn setting_an_intact_store_aside_is_a_violation() {
    let disk = disk_with_rows();
    disk.set_aside("1-evicted", &Batch::of(Tree::Local, "kept", "row")).unwrap();
    assert_eq!(disk.verify(), Ok(()));
    let engine = Arc::clone(&disk).open().unwrap();
    assert_eq!(engine.get(Tree::Record, b"k"), Ok(None));
    assert_eq!(engine.get(Tree::Local, b"kept"), Ok(Some("row".into())));
    disk.set_aside("2-damaged", &Batch::default()).unwrap();
    assert_eq!(disk.verify(), Err("n1 set an intact store aside as `2-damaged`".to_owned()));
}

#[test]
fn a_failed_sync_loses_its_data() {
    let disk = disk_with_rows();
    disk.arm_sync_failure(true);
    assert!(matches!(disk.sync(), Err(StoreError::Io(_))));
    assert!(matches!(disk.sync(), Err(StoreError::Io(_))));
    assert_eq!(disk.lose_power(usize::MAX), 1);
}

#[test]
fn corrupt_row_stays_corrupt_until_overwritten() {
    let disk = disk_with_rows();
    disk.sync().unwrap();
    assert!(disk.corrupt_row(0));
    assert_ne!(disk.get(Tree::Record, b"k").unwrap().unwrap(), "value");
    assert!(disk.corrupt_row(1));
    let all = disk.scan(Tree::Clock, Bound::Unbounded, Bound::Unbounded, 9);
    assert!(matches!(all, Err(StoreError::Corrupt(_))));
    disk.apply(&Batch::of(Tree::Clock, "o", "12345679")).unwrap();
    assert_eq!(disk.get(Tree::Clock, b"o").unwrap().unwrap(), "12345679");
}
