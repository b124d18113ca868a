//! Writes the access log on its own thread, so that a slow disk or pipe never delays a request.

use std::{
    io::{self, Write},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    time::Duration,
};

use tidegate_base::text::escape;
use tidegate_gateway_protocol::access_log::Record;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Metrics;
use crate::{AccessLogTarget, StartError};

/// Total size of the records that wait to be written. Further records are counted as lost.
const QUEUED_BYTES_MAX: u32 = 32 << 20;
/// The pause after the queue has been emptied. Records that arrive in it do not wake the thread.
const WRITE_PAUSE: Duration = Duration::from_millis(10);
/// Maximum size of a write of several lines. Linux does not interleave a write of this size with
/// those of other processes that share a pipe (`PIPE_BUF`).
const BATCH_BYTES_MAX: usize = 4_096;
const LINE_BYTES_TYPICAL: usize = 768;

type Output = Box<dyn Write + Send>;

struct Line {
    text: Vec<u8>,
    /// The number of lost records that the line reports.
    reports: u64,
    /// The line's share of the queue, which is returned when it is dropped.
    _permit: OwnedSemaphorePermit,
}

enum Message {
    Line(Line),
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
            .spawn(move || write_all(&receiver, output, &shared))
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
        let message = encode(&record).and_then(|text| {
            let size = u32::try_from(text.capacity()).ok()?;
            let permit = Arc::clone(&self.capacity).try_acquire_many_owned(size).ok()?;
            Some(Message::Line(Line { text, reports, _permit: permit }))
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
    match tidegate_files::open_log(path) {
        Ok(file) => Ok(Box::new(file)),
        Err(source) => Err(StartError::Io { action: format!("open `{}`", path.display()), source }),
    }
}

/// Returns a record as one line of JSON without unprintable characters.
fn encode(record: &Record) -> Option<Vec<u8>> {
    let mut text = Vec::with_capacity(LINE_BYTES_TYPICAL);
    serde_json::to_writer(&mut text, record).ok()?;
    // JSON already escapes every unprintable ASCII character except DEL.
    if !text.is_ascii() || text.contains(&0x7f) {
        text = escape(str::from_utf8(&text).ok()?).into_owned().into_bytes();
    }
    text.push(b'\n');
    Some(text)
}

/// Writes lines with one call, and removes them from `batch`.
fn write_batch(batch: &mut Vec<Line>, output: &mut Output, losses: &Losses) {
    let texts: Vec<&[u8]> = batch.iter().map(|line| line.text.as_slice()).collect();
    if output.write_all(&texts.concat()).is_err() {
        for line in &*batch {
            losses.add(line.reports);
        }
    }
    batch.clear();
}

fn write_all(receiver: &mpsc::Receiver<Message>, mut output: Output, losses: &Losses) {
    let mut batch: Vec<Line> = Vec::new();
    for first in receiver {
        for message in std::iter::once(first).chain(receiver.try_iter()) {
            match message {
                Message::Line(line) => {
                    let size: usize = batch.iter().map(|line| line.text.len()).sum();
                    if size + line.text.len() > BATCH_BYTES_MAX {
                        write_batch(&mut batch, &mut output, losses);
                    }
                    batch.push(line);
                }
                Message::Reopen(new) => {
                    write_batch(&mut batch, &mut output, losses);
                    output = new;
                }
            }
        }
        write_batch(&mut batch, &mut output, losses);
        std::thread::sleep(WRITE_PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn writes_each_record_to_the_file_that_was_open() {
        let dir = tempfile::tempdir().unwrap();
        let (path, rotated) = (dir.path().join("log"), dir.path().join("log.1"));
        let target = AccessLogTarget::File(path.clone());
        let log = AccessLog::open(target, Arc::new(Metrics::new())).unwrap();
        let record = |n: usize| Record { operation: "x".repeat(n * n), ..Record::default() };
        (0..80).for_each(|n| log.append(record(n)));
        log.append(record(0));
        std::fs::rename(&path, &rotated).unwrap();
        log.reopen().unwrap();
        log.append(record(1));
        log.flush().await;
        let read = |path| -> Vec<Record> {
            let text = std::fs::read_to_string(path).unwrap();
            text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
        };
        assert_eq!(read(rotated), (0..80).chain([0]).map(record).collect::<Vec<_>>());
        assert_eq!(read(path), [record(1)]);
    }

    #[test]
    fn escapes_every_unprintable_character() {
        for character in ('\0'..='\u{ff}').chain(['\u{202e}']) {
            let record = Record { operation: character.into(), ..Record::default() };
            let expected = format!("{}\n", escape(&serde_json::to_string(&record).unwrap()));
            assert_eq!(encode(&record).unwrap(), expected.as_bytes());
        }
    }
}
