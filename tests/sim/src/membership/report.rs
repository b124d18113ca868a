//! Collects the nodes' states, for `doctor` and for the report of a failed run.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use futures::future::join_all;
use parking_lot::Mutex;
use tidegate_doctor::{Finding, Level, Sample, diagnose, explain_outage};
use tidegate_proto::cluster::v1::{DescribeClusterResponse, Group};

use super::executor::Executor;
use crate::{
    BoxError,
    data_loss::{classify, sample},
    operator::GROUPS,
};

/// The most findings, and the most logged errors, in a report.
const LINES_MAX: usize = 12;

static ERRORS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// A log writer that keeps the nodes' errors, which include their alarms. Each run has its own
/// process.
#[derive(Debug)]
pub struct ErrorLog;

impl ErrorLog {
    pub(super) fn lines() -> Vec<String> {
        ERRORS.lock().clone()
    }
}

impl io::Write for ErrorLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        ERRORS.lock().push(String::from_utf8_lossy(line).trim_end().to_owned());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The cluster state that is visible to an operator.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) responses: BTreeMap<u64, (Sample, DescribeClusterResponse)>,
    /// The least stale directory.
    pub(super) cluster: Option<DescribeClusterResponse>,
    /// The nodes in that directory, and any others that serve although nobody removed them.
    pub(super) members: BTreeSet<u64>,
    /// The warnings and failures from `doctor`.
    pub(super) findings: Vec<Finding>,
    pub(super) suggests_recovery: bool,
}

pub(super) fn describe_finding(finding: &Finding) -> String {
    let Finding { level, check, subject, message, .. } = finding;
    format!("doctor: {} {check} {subject}: {message}", level.as_str())
}

fn describe_placement(group: &Group, sample: &Sample) -> String {
    let status = sample.status.groups.iter().find(|status| status.group == group.id);
    let (position, leader) = status.map_or((0, ""), |s| (s.published, s.leader.as_str()));
    let change = if group.changing {
        format!(" changing, leaving {:?}", group.leaving)
    } else {
        String::new()
    };
    format!("g{} {:?}{change} at {position} leader={leader}", group.id, group.voters)
}

impl Executor<'_, '_> {
    /// Queries the running nodes, and runs `doctor` on the members.
    pub(super) fn survey(&mut self) -> Result<Survey, BoxError> {
        let nodes: Vec<u64> =
            self.present.iter().copied().filter(|n| self.is_running(*n)).collect();
        let results = self.call(join_all(nodes.clone().into_iter().map(sample)))?;
        let (mut responses, mut errors) = (BTreeMap::new(), BTreeMap::new());
        for (node, result) in nodes.into_iter().zip(results) {
            match result {
                Ok(response) => drop(responses.insert(node, response)),
                Err(error) => drop(errors.insert(node, error)),
            }
        }
        let freshest = responses.values().min_by_key(|(sample, _)| sample.directory_age());
        let cluster = freshest.map(|(_, cluster)| cluster.clone());
        let mut members: BTreeSet<u64> = match &cluster {
            Some(cluster) => cluster.nodes.iter().map(|node| node.id).collect(),
            None => self.present.clone(),
        };
        members.extend(self.present.difference(&self.removed).filter(|n| self.is_ready(**n)));
        let (mut samples, mut unreachable) = (Vec::new(), Vec::new());
        for node in &members {
            if let Some((sample, _)) = responses.get(node) {
                samples.push(sample.clone());
            } else {
                let error = errors.remove(node).unwrap_or_else(|| "connection refused".into());
                unreachable.push(classify(*node, &error));
            }
        }
        let mut findings = diagnose(cluster.as_ref(), &samples, &[], &unreachable, 0);
        findings.retain(|finding| finding.level != Level::Ok);
        let suggests_recovery =
            findings.iter().any(|f| f.level == Level::Fail && f.advice.contains("recover"))
                || cluster.as_ref().is_some_and(|c| explain_outage(c, &[], &unreachable).is_some());
        Ok(Survey { responses, cluster, members, findings, suggests_recovery })
    }

    /// Describes the steps so far and the state of every node.
    pub(super) fn report(&mut self) -> String {
        let mut lines = vec![String::new(), "steps:".to_owned()];
        lines.extend(self.admin.ledger.borrow().journal.iter().map(|line| format!("  {line}")));
        self.is_reporting = true;
        if self.admin.observer.lock().may_fork {
            lines.push("an undetectable rollback or a second seed allowed a fork".to_owned());
        }
        for group in 0..=GROUPS {
            lines.push(format!("g{group} on disk:"));
            let logs = self.present.iter().filter_map(|node| self.cluster.stored_log(*node, group));
            lines.extend(logs.map(|log| format!("  {log}")));
        }
        let survey =
            if self.is_broken { Survey::default() } else { self.survey().unwrap_or_default() };
        lines.push(format!("members: {:?}", survey.members));
        for node in &self.present {
            let state = match self.admin.observer.lock().readiness.get(node) {
                Some(reasons) if reasons.is_empty() => "ready".to_owned(),
                Some(reasons) => reasons.join("; "),
                None => "starting".to_owned(),
            };
            lines.push(format!("n{node}: {state}"));
            if let Some((sample, cluster)) = survey.responses.get(node) {
                let groups: Vec<_> =
                    cluster.groups.iter().map(|g| describe_placement(g, sample)).collect();
                lines.push(format!("  {}", groups.join("; ")));
            }
        }
        lines.extend(survey.findings.iter().take(LINES_MAX).map(describe_finding));
        let errors = ErrorLog::lines().into_iter().filter(|line| line.contains("ERROR tidegate"));
        lines.extend(errors.take(LINES_MAX));
        lines.join("\n    ")
    }
}
