//! Tests that the link model is deterministic and rejects invalid parameters.

use super::*;

fn region(name: &str) -> RegionName {
    RegionName::new(name).unwrap()
}

fn unreliable_link() -> Link {
    Link {
        delay: Delay::LogNormal { median: Duration::from_millis(40), sigma: 0.5 },
        loss: 0.2,
        duplication: 0.2,
        reordering: 0.5,
        ..Link::default()
    }
}

fn verdicts(seed: u64) -> Vec<LinkVerdict> {
    let model = LinkModel::new(seed);
    model.set(region("a"), region("b"), unreliable_link()).unwrap();
    (0..200).map(|_| model.verdict(&region("a"), &region("b"))).collect()
}

#[test]
fn verdicts_are_deterministic() {
    assert_eq!(verdicts(7), verdicts(7));
    assert_ne!(verdicts(7), verdicts(8));
}

#[test]
fn produces_loss_duplication_and_reordering() {
    let verdicts = verdicts(7);
    assert!(verdicts.contains(&LinkVerdict::Lost));
    assert!(
        verdicts
            .iter()
            .any(|v| matches!(v, LinkVerdict::Deliver { delays: after, .. } if after.len() == 2))
    );
    assert!(verdicts.iter().any(|v| matches!(v, LinkVerdict::Deliver { ordered: false, .. })));
}

#[test]
fn partition_and_freeze_are_directional() {
    let model = LinkModel::new(1);
    model.set(region("a"), region("b"), Link { partitioned: true, ..Link::default() }).unwrap();
    model.set(region("b"), region("a"), Link { frozen: true, ..Link::default() }).unwrap();
    assert_eq!(model.verdict(&region("a"), &region("b")), LinkVerdict::Lost);
    assert_eq!(model.verdict(&region("b"), &region("a")), LinkVerdict::Held);
    assert!(matches!(model.verdict(&region("a"), &region("c")), LinkVerdict::Deliver { .. }));
    model.clear();
    assert!(matches!(model.verdict(&region("a"), &region("b")), LinkVerdict::Deliver { .. }));
}

#[test]
fn rejects_invalid_parameters() {
    let model = LinkModel::new(1);
    for bad in [
        Link { loss: 1.5, ..Link::default() },
        Link { duplication: f64::NAN, ..Link::default() },
        Link { reordering: -0.1, ..Link::default() },
        Link::delayed(Duration::from_secs(61)),
        Link {
            delay: Delay::Uniform(Duration::from_secs(2), Duration::from_secs(1)),
            ..Link::default()
        },
    ] {
        assert!(model.set(region("a"), region("b"), bad).is_err());
    }
    assert!(model.links().is_empty());
}
