//! Tests for scenario parsing and validation.

use super::*;

fn read(text: &str) -> Result<Scenario, ScenarioError> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("scenario.toml");
    fs::write(&path, text).unwrap();
    Scenario::read(&path)
}

#[test]
fn parses_scenario() {
    let scenario =
        read("world = 'pure'\n[cluster]\nnodes = [3, 2]\n[faults.weights]\ncrash = 2").unwrap();
    assert_eq!(scenario.world, Some(WorldKind::Pure));
    assert_eq!(scenario.cluster.nodes, Some(vec![3, 2]));
    assert_eq!(scenario.weights(&["pause", "crash"]).unwrap(), Some(vec![0, 2]));
    assert!(scenario.weights(&["pause"]).unwrap_err().to_string().contains("`crash`"));
    assert_eq!(read("").unwrap().weights(&["pause"]).unwrap(), None, "the seed picks the weights");
}

#[test]
fn rejects_invalid_scenarios() {
    for (text, expected) in [
        ("second = 4", "failed to parse"),
        ("seconds = 0", "`seconds` must be between 1 and"),
        ("[cluster]\nnodes = []", "`cluster.nodes`"),
        ("[cluster]\nnodes = [0]", "`cluster.nodes`"),
        ("[messages]\nloss = 1.5", "`messages.loss`"),
        ("[workload]\nkeys = 0", "`workload.keys`"),
    ] {
        let error = read(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
    assert!(matches!(Scenario::read(Path::new("/nowhere")), Err(ScenarioError::Read { .. })));
}
