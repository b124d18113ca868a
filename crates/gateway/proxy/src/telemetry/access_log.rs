//! Writes the access log on its own thread, so that a slow disk or pipe never delays a request.

use std::{
    fs::OpenOptions,
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
};

use tidegate_base::text::escape;
use tidegate_gateway_protocol::access_log::Record;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Metrics;
use crate::{AccessLogTarget, StartError};

/// Total size of the records that wait to be written. Further records are counted as lost.
const QUEUED_BYTES_MAX: u32 = 32 << 20;

type Output = Box<dyn Write + Send>;

enum Message {
    Line {
        text: Vec<u8>,
        /// The number of lost records that the line reports.
        reports: u64,
        /// The line's share of the queue, which is returned when the message is dropped.
        permit: OwnedSemaphorePermit,
    },
    Reopen(Output),
}

/// The losses that no line has reported yet.
struct Losses {
    count: AtomicU64,
    metrics: Arc<Metrics>,
}

impl Losses {
    /// Counts a lost record, which was itself meant to report `earlier` ones.
    fn add(&self, earlier: u64) {
        self.metrics.lost_records.inc();
        if self.count.fetch_add(earlier + 1, Ordering::Relaxed) + earlier == 0 {
            tracing::error!("failed to write the access log; records are being lost");
        }
    }
}

/// The sending end of the access log.
pub(crate) struct AccessLog {
    target: AccessLogTarget,
    sender: mpsc::Sender<Message>,
    capacity: Arc<Semaphore>,
    losses: Arc<Losses>,
}

impl AccessLog {
    pub(crate) fn open(target: AccessLogTarget, metrics: Arc<Metrics>) -> Result<Self, StartError> {
        let output = open(&target)?;
        let (sender, receiver) = mpsc::channel();
        let losses = Arc::new(Losses { count: AtomicU64::new(0), metrics });
        let shared = Arc::clone(&losses);
        std::thread::Builder::new()
            .name("access-log".into())
            .spawn(move || write_all(receiver, output, &shared))
            .map_err(|source| StartError::Io { action: "start a thread".into(), source })?;
        let capacity = Arc::new(Semaphore::new(QUEUED_BYTES_MAX as usize));
        Ok(Self { target, sender, capacity, losses })
    }

    /// Queues a record.
    pub(crate) fn append(&self, mut record: Record) {
        if let AccessLogTarget::Sink(sink) = &self.target {
            return (sink.0)(record);
        }
        let reports = self.losses.count.swap(0, Ordering::Relaxed);
        record.lost_records = (reports > 0).then_some(reports);
        let message = serde_json::to_string(&record).ok().and_then(|json| {
            let text = format!("{}\n", escape(&json)).into_bytes();
            let size = u32::try_from(text.len()).ok()?;
            let permit = Arc::clone(&self.capacity).try_acquire_many_owned(size).ok()?;
            Some(Message::Line { text, reports, permit })
        });
        if message.is_none_or(|message| self.sender.send(message).is_err()) {
            self.losses.add(reports);
        }
    }

    /// Opens the file again, after it has been rotated.
    pub(crate) fn reopen(&self) -> Result<(), StartError> {
        // The thread runs for as long as the sender exists.
        let _sent = self.sender.send(Message::Reopen(open(&self.target)?));
        Ok(())
    }

    /// Waits until all queued records are written.
    pub(crate) async fn flush(&self) {
        drop(self.capacity.acquire_many(QUEUED_BYTES_MAX).await);
    }
}

fn open(target: &AccessLogTarget) -> Result<Output, StartError> {
    let AccessLogTarget::File(path) = target else { return Ok(Box::new(io::stdout())) };
    match OpenOptions::new().append(true).create(true).mode(0o600).open(path) {
        Ok(file) => Ok(Box::new(file)),
        Err(source) => Err(StartError::Io { action: format!("open `{}`", path.display()), source }),
    }
}

fn write_all(receiver: mpsc::Receiver<Message>, mut output: Output, losses: &Losses) {
    for message in receiver {
        match message {
            Message::Line { text, reports, permit } => {
                if output.write_all(&text).is_err() {
                    losses.add(reports);
                }
                drop(permit);
            }
            Message::Reopen(new) => output = new,
        }
    }
}
