//! Scheduling, backoff and metrics of the runner, on a paused clock.

use parking_lot::Mutex;
use tokio::time::Instant;

use super::*;

struct TestNode {
    started: Instant,
    view: watch::Sender<u64>,
    groups: watch::Sender<()>,
    peers: watch::Sender<()>,
    has_log: Mutex<bool>,
    metrics: Metrics,
    pass_duration: Duration,
    /// The start of each pass, in milliseconds.
    passes: Mutex<Vec<u128>>,
}

impl Environment for TestNode {
    fn events(&self) -> Events {
        Events {
            view: self.view.subscribe(),
            groups: self.groups.subscribe(),
            peers: self.peers.subscribe(),
        }
    }

    fn has_log(&self) -> bool {
        *self.has_log.lock()
    }

    fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    fn now(&self) -> UnixMillis {
        UnixMillis(u64::try_from(self.started.elapsed().as_millis()).unwrap())
    }
}

/// Returns each result in turn (`None` is an error), and then `Done`.
struct Scripted(std::vec::IntoIter<Option<Requeue>>);

impl Controller<TestNode> for Scripted {
    const NAME: &'static str = "scripted";
    const VOTERS_ONLY: bool = true;
    const DEBOUNCE: Duration = ms(20);
    const RETRY_DELAY: Duration = ms(100);

    async fn reconcile(&mut self, node: &TestNode) -> Result<Requeue, ControllerError> {
        node.passes.lock().push(node.started.elapsed().as_millis());
        sleep_unless_zero(node.pass_duration).await;
        self.0.next().unwrap_or(Some(Requeue::Done)).ok_or(ControllerError::GossipStopped)
    }
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[derive(Clone, Copy)]
enum Event {
    View,
    Leader,
    Peers,
    HasLog(bool),
}

fn voter() -> TestNode {
    TestNode {
        started: Instant::now(),
        view: watch::Sender::new(0),
        groups: watch::Sender::new(()),
        peers: watch::Sender::new(()),
        has_log: Mutex::new(true),
        metrics: Metrics::new(),
        pass_duration: Duration::ZERO,
        passes: Mutex::default(),
    }
}

/// Runs a script while `events` happen, and checks when the passes start. Returns the metrics.
async fn check(
    node: TestNode,
    script: Vec<Option<Requeue>>,
    events: &[(u64, Event)],
    expected: &[u128],
) -> String {
    let publish = async {
        for (at, event) in events {
            tokio::time::sleep_until(node.started + ms(*at)).await;
            match event {
                Event::View => node.view.send_modify(|version| *version += 1),
                Event::Leader => node.groups.send_replace(()),
                Event::Peers => node.peers.send_replace(()),
                Event::HasLog(has_log) => {
                    *node.has_log.lock() = *has_log;
                    node.groups.send_replace(());
                }
            }
        }
    };
    let controller = timeout(ms(10_000), run(Scripted(script.into_iter()), &node));
    let _ = futures::future::join(controller, publish).await;
    assert_eq!(*node.passes.lock(), expected);
    node.metrics.encode_text()
}

#[tokio::test(start_paused = true)]
async fn done_ends_the_controller() {
    let script = vec![Some(Requeue::Done), Some(Requeue::NOW)];
    check(voter(), script, &[(50, Event::View)], &[0]).await;
}

#[tokio::test(start_paused = true)]
async fn fixed_delays_ignore_events() {
    let script = vec![Some(Requeue::After(ms(500))), Some(Requeue::NOW)];
    check(voter(), script, &[(50, Event::View)], &[0, 500, 500]).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_chosen_events_wake_a_controller() {
    let events = [(100, Event::View), (200, Event::Leader), (300, Event::Peers)];
    let cases: [(bool, bool, &[u128]); 4] = [
        (false, false, &[0]),
        (true, false, &[0, 120, 220]),
        (false, true, &[0, 320]),
        (true, true, &[0, 120, 220, 320]),
    ];
    for (view, peers, expected) in cases {
        let script = vec![Some(Requeue::On { view, peers, within: None }); 9];
        check(voter(), script, &events, expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_debounce_merges_events_and_never_delays_a_deadline() {
    let script = vec![Some(Requeue::on_view(Some(ms(500)))); 3];
    let events = [(50, Event::View), (60, Event::View), (560, Event::View)];
    check(voter(), script, &events, &[0, 70, 570, 1_070]).await;
}

#[tokio::test(start_paused = true)]
async fn an_event_during_a_pass_causes_another() {
    let node = TestNode { pass_duration: ms(100), ..voter() };
    check(node, vec![Some(Requeue::on_view(None)); 9], &[(50, Event::View)], &[0, 120]).await;
}

#[tokio::test(start_paused = true)]
async fn a_voters_controller_runs_only_while_the_node_has_a_log() {
    let node = TestNode { has_log: Mutex::new(false), ..voter() };
    let script = vec![Some(Requeue::After(ms(100))); 9];
    let events = [(50, Event::View), (500, Event::HasLog(true)), (650, Event::HasLog(false))];
    let metrics = check(node, script, &events, &[500, 600, 700]).await;
    assert!(!metrics.contains("timestamp_seconds{controller="), "{metrics}");
}

#[tokio::test(start_paused = true)]
async fn backoff_doubles_up_to_a_limit_and_resets_on_success() {
    let script = vec![None, None, None, None, Some(Requeue::NOW), None];
    let metrics = check(voter(), script, &[], &[0, 100, 300, 700, 1100, 1100, 1200]).await;
    for line in [
        "tidegate_controller_errors_total{controller=\"scripted\"} 5",
        "tidegate_controller_last_success_timestamp_seconds{controller=\"scripted\"} 1",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} is missing from {metrics}");
    }
}
