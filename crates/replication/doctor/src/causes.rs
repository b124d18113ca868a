//! Determines which findings only follow from another one.
//!
//! [`RULES`] lists each cause with its consequences. A check that no rule names as a consequence is
//! always shown. That is deliberate for alarms, keys, certificates, disks and anything else that
//! would need its own fix after the cause is gone.

use tidegate_proto::cluster::v1::DescribeClusterResponse;

use super::{
    Finding, Level, REGION_LOSS,
    identity::{CLUSTER_ID, GENERATION},
    links::BROKEN_LINK,
    serving_voters,
};

/// The findings of a check that a cause explains.
#[derive(Clone, Copy)]
enum Scope {
    /// Those whose subject names the cause's, as `g0 on n1` names `g0` and `n1`. A cause whose
    /// subject is the cluster explains all of them.
    Subject,
    /// Those with any subject.
    Anywhere,
    /// Those about the whole cluster.
    Cluster,
    /// The warnings about the Raft groups in which the cause's node votes. A lost quorum is still
    /// shown, because it needs a separate fix.
    GroupsOfVoter,
}

struct Rule {
    /// The check that reports the cause.
    check: &'static str,
    /// Selects the findings of that check that are causes.
    is_cause: fn(&Finding) -> bool,
    consequences: &'static [(Scope, &'static [&'static str])],
}

/// The checks that fail when a node receives no changes.
const LAG: &[&str] = &["position", "staleness"];
/// The checks that compare nodes, or that depend on which node describes the cluster.
const COMPARISONS: &[&str] = &[
    "digest",
    "directory",
    "leader",
    "migration",
    "peer",
    "position",
    "profile",
    "quorum",
    REGION_LOSS,
    "secrets",
    "sinks",
    "staleness",
    "standby",
    "stuck",
    "vote",
    "voters",
    "waits",
];

const fn rule(
    check: &'static str,
    is_cause: fn(&Finding) -> bool,
    consequences: &'static [(Scope, &'static [&'static str])],
) -> Rule {
    Rule { check, is_cause, consequences }
}

fn always(_: &Finding) -> bool {
    true
}

fn fails(finding: &Finding) -> bool {
    finding.level == Level::Fail
}

fn has_expired(finding: &Finding) -> bool {
    finding.message.starts_with("expired")
}

/// The deepest cause comes first. No rule explains the cause of an earlier one, so there are no
/// cycles.
const RULES: &[Rule] = {
    use Scope::{Anywhere, Cluster, GroupsOfVoter, Subject};
    &[
        rule(CLUSTER_ID, always, &[(Subject, COMPARISONS)]),
        rule(GENERATION, always, &[(Subject, COMPARISONS)]),
        rule(
            "history",
            always,
            &[
                (Subject, &["digest", "leader", "position", "quorum", "voters"]),
                (Anywhere, &["staleness"]),
            ],
        ),
        rule("recovery", always, &[(Anywhere, &["leader", "position", "staleness"])]),
        rule("disk", fails, &[(Subject, &["stuck"]), (Subject, LAG)]),
        rule(BROKEN_LINK, always, &[(Subject, &["stuck", "vote"]), (Subject, LAG)]),
        rule("stuck", always, &[(Subject, &["reachable", "vote"]), (Subject, LAG)]),
        rule(
            "reachable",
            always,
            &[(Subject, &["peer"]), (GroupsOfVoter, &["quorum"]), (Cluster, &["directory"])],
        ),
        rule("directory", always, &[(GroupsOfVoter, &["quorum"])]),
        rule("certificate", has_expired, &[(Subject, &["peer"]), (Subject, LAG)]),
        rule("ca", has_expired, &[(Subject, &["peer"]), (Subject, LAG)]),
        rule("ca-trust", fails, &[(Anywhere, &["peer"])]),
        rule("links", always, &[(Subject, &["peer"]), (Subject, LAG)]),
        rule("propagation", always, &[(Subject, LAG)]),
        rule("clock-offset", always, &[(Subject, &["clock"])]),
        rule(
            "quorum",
            fails,
            &[(Subject, &["leader", "position"]), (Anywhere, &["staleness", "vote"])],
        ),
        rule("leader", fails, &[(Anywhere, &["staleness"])]),
        rule("vote", always, &[(Subject, LAG)]),
        rule("staleness", fails, &[(Subject, &["position"])]),
    ]
};

impl Scope {
    fn covers(
        self,
        cause: &Finding,
        finding: &Finding,
        cluster: Option<&DescribeClusterResponse>,
    ) -> bool {
        match self {
            Self::Subject => {
                cause.subject == "cluster" || finding.subject.split(' ').any(|w| w == cause.subject)
            }
            Self::Anywhere => true,
            Self::Cluster => finding.subject == "cluster",
            Self::GroupsOfVoter => {
                let number = finding.subject.strip_prefix('g').and_then(|id| id.parse().ok());
                let mut groups = cluster.iter().flat_map(|cluster| &cluster.groups);
                let voters = groups.find(|g| Some(g.id) == number).map(serving_voters);
                let is_cause = |id: &u64| format!("n{id}") == cause.subject;
                finding.level == Level::Warn && voters.unwrap_or_default().iter().any(is_cause)
            }
        }
    }
}

/// Returns, for each of `findings`, the one that it follows from, if any.
///
/// A cause is at least as severe as its consequences, so the findings without a cause always
/// include one of the worst level.
pub fn find_causes<'f>(
    findings: &'f [Finding],
    cluster: Option<&DescribeClusterResponse>,
) -> Vec<Option<&'f Finding>> {
    let mut causes: Vec<(&Rule, &Finding)> = Vec::new();
    for rule in RULES {
        let problems = findings.iter().filter(|f| f.level != Level::Ok && f.check == rule.check);
        causes.extend(problems.filter(|f| (rule.is_cause)(f)).map(|cause| (rule, cause)));
    }
    let cause_of = |finding: &Finding| {
        if finding.level == Level::Ok {
            return None;
        }
        let explains = |(rule, cause): &&(&Rule, &Finding)| {
            cause.level >= finding.level
                && rule.consequences.iter().any(|(scope, checks)| {
                    checks.contains(&finding.check) && scope.covers(cause, finding, cluster)
                })
        };
        causes.iter().find(explains).map(|(_, cause)| *cause)
    };
    findings.iter().map(cause_of).collect()
}

#[cfg(test)]
mod tests {
    use tidegate_proto::cluster::v1::Group;

    use super::*;

    /// Checks that exactly the findings that start with `>` follow from another. n1 to n3 vote.
    fn check(rows: &[&'static str]) {
        let parse = |row: &&'static str| {
            let (level, rest) = row.trim_start_matches('>').split_once(' ').unwrap();
            let (check, subject) = rest.split_once(": ").unwrap();
            let level = if level == "fail" { Level::Fail } else { Level::Warn };
            Finding {
                level,
                check,
                subject: subject.to_owned(),
                message: String::new(),
                advice: "",
            }
        };
        let findings: Vec<Finding> = rows.iter().map(parse).collect();
        let groups = vec![Group { voters: vec![1, 2, 3], ..Group::default() }];
        let cluster = DescribeClusterResponse { groups, ..DescribeClusterResponse::default() };
        for (row, cause) in rows.iter().zip(find_causes(&findings, Some(&cluster))) {
            assert_eq!(cause.is_some(), row.starts_with('>'), "{row} in {rows:?}");
        }
    }

    #[test]
    fn hides_only_consequences() {
        check(&["fail reachable: n1", ">fail peer: n2 to n1", ">warn quorum: g0"]);
        check(&["fail reachable: n4", "fail peer: n2 to n41", "warn quorum: g0"]);
        check(&[
            "fail reachable: n1",
            "fail quorum: g0",
            ">fail leader: g0",
            "fail leader: g1",
            ">fail staleness: n3",
            "fail migration: 123456789012",
        ]);
        check(&[
            "fail cluster id: cluster",
            ">warn leader: g0",
            ">fail peer: n2 to n1",
            "fail alarms: n2",
            "fail disk: n3",
        ]);
        check(&["fail cluster id: n5", ">fail peer: n1 to n5", "fail quorum: g0"]);
        check(&["fail disk: n1", ">fail stuck: n1", ">fail position: g0 on n1", "fail stuck: n2"]);
        check(&["warn disk: n1", "warn staleness: n1"]);
        check(&["fail certificate: n1", "fail peer: n1 to n2"]);
    }

    #[test]
    fn warning_never_hides_a_failure() {
        check(&["warn links: n1", "fail peer: n1 to n2", ">warn staleness: n1"]);
    }

    #[test]
    fn rules_have_no_cycles() {
        for (index, rule) in RULES.iter().enumerate() {
            for check in rule.consequences.iter().flat_map(|(_, checks)| *checks) {
                let is_earlier = RULES[..=index].iter().any(|earlier| earlier.check == *check);
                assert!(!is_earlier, "{} explains {check}", rule.check);
            }
        }
    }
}
