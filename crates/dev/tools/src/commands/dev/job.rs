//! Supervision of the command of `tidegate dev run` and of its descendants.
//!
//! The command stays in this process's group, so the terminal and job control work as usual. On
//! Linux, this process adopts the command's orphans and finds them in `/proc`.

use std::{
    fs, io,
    path::Path,
    process::{ExitStatus, Stdio},
    task::Poll,
    time::Duration,
};

use rustix::process::{self, Pid, Signal, WaitOptions};
use tidegate_files::InputDir;
use tokio::{
    process::{Child, Command},
    signal::unix::{self, SignalKind},
    time::{Instant, sleep},
};

/// Time that a process gets to handle the user's signal, for example to save Terraform's state.
const SIGNAL_GRACE: Duration = Duration::from_secs(30);
/// Time between SIGTERM and SIGKILL for the processes that the command leaves behind.
const EXIT_GRACE: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const LISTING_ATTEMPTS: usize = 5;
const REAP_INTERVAL: Duration = Duration::from_secs(1);

/// Listeners for the signals that would otherwise end this process.
pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub(super) fn new() -> io::Result<Self> {
        let listen = |s: Signal| unix::signal(SignalKind::from_raw(s.as_raw())).map(|l| (s, l));
        let all = [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT];
        all.into_iter().map(listen).collect::<io::Result<_>>().map(Self)
    }

    pub(super) async fn recv(&mut self) -> Signal {
        std::future::poll_fn(|cx| {
            let found =
                self.0.iter_mut().find_map(|(s, l)| l.poll_recv(cx).is_ready().then_some(*s));
            found.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// Fields of `/proc/PID/stat`.
#[derive(Clone, Copy)]
struct Process {
    pid: Pid,
    parent: Pid,
    is_zombie: bool,
    handles_interrupt: bool,
}

fn parse_stat(stat: &str) -> Option<Process> {
    let pid = |text: &str| Pid::from_raw(text.parse().ok()?);
    let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
    let caught: u64 = fields.get(31)?.parse().ok()?;
    Some(Process {
        pid: pid(stat.split_once(' ')?.0)?,
        parent: pid(fields.get(1)?)?,
        is_zombie: fields.first() == Some(&"Z"),
        handles_interrupt: caught & (1 << (Signal::INT.as_raw() - 1)) != 0,
    })
}

/// Returns the descendants of this process, without the subtrees of `excluded`.
fn descendants(excluded: &[Pid]) -> Vec<Process> {
    let root = Path::new("/proc");
    // A listing fails if a process exits just before the type of its entry is read.
    let entries = (0..LISTING_ATTEMPTS).find_map(|_| InputDir::open(root).ok()?.entries(root).ok());
    let mut others: Vec<Process> = (entries.into_iter().flatten())
        .filter_map(|entry| fs::read(entry.path.join("stat")).ok())
        .filter_map(|stat| parse_stat(&String::from_utf8_lossy(&stat)))
        .filter(|other| !excluded.contains(&other.pid))
        .collect();
    let (mut found, mut parents) = (Vec::new(), vec![process::getpid()]);
    while let Some(parent) = parents.pop() {
        for child in others.extract_if(.., |other| other.parent == parent) {
            parents.push(child.pid);
            found.push(child);
        }
    }
    found
}

/// Starts a process that dies of any signal to this process group.
fn spawn_sentinel() -> io::Result<Child> {
    Command::new("/bin/sh").args(["-c", "ulimit -c 0; read _"]).stdin(Stdio::piped()).spawn()
}

/// A running command.
pub(super) struct Job {
    child: Child,
    /// The descendants that are older than the command, such as moto.
    unrelated: Vec<Pid>,
    /// The end of the latest signal's grace period.
    grace_end: Instant,
    /// The latest signal that this process received while the command ran.
    signal: Option<Signal>,
}

impl Job {
    pub(super) fn spawn(command: &mut Command) -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        let _unsupported = process::set_child_subreaper(Some(process::getpid()));
        let unrelated = descendants(&[]).iter().map(|other| other.pid).collect();
        Ok(Self {
            child: command.kill_on_drop(true).spawn()?,
            unrelated,
            grace_end: Instant::now(),
            signal: None,
        })
    }

    /// Waits for the command. It receives each signal once, because Terraform aborts at the second.
    pub(super) async fn wait(&mut self, signals: &mut Signals) -> io::Result<ExitStatus> {
        let (mut sentinel, mut zombies, mut must_exit) = (spawn_sentinel()?, Vec::new(), false);
        loop {
            tokio::select! {
                biased;
                signal = signals.recv() => {
                    self.signal = Some(signal);
                    // timeout(1) signals this process and then its group, which counts as once.
                    let _repeated = tokio::time::timeout(POLL_INTERVAL, signals.recv()).await;
                    // Waiting closes the sentinel's stdin, so it exits unless it got the signal.
                    if sentinel.wait().await?.code().is_some() {
                        self.forward(signal);
                    }
                    sentinel = spawn_sentinel()?;
                    self.grace_end = Instant::now() + SIGNAL_GRACE;
                    // An interactive command may continue after Ctrl-C.
                    must_exit |= signal == Signal::TERM || signal == Signal::HUP;
                }
                status = self.child.wait() => {
                    // A signal to the group can end the command before it is reported here.
                    if sentinel.wait().await?.code().is_none() {
                        let reported = tokio::time::timeout(REAP_INTERVAL, signals.recv()).await;
                        self.signal = reported.ok().or(self.signal);
                        self.grace_end = Instant::now() + SIGNAL_GRACE;
                    }
                    return status;
                }
                () = sleep(REAP_INTERVAL) => {
                    if must_exit && Instant::now() > self.grace_end {
                        self.child.start_kill()?;
                    }
                    // A zombie that nothing has collected for a whole interval is an orphan.
                    sentinel.try_wait()?;
                    for pid in zombies {
                        let _not_a_child = process::waitpid(Some(pid), WaitOptions::NOHANG);
                    }
                    let all = descendants(&self.unrelated);
                    zombies = all.iter().filter(|p| p.is_zombie).map(|p| p.pid).collect();
                }
            }
        }
    }

    /// Returns the latest signal that this process received during [`Self::wait`].
    pub(super) fn received_signal(&self) -> Option<Signal> {
        self.signal
    }

    /// Signals the command, and the descendants that a signal to the process group would reach.
    fn forward(&self, signal: Signal) {
        let command = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let group = descendants(&self.unrelated).into_iter().map(|other| other.pid).filter(|pid| {
            Some(*pid) != command && process::getpgid(Some(*pid)) == Ok(process::getpgrp())
        });
        for pid in command.into_iter().chain(group) {
            let _exited = process::kill_process(pid, signal);
        }
    }

    /// Ends all remaining processes. Another signal ends their grace period.
    pub(super) async fn finish(self, signals: &mut Signals) {
        let (mut deadline, mut terminated) = (Instant::now() + EXIT_GRACE, Vec::new());
        loop {
            let mut is_done = true;
            for Process { pid, is_zombie, handles_interrupt, .. } in descendants(&self.unrelated) {
                is_done = false;
                if is_zombie {
                    let _not_a_child = process::waitpid(Some(pid), WaitOptions::NOHANG);
                } else if Instant::now() >= deadline {
                    let _exited = process::kill_process(pid, Signal::KILL);
                } else if handles_interrupt && Instant::now() < self.grace_end {
                    // A script can exit at once while its Terraform is still shutting down.
                    deadline = Instant::now() + EXIT_GRACE;
                    break;
                } else if !terminated.contains(&pid) {
                    terminated.push(pid);
                    let _exited = process::kill_process(pid, Signal::TERM);
                }
            }
            // A process of another user cannot be killed.
            if is_done || Instant::now() > deadline + EXIT_GRACE {
                return;
            }
            if tokio::time::timeout(POLL_INTERVAL, signals.recv()).await.is_ok() {
                deadline = Instant::now();
            }
        }
    }
}
