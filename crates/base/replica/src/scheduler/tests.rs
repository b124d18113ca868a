//! Tests for input priority and batch limits.

use super::*;

const ZERO_WEIGHT: Weight = Weight { records: 0, bytes: 0 };

/// Runs one batch against queues of the given lengths and returns how many inputs it took from
/// each.
fn run_batch(
    scheduler: &mut BatchScheduler,
    urgent: &mut usize,
    normal: &mut usize,
    weight: Weight,
) -> (usize, usize) {
    let before = (*urgent, *normal);
    loop {
        match scheduler.next(*urgent > 0, *normal > 0) {
            SchedulerStep::Urgent => *urgent -= 1,
            SchedulerStep::Normal => *normal -= 1,
            SchedulerStep::Flush => {
                scheduler.finish_batch();
                return (before.0 - *urgent, before.1 - *normal);
            }
        }
        scheduler.record_input(before.0 != *urgent && before.1 == *normal, weight);
    }
}

#[test]
fn urgent_inputs_are_batched_first() {
    let (mut scheduler, mut urgent, mut normal) = (BatchScheduler::default(), 3, 10);
    assert_eq!(run_batch(&mut scheduler, &mut urgent, &mut normal, ZERO_WEIGHT), (3, 0));
    assert_eq!(run_batch(&mut scheduler, &mut urgent, &mut normal, ZERO_WEIGHT), (0, 10));
    assert_eq!(run_batch(&mut scheduler, &mut urgent, &mut normal, ZERO_WEIGHT), (0, 0));
}

#[test]
fn normal_batch_respects_limits() {
    let (mut scheduler, mut normal) = (BatchScheduler::default(), 10_000);
    for (records, bytes, expected) in
        [(0, 0, 256), (1, 300, 128), (64, 0, 2), (1, 65_536, 4), (900, 0, 1)]
    {
        let weight = Weight { records, bytes };
        assert_eq!(
            run_batch(&mut scheduler, &mut 0, &mut normal, weight),
            (0, expected),
            "{weight:?}"
        );
    }
}

#[test]
fn urgent_input_ends_normal_batch() {
    let mut scheduler = BatchScheduler::default();
    scheduler.record_input(false, ZERO_WEIGHT);
    assert_eq!(scheduler.next(false, true), SchedulerStep::Normal);
    assert_eq!(scheduler.next(true, true), SchedulerStep::Flush);
}

#[test]
fn alternates_under_sustained_load() {
    let (mut scheduler, mut urgent, mut normal) = (BatchScheduler::default(), 1_000, 1_000);
    let each = Weight { records: 1, bytes: 0 };
    for _ in 0..3 {
        assert_eq!(run_batch(&mut scheduler, &mut urgent, &mut normal, each), (128, 0));
        assert_eq!(run_batch(&mut scheduler, &mut urgent, &mut normal, each), (0, 128));
    }
}
