//! Scheduling, backoff and metrics of the runner, on a paused clock.

use parking_lot::Mutex;
use tokio::time::Instant;

use super::*;

struct TestNode {
    started: Instant,
    view: watch::Sender<u64>,
    metrics: Metrics,
    /// The start of each pass, in milliseconds.
    passes: Mutex<Vec<u128>>,
}

impl Environment for TestNode {
    fn view_changes(&self) -> watch::Receiver<u64> {
        self.view.subscribe()
    }

    fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    fn now(&self) -> UnixMillis {
        UnixMillis(u64::try_from(self.started.elapsed().as_millis()).unwrap())
    }

    fn until_next(&self, period: Duration) -> Duration {
        tidegate_replica::until_next_period(self.started.elapsed(), period)
    }
}

/// Returns each result in turn (`None` is an error), and then `Done`.
struct Scripted(std::vec::IntoIter<Option<Requeue>>);

impl Controller<TestNode> for Scripted {
    const NAME: &'static str = "scripted";
    const INITIAL_DELAY: Duration = ms(10);
    const RETRY_DELAY: Duration = ms(100);

    async fn reconcile(&mut self, node: &TestNode) -> Result<Requeue, ControllerError> {
        node.passes.lock().push(node.started.elapsed().as_millis());
        self.0.next().unwrap_or(Some(Requeue::Done)).ok_or(ControllerError::GossipStopped)
    }
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Runs a script while views are published at `views_at`, and checks when the passes start.
async fn check(script: Vec<Option<Requeue>>, views_at: &[u64], expected: &[u128]) -> String {
    let node = TestNode {
        started: Instant::now(),
        view: watch::Sender::new(0),
        metrics: Metrics::new(),
        passes: Mutex::default(),
    };
    let publish = async {
        for at in views_at {
            tokio::time::sleep_until(node.started + ms(*at)).await;
            node.view.send_modify(|version| *version += 1);
        }
    };
    futures::future::join(run(Scripted(script.into_iter()), &node), publish).await;
    assert_eq!(*node.passes.lock(), expected);
    node.metrics.encode_text()
}

#[tokio::test(start_paused = true)]
async fn done_ends_the_controller() {
    check(vec![Some(Requeue::Done), Some(Requeue::NOW)], &[50], &[10]).await;
}

#[tokio::test(start_paused = true)]
async fn fixed_delays_ignore_view_changes() {
    check(vec![Some(Requeue::After(ms(500))), Some(Requeue::NOW)], &[50], &[10, 510, 510]).await;
}

#[tokio::test(start_paused = true)]
async fn view_changes_wake_the_controller_after_the_debounce() {
    let wait = Some(Requeue::OnViewChange { max_wait: ms(500), debounce: ms(20) });
    // The view at 60 ms arrives during the debounce and still causes a pass.
    check(vec![wait; 3], &[50, 60], &[10, 70, 90, 500]).await;
}

#[tokio::test(start_paused = true)]
async fn periodic_passes_start_at_multiples_of_the_period() {
    check(vec![Some(Requeue::Every(ms(500))); 2], &[50], &[10, 500, 1_000]).await;
}

#[tokio::test(start_paused = true)]
async fn backoff_doubles_up_to_a_limit_and_resets_on_success() {
    let script = vec![None, None, None, None, Some(Requeue::NOW), None];
    let metrics = check(script, &[], &[10, 110, 310, 710, 1110, 1110, 1210]).await;
    for line in [
        "tidegate_controller_errors_total{controller=\"scripted\"} 5",
        "tidegate_controller_last_success_timestamp_seconds{controller=\"scripted\"} 1",
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} is missing from {metrics}");
    }
}
