//! Tests that the check accepts a plateau or a sawtooth, and rejects growth.

use super::*;

/// Returns steps in which all metrics are proportional to `values`.
fn steps(values: [u64; 8]) -> [Step; 8] {
    values.map(|value| Step {
        writes: 0,
        rate: 0.0,
        disk: DiskUse([("db".to_owned(), value << 20)].into()),
        memory_mebibytes: value,
        stop: Stop::Clean,
        start_cpu: Duration::from_millis(value * 50),
        start_time: Duration::from_millis(value * 50),
    })
}

#[test]
fn a_plateau_and_a_sawtooth_are_flat() {
    assert_eq!(check(&steps([10, 50, 90, 100, 100, 101, 99, 103])), Ok(()));
    assert_eq!(check(&steps([50, 100, 50, 100, 100, 50, 50, 100])), Ok(()));
}

#[test]
fn growth_with_the_writes_fails_every_metric() {
    let error = check(&steps([50, 100, 150, 200, 250, 300, 350, 400])).unwrap_err();
    for metric in METRICS {
        assert!(error.contains(metric.name), "{error}");
    }
}

#[test]
fn an_early_peak_does_not_hide_growth() {
    assert!(check(&steps([900, 20, 30, 40, 50, 60, 70, 80])).is_err());
}
