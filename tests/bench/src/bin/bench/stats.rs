//! Load generation and statistics for benchmark rounds.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use tidegate_bench::BoxError;

/// The result of one round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Round {
    /// Number of items.
    pub(crate) items: f64,
    /// Items per second.
    pub(crate) rate: f64,
    /// Median latency.
    pub(crate) p50: Duration,
    /// 99th percentile latency.
    pub(crate) p99: Duration,
}

impl Round {
    /// Returns the median latency in milliseconds.
    pub(crate) fn p50_millis(&self) -> f64 {
        self.p50.as_secs_f64() * 1e3
    }
}

/// Returns the value at `quantile` (0 to 1) in `sorted`, or zero if it is empty.
pub(crate) fn percentile<T: Copy + Default>(sorted: &[T], quantile: f64) -> T {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "the result is an index into the slice"
    )]
    let rank = (quantile * (sorted.len().saturating_sub(1)) as f64).round() as usize;
    sorted.get(rank).copied().unwrap_or_default()
}

/// Returns the minimum, median and maximum.
pub(crate) fn min_median_max(values: impl Iterator<Item = f64>) -> (f64, f64, f64) {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    (percentile(&values, 0.0), percentile(&values, 0.5), percentile(&values, 1.0))
}

/// Formats the median, followed by the range in parentheses.
pub(crate) fn median_and_range(values: impl Iterator<Item = f64>, decimals: usize) -> String {
    let (min, median, max) = min_median_max(values);
    format!("{median:.decimals$} ({min:.decimals$} to {max:.decimals$})")
}

/// Runs calls in `tasks` concurrent tasks for `time`. Each call counts as `items` items.
pub(crate) async fn load<C, F>(
    tasks: usize,
    time: Duration,
    items: u32,
    make_call: impl Fn(usize) -> C,
) -> Result<Round, BoxError>
where
    C: FnMut() -> F + Send + 'static,
    F: Future<Output = Result<(), BoxError>> + Send,
{
    let stop = Arc::new(AtomicBool::new(false));
    let start = Instant::now();
    let running: Vec<_> = (0..tasks)
        .map(|task| {
            let (mut call, stop) = (make_call(task), Arc::clone(&stop));
            tokio::spawn(async move {
                let mut latencies = Vec::new();
                while latencies.is_empty() || !stop.load(Ordering::Relaxed) {
                    let start = Instant::now();
                    call().await?;
                    latencies.push(start.elapsed());
                }
                Ok::<_, BoxError>(latencies)
            })
        })
        .collect();
    tokio::time::sleep(time).await;
    stop.store(true, Ordering::Relaxed);
    let mut latencies = Vec::new();
    for task in running {
        latencies.extend(task.await??);
    }
    let elapsed = start.elapsed();
    latencies.sort();
    let items = f64::from(u32::try_from(latencies.len())?) * f64::from(items);
    Ok(Round {
        items,
        rate: items / elapsed.as_secs_f64(),
        p50: percentile(&latencies, 0.5),
        p99: percentile(&latencies, 0.99),
    })
}

/// Formats a duration in milliseconds.
pub(crate) fn millis(d: Duration) -> String {
    format!("{:.2} ms", d.as_secs_f64() * 1e3)
}

/// Formats the median p50 and p99 latencies of `rounds`.
pub(crate) fn latency(rounds: &[Round]) -> String {
    let median = |metric: fn(&Round) -> Duration| {
        min_median_max(rounds.iter().map(|round| metric(round).as_secs_f64() * 1e6)).1
    };
    match (median(|round| round.p50), median(|round| round.p99)) {
        (p50, p99) if p50 < 20.0 => format!("{p50:.1} / {p99:.1} µs"),
        (p50, p99) if p50 < 1e3 => format!("{p50:.0} / {p99:.0} µs"),
        (p50, p99) => format!("{:.1} / {:.1} ms", p50 / 1e3, p99 / 1e3),
    }
}
