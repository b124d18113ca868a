//! A healthy cluster produces only `ok` findings, and each problem is reported alone at the right
//! level.

use tidegate_proto::{
    cluster::v1::{FencedAccount, Group, GroupClock, Node, SealedSecrets},
    propagation::v1::{GroupStatus, NodeStatus},
};

use super::*;

const NOW: i64 = 1_800_000_000_000;
const DAY: i64 = 24 * 3_600 * 1_000;

fn cluster() -> DescribeClusterResponse {
    let node = |id| Node { id, region: "a".to_owned(), ..Node::default() };
    DescribeClusterResponse {
        nodes: vec![node(1), node(2)],
        groups: vec![Group {
            id: 1,
            region: "a".to_owned(),
            voters: vec![1, 2],
            ..Group::default()
        }],
        ..DescribeClusterResponse::default()
    }
}

const RECOVERY_KEY: &str = "19bf44096984cdfe";

fn sample(number: u64) -> Sample {
    let name = format!("n{number}");
    let peer = |n: u64| NodeStatus { node: format!("n{n}"), alive: true, ..NodeStatus::default() };
    let group = GroupStatus {
        group: 1,
        leader: "n1".to_owned(),
        published: 7,
        staleness_bound: Some(prost_types::Duration { seconds: 0, nanos: 1_000_000 }),
        digest: vec![1].into(),
        ..GroupStatus::default()
    };
    let node = DescribeNodeResponse {
        node: name.clone(),
        version: "1".to_owned(),
        disk_available: Some(1 << 40),
        disk_reserve: 1 << 30,
        recovery_key: RECOVERY_KEY.to_owned(),
        ..DescribeNodeResponse::default()
    };
    Sample {
        name: name.clone(),
        info: NodeInfo {
            node,
            offset_ms: Some(3),
            offset_error: Duration::from_millis(5),
            certificate_expires_ms: Some(NOW + 300 * DAY),
            ca_expires_ms: Some(NOW + 3_000 * DAY),
        },
        status: GetReplicationStatusResponse {
            node: name,
            groups: vec![group],
            nodes: vec![peer(1), peer(2)],
            ..GetReplicationStatusResponse::default()
        },
    }
}

/// Applies `change` to the second node and returns the level and name of each check that does not
/// pass.
fn problems_after(change: impl FnOnce(&mut Sample)) -> Vec<(Level, &'static str)> {
    let (one, mut two) = (sample(1), sample(2));
    change(&mut two);
    let later: Vec<_> = [&one, &two].map(|s| (s.name.clone(), s.status.clone())).into();
    let findings = diagnose(Some(&cluster()), &[one, two], &later, &[], NOW);
    assert!(findings.iter().all(|f| f.advice.is_empty() == (f.level == Level::Ok)), "{findings:?}");
    findings.iter().filter(|f| f.level != Level::Ok).map(|f| (f.level, f.check)).collect()
}

#[test]
fn follows_a_ca_rotation() {
    // A node's CAs, one letter each. The issuer of its certificate is in upper case.
    for (nodes, expected) in [
        (["A", "A"], [Level::Ok].as_slice()),
        (["Ab", "A"], &[Level::Warn, Level::Ok]),
        (["Ab", "Ab"], &[Level::Warn, Level::Ok]),
        (["aB", "A"], &[Level::Fail, Level::Ok]),
        (["aB", "Ab"], &[Level::Ok, Level::Ok]),
        (["B", "Ab"], &[Level::Fail, Level::Ok]),
    ] {
        let mut samples = [sample(1), sample(2)];
        for (sample, cas) in samples.iter_mut().zip(nodes) {
            let ca = |letter: char| tidegate_proto::cluster::v1::TrustedCa {
                name: letter.to_lowercase().to_string(),
                issuer: letter.is_uppercase(),
            };
            sample.info.node.trusted_cas = cas.chars().map(ca).collect();
        }
        let findings = diagnose(Some(&cluster()), &samples, &[], &[], NOW);
        let levels = findings.iter().filter(|f| f.check == "ca-trust").map(|f| f.level);
        assert_eq!(levels.collect::<Vec<_>>(), expected, "{nodes:?}");
    }
}

#[test]
fn healthy_cluster_has_no_problems() {
    assert_eq!(problems_after(|_| {}), []);
}

#[test]
#[expect(clippy::too_many_lines, reason = "one test scenario")]
fn reports_each_problem_at_its_level() {
    let group = |s: &mut Sample| s.status.groups.pop().unwrap();
    let with = |s: &mut Sample, g: GroupStatus| s.status.groups.push(g);
    assert_eq!(
        problems_after(|s| {
            let g = group(s);
            with(s, GroupStatus { digest: vec![2].into(), ..g });
        }),
        [(Level::Fail, "digest")]
    );
    assert_eq!(
        problems_after(|s| {
            let g = group(s);
            with(s, GroupStatus { published: 6, ..g });
        }),
        [(Level::Fail, "position")]
    );
    assert_eq!(
        problems_after(|s| {
            let g = group(s);
            with(s, GroupStatus { leader: "n2".to_owned(), ..g });
        }),
        [(Level::Warn, "leader")]
    );
    assert_eq!(
        problems_after(|s| {
            let g = group(s);
            with(s, GroupStatus { staleness_bound: None, ..g });
        }),
        [(Level::Warn, "staleness")]
    );
    let old = Some(prost_types::Duration { seconds: 40, nanos: 0 });
    assert_eq!(
        problems_after(|s| {
            let g = group(s);
            with(s, GroupStatus { staleness_bound: old, ..g });
        }),
        [(Level::Fail, "staleness")]
    );
    assert_eq!(problems_after(|s| s.status.nodes[0].alive = false), [(Level::Fail, "peer")]);
    assert_eq!(
        problems_after(|s| s.info.certificate_expires_ms = Some(NOW + 20 * DAY)),
        [(Level::Warn, "certificate")]
    );
    assert_eq!(
        problems_after(|s| s.info.certificate_expires_ms = Some(NOW - DAY)),
        [(Level::Fail, "certificate")]
    );
    assert_eq!(problems_after(|s| s.info.ca_expires_ms = Some(NOW + DAY)), [(Level::Fail, "ca")]);
    assert_eq!(
        problems_after(|s| s.info.node.tls_reload_errors = vec!["`node.pem` expired".into()]),
        [(Level::Fail, "tls-reload")]
    );
    assert_eq!(problems_after(|s| s.info.offset_ms = Some(-2_000)), [(Level::Warn, "clock")]);
    assert_eq!(problems_after(|s| s.info.offset_ms = Some(70_000)), [(Level::Fail, "clock")]);
    assert_eq!(
        problems_after(|s| s.info.node.disk_available = Some(1 << 29)),
        [(Level::Fail, "disk")]
    );
    assert_eq!(
        problems_after(|s| s.info.node.disk_available = Some(1 << 31)),
        [(Level::Warn, "disk")]
    );
    assert_eq!(
        problems_after(|s| s.info.node.faulty_links.push("a to b".to_owned())),
        [(Level::Fail, "links")],
        "outside development mode"
    );
    assert_eq!(problems_after(|s| s.info.node.learning = vec![1]), [(Level::Fail, "vote")]);
    assert_eq!(
        problems_after(|s| s.info.node.propagation_frozen = true),
        [(Level::Warn, "propagation")]
    );
    assert_eq!(
        problems_after(|s| s.info.node.version = "2".to_owned()),
        [(Level::Warn, "version")]
    );
}

#[test]
fn ignores_small_lag_while_catching_up() {
    let (one, mut two) = (sample(1), sample(2));
    two.status.groups[0].published = 6;
    let mut later: Vec<_> = [&one, &two].map(|s| (s.name.clone(), s.status.clone())).into();
    later[1].1.groups[0].published = 7;
    let findings = diagnose(Some(&cluster()), &[one, two], &later, &[], NOW);
    assert!(findings.iter().all(|f| f.level == Level::Ok), "{findings:?}");
}

#[test]
fn unreachable_voter_loses_quorum() {
    let unreachable = [Unreachable::down("n2")];
    let findings = diagnose(Some(&cluster()), &[sample(1)], &[], &unreachable, NOW);
    let failed: Vec<_> =
        findings.iter().filter(|f| f.level == Level::Fail).map(|f| f.check).collect();
    assert_eq!(failed, ["reachable", "quorum"]);
    let findings = diagnose(None, &[], &[], &unreachable, NOW);
    assert!(findings.iter().any(|f| f.check == "directory"));
}

#[test]
fn does_not_suggest_restarting_an_evicted_node() {
    let unreachable = ["n2", "n3"].map(Unreachable::down);
    let findings = diagnose(Some(&cluster()), &[sample(1)], &[], &unreachable, NOW);
    let advice =
        |name: &str| findings.iter().find(|f| f.subject == name).unwrap().advice_for_subject();
    assert!(advice("n2").contains("restart it"), "{findings:?}");
    assert!(advice("n3").contains("decommission 3`"), "{findings:?}");
}

#[test]
fn voter_missing_from_profile_is_not_reported_as_down() {
    let findings = diagnose(Some(&cluster()), &[sample(1)], &[], &[], NOW);
    let quorum = findings.iter().find(|f| f.check == "quorum").unwrap();
    assert_eq!(quorum.level, Level::Warn);
    assert_eq!(quorum.message, "1 of 2 voters are not in the profile");
}

#[test]
fn distinguishes_lost_stores_from_stopped_voters() {
    let unreachable = [Unreachable::refusing("n2", NotServing::CatchingUp)];
    let findings = diagnose(Some(&cluster()), &[sample(1)], &[], &unreachable, NOW);
    let quorum = findings.iter().find(|f| f.check == "quorum").unwrap();
    assert!(quorum.message.contains("1 of 2 voters have lost their stores (n2)"), "{quorum:?}");
    assert!(quorum.message.contains("reachable and intact: n1"), "{quorum:?}");
    assert!(quorum.advice.contains("cluster recover"), "{quorum:?}");
}

#[test]
fn a_voter_that_waits_for_a_leader_after_a_crash_is_intact() {
    let unreachable = [
        Unreachable::refusing("n1", NotServing::LogReplay),
        Unreachable::refusing("n2", NotServing::CatchingUp),
    ];
    let findings = diagnose(Some(&cluster()), &[], &[], &unreachable, NOW);
    let quorum = findings.iter().find(|f| f.check == "quorum").unwrap();
    assert!(quorum.message.contains("reachable and intact: n1"), "{quorum:?}");
}

#[test]
fn reports_membership_change() {
    let mut changing = cluster();
    changing.groups[0].changing = true;
    let findings = diagnose(Some(&changing), &[sample(1), sample(2)], &[], &[], NOW);
    let problems = findings.iter().filter(|f| f.level != Level::Ok).map(|f| (f.level, f.check));
    assert_eq!(problems.collect::<Vec<_>>(), [(Level::Warn, "voters")]);
}

#[test]
fn reports_node_missing_from_profile() {
    let findings = diagnose(Some(&cluster()), &[sample(1)], &[], &[], NOW);
    let subject = findings.iter().find(|f| f.check == "directory").map(|f| f.subject.as_str());
    assert_eq!(subject, Some("n2"));
}

#[test]
fn reports_diverged_account() {
    let fenced = |fetching| FencedAccount {
        account_id: "123456789012".to_owned(),
        group: 1,
        differs_from: "n1".to_owned(),
        fetching,
    };
    for (fetching, advice) in [(true, "check again"), (false, "replace no disk")] {
        let mut two = sample(2);
        two.info.node.fenced = vec![fenced(fetching)];
        let findings = diagnose(None, &[sample(1), two], &[], &[], NOW);
        let account = findings.iter().find(|f| f.check == "account").unwrap();
        assert_eq!((account.level, account.subject.as_str()), (Level::Fail, "123456789012 on n2"));
        assert!(account.message.contains("differs from n1") && account.advice.contains(advice));
    }
    let repaired = problems_after(|two| two.info.node.repaired = 1);
    assert_eq!(repaired, [(Level::Warn, "account")]);
}

#[test]
fn tracks_cluster_key_rotation() {
    let check = |files: [&str; 2], expected: &[&str]| {
        let mut samples = [sample(1), sample(2)];
        for (sample, file) in samples.iter_mut().zip(files) {
            sample.info.node.cluster_keys = file.split_whitespace().map(str::to_owned).collect();
        }
        let findings = diagnose(Some(&cluster()), &samples, &[], &[], NOW);
        let findings = findings.iter().filter(|f| f.check == "cluster key");
        let rows = findings.map(|f| format!("{} {}: {}", f.level.as_str(), f.subject, f.message));
        assert_eq!(rows.collect::<Vec<_>>(), expected);
    };
    let active = "ok a: active on all nodes";
    check(["a", "a"], &[active]);
    check(["a b", "a"], &["warn b: inactive on n1; missing on n2", active]);
    check(["a b", "a b"], &["warn b: inactive on all nodes", active]);
    check(
        ["a b", ""],
        &["warn b: inactive on n1; unknown on n2", "ok a: active on n1; unknown on n2"],
    );
    check(
        ["b a", "a"],
        &["fail b: active on n1; missing on n2", "warn a: active on n2; inactive on n1"],
    );
}

/// Returns the sealing key findings for two voters with the given keys and secret counts.
fn sealing_findings(
    voter_keys: [&[&str]; 2],
    uses: &[(&str, u64)],
) -> Vec<(Level, String, String)> {
    let samples = [1, 2].map(|n| {
        let mut sample = sample(n);
        let keys = voter_keys[usize::try_from(n).unwrap() - 1];
        sample.info.node.sealing_keys = keys.iter().map(|&key| key.to_owned()).collect();
        let to_sealed = |(key, secrets): &(&str, u64)| SealedSecrets {
            sealing_key: (*key).to_owned(),
            secrets: *secrets,
        };
        sample.info.node.sealed_secrets = uses.iter().map(to_sealed).collect();
        sample
    });
    let findings = diagnose(Some(&cluster()), &samples, &[], &[], NOW);
    let sealing = findings.into_iter().filter(|f| f.check == "sealing key");
    sealing.map(|f| (f.level, f.subject, f.message)).collect()
}

#[test]
fn tracks_sealing_key_rotation() {
    let row = |level, subject: &str, message: &str| (level, subject.to_owned(), message.to_owned());
    let present = |key| row(Level::Ok, key, "present on all voters and standbys");
    let missing = "missing on n2; it takes effect once all voters and standbys have it";
    assert_eq!(sealing_findings([&[], &[]], &[("", 3)]), []);
    assert_eq!(sealing_findings([&["new"], &[]], &[("", 3)]), [row(Level::Warn, "new", missing)]);
    let pending = "3 secrets still need to be re-encrypted with new";
    assert_eq!(
        sealing_findings([&["new"], &["new"]], &[("", 3), ("new", 1)]),
        [row(Level::Warn, "unnamed", pending), present("new")]
    );
    assert_eq!(
        sealing_findings([&["new", "old"], &["old"]], &[("old", 3)]),
        [row(Level::Warn, "new", missing), present("old")]
    );
    assert_eq!(
        sealing_findings([&["new", "old"], &["new", "old"]], &[("old", 3), ("new", 4)]),
        [row(Level::Warn, "old", pending), present("new"), present("old")]
    );
    assert_eq!(sealing_findings([&["new"], &["new"]], &[("new", 4)]), [present("new")]);
    let lost = "3 secrets are encrypted with it, and n1 n2 cannot decrypt them";
    assert_eq!(
        sealing_findings([&["new"], &["new"]], &[("old", 3)]),
        [row(Level::Fail, "old", lost), present("new")]
    );
}

#[test]
fn reports_mismatched_recovery_keys() {
    let with_key =
        |key: &'static str| problems_after(move |two| two.info.node.recovery_key = key.to_owned());
    assert_eq!(with_key(RECOVERY_KEY), []);
    assert_eq!(with_key("0a0b0c0d"), [(Level::Warn, "recovery key"); 2]);
    assert_eq!(with_key(""), [(Level::Warn, "recovery key"); 2]);
    let mut none = sample(1);
    none.info.node.recovery_key.clear();
    let findings = diagnose(None, &[none], &[], &[], NOW);
    assert!(
        findings.iter().any(|f| f.check == "recovery key" && f.subject == "cluster"),
        "{findings:?}"
    );
}

/// Returns the problems with secrets when n1 votes in one region and n9 is in another.
fn remote_node_problems(keys: [&[&str]; 2], standby: bool, is_accepted: bool) -> Vec<String> {
    let mut cluster = cluster();
    cluster.nodes.push(Node { id: 9, region: "b".to_owned(), ..Node::default() });
    cluster.standbys.extend(is_accepted.then_some(9));
    let mut samples = [sample(1), sample(9)];
    for (sample, keys) in samples.iter_mut().zip(keys) {
        sample.info.node.sealing_keys = keys.iter().map(|&key| key.to_owned()).collect();
    }
    let sealing_key = keys[0].last().copied().unwrap_or_default().to_owned();
    samples[0].info.node.sealed_secrets = vec![SealedSecrets { sealing_key, secrets: 1 }];
    samples[1].info.node.standby = standby;
    let findings = diagnose(Some(&cluster), &samples, &[], &[], NOW).into_iter();
    let checks = ["secrets", "standby", "sealing key"];
    let problems = findings.filter(|f| f.level != Level::Ok && checks.contains(&f.check));
    problems.map(|f| format!("{} {}", f.check, f.subject)).collect()
}

#[test]
fn only_voters_and_standbys_may_decrypt_secrets() {
    let check = |keys, standby, is_accepted, expected: &[&str]| {
        assert_eq!(remote_node_problems(keys, standby, is_accepted), expected, "{keys:?}");
    };
    check([&["a"], &["a"]], true, true, &[]);
    check([&[], &[]], false, false, &["secrets n9"]);
    check([&["a"], &[]], false, false, &["standby cluster"]);
    check([&["a"], &["a"]], false, false, &["secrets n9", "standby cluster"]);
    check([&["a"], &["b"]], true, false, &["standby n9", "standby cluster"]);
    check([&["b", "a"], &["a"]], true, true, &["sealing key b"]);
}

#[test]
fn distinguishes_a_wrong_clock_from_a_wrong_group_time() {
    let problems = |clock| problems_after(|s| s.info.node.clocks = vec![clock]);
    let time_ahead = Some(prost_types::Duration { seconds: 7_200, nanos: 0 });
    let outlier_seen =
        GroupClock { confirmed: true, disagreeing: vec![1], ..GroupClock::default() };
    assert_eq!(problems(outlier_seen.clone()), []);
    let poisoned = GroupClock { time_ahead, ..outlier_seen };
    assert_eq!(problems(poisoned.clone()), [(Level::Fail, "group-time")]);
    let behind = GroupClock { confirmed: false, skewed: true, ..poisoned };
    assert_eq!(problems(behind), [(Level::Fail, "clock-offset")]);
}

#[test]
fn peers_report_a_node_whose_clock_makes_it_reject_the_signature() {
    let mut witness = sample(1);
    witness.info.node.clocks =
        vec![GroupClock { confirmed: true, disagreeing: vec![2], ..GroupClock::default() }];
    let findings = diagnose(Some(&cluster()), &[witness], &[], &[], NOW);
    let skewed = findings.iter().filter(|f| f.check == "clock-offset").map(|f| &*f.subject);
    assert_eq!(skewed.collect::<Vec<_>>(), ["n2"]);
}

#[test]
fn durations_dates_and_sizes_are_readable() {
    let mut node = sample(1);
    node.info.offset_ms = Some(-7_300_000);
    node.info.ca_expires_ms = Some(NOW + 755_692 * DAY);
    node.info.node.client_certificate_expires =
        Some(prost_types::Timestamp { seconds: (NOW - 3 * DAY) / 1_000, nanos: 0 });
    node.status.groups[0].staleness_bound =
        Some(prost_types::Duration { seconds: 372, nanos: 721_000_000 });
    let findings = diagnose(Some(&cluster()), &[node], &[], &[], NOW);
    for (check, expected) in [
        ("clock", "2 hours behind this machine's clock (+/- 5 ms)"),
        ("certificate", "expires in 300 days, on 2027-11-11"),
        ("ca", "valid for more than 100 years"),
        ("client-certificate", "expired 3 days ago: clients reject this node"),
        ("disk", "1 TiB free, 1 GiB reserved"),
        ("staleness", "view is at most 7 minutes old"),
    ] {
        assert_eq!(findings.iter().find(|f| f.check == check).unwrap().message, expected);
    }
}

#[test]
fn does_not_describe_what_it_has_not_seen() {
    let message = |samples: &[Sample], check: &str| {
        let findings = diagnose(Some(&cluster()), samples, &[], &[], NOW);
        findings.into_iter().rfind(|f| f.check == check).map(|f| f.message)
    };
    let (mut one, mut behind) = (sample(1), sample(2));
    one.info.node.sealing_keys = vec!["a".to_owned()];
    behind.status.groups[0].published = 6;
    let samples = [one, behind];
    assert_eq!(message(&samples, "digest"), None);
    assert_eq!(message(&samples, "position").unwrap(), "1 positions behind the most advanced node");
    assert_eq!(message(&samples[..1], "sealing key").unwrap(), "present on n1; unknown on n2");

    let redact = |sample: &mut Sample| {
        sample.info.node.redacted = true;
        sample.info.node.recovery_key.clear();
    };
    assert_eq!(problems_after(redact), [(Level::Warn, "permissions")]);
}

#[test]
fn outage_names_the_cause_and_a_trusted_node_to_recover_on() {
    let mut cluster = cluster();
    (cluster.groups[0].voters, cluster.standbys) = (vec![1, 2, 3], vec![4]);
    let explain = |down: &[u64], trusted: &[u64]| {
        let down: Vec<_> = down.iter().map(|id| Unreachable::down(&format!("n{id}"))).collect();
        let samples: Vec<Sample> = trusted.iter().copied().map(sample).collect();
        explain_outage(&cluster, &samples.iter().collect::<Vec<_>>(), &down)
    };
    assert_eq!(explain(&[1, 4], &[2, 3]), None);

    let majority = explain(&[1, 2], &[3, 4]).unwrap();
    assert!(majority.cause.starts_with("Too many voters are unavailable (n1, n2)"), "{majority:?}");
    assert_eq!(majority.command.unwrap(), "tidegate --at n3 cluster recover 3 --recovery-key FILE");

    let region = explain(&[1, 2, 3], &[4]).unwrap();
    assert!(region.cause.starts_with("No voter in a is available (n1, n2, n3)"), "{region:?}");
    assert_eq!(region.command.unwrap(), "tidegate --at n4 cluster recover 4 --recovery-key FILE");

    assert_eq!(explain(&[1, 2, 3], &[]).unwrap().command, None);
}

#[test]
fn outage_names_no_region_if_the_voters_span_several() {
    let mut cluster = cluster();
    "b".clone_into(&mut cluster.nodes[1].region);
    let outage = explain_outage(&cluster, &[], &["n1", "n2"].map(Unreachable::down)).unwrap();
    assert!(outage.cause.starts_with("Too many voters are unavailable (n1, n2)"), "{outage:?}");
}

/// Diagnoses a change from n1, n2, n3 to n1, n4, n5 while n4 and n5 are down. Returns whether a
/// recovery is suggested, and the description of the change.
fn diagnose_change(has_joined: bool, change: fn(&mut Sample)) -> (bool, String) {
    let mut cluster = cluster();
    let group = &mut cluster.groups[0];
    (group.settled_voters, group.voters) = (vec![1, 2, 3], vec![1, 4, 5]);
    (group.leaving, group.changing) = (vec![2, 3], true);
    let waiting = if has_joined { &mut group.catching_up } else { &mut group.not_joined };
    waiting.extend([4, 5]);
    let mut samples = [1, 2, 3].map(sample);
    samples.iter_mut().for_each(change);
    let down = ["n4", "n5"].map(Unreachable::down);
    let findings = diagnose(Some(&cluster), &samples, &[], &down, NOW);
    let suggests_recovery = findings.iter().any(|f| f.advice.contains("cluster recover"));
    assert_eq!(explain_outage(&cluster, &samples.each_ref(), &down).is_some(), suggests_recovery);
    (suggests_recovery, findings.into_iter().find(|f| f.check == "voters").unwrap().message)
}

#[test]
fn pending_change_needs_no_recovery() {
    let change = "changing the voters from n1, n2, n3 to n1, n4, n5: waiting for n4, n5";
    assert_eq!(diagnose_change(false, |_| {}), (false, format!("{change} to join")));
    assert_eq!(diagnose_change(true, |_| {}), (false, format!("{change} to catch up")));
    assert!(!diagnose_change(false, |s| s.status.groups[0].leader.clear()).0);
}

#[test]
fn joint_consensus_needs_the_target_voters() {
    assert!(diagnose_change(true, |s| s.status.groups[0].leader.clear()).0);
    assert!(diagnose_change(true, |s| s.status.groups[0].staleness_bound = None).0);
}

#[test]
fn lost_logs_do_not_count_towards_a_quorum() {
    assert!(diagnose_change(false, |s| s.info.node.lost_logs = vec![1]).0);
    assert!(!diagnose_change(false, |s| s.info.node.lost_logs = vec![2]).0);
    let problems = problems_after(|s| s.info.node.lost_logs = vec![1]);
    assert_eq!(problems, [(Level::Fail, "quorum"), (Level::Fail, "vote")]);
}

#[test]
fn reports_stuck_node_and_unfinished_recovery() {
    assert_eq!(problems_after(|s| s.info.node.stuck = vec![1]), [(Level::Fail, "stuck")]);
    assert_eq!(problems_after(|s| s.info.node.recovering = vec![1]), [(Level::Fail, "recovery")]);
}

#[test]
fn does_not_suggest_a_restart_for_a_full_or_stalled_disk() {
    let mut full = sample(1);
    full.info.node.stuck = vec![1];
    full.info.node.disk_available = Some(0);
    let stalled = [Unreachable::refusing("n2", NotServing::DiskStalled)];
    let findings = diagnose(Some(&cluster()), &[full], &[], &stalled, NOW);
    let advice = |check: &str| findings.iter().find(|f| f.check == check).unwrap().advice;
    assert!(advice("stuck").starts_with("free up disk space"), "{findings:?}");
    assert!(advice("reachable").contains("#stalled-disks"), "{findings:?}");
}

#[test]
fn confirmed_directory_comes_before_the_furthest() {
    let age = |staleness: Option<i64>, position| {
        let mut sample = sample(1);
        let group = &mut sample.status.groups[0];
        (group.group, group.published) = (0, position);
        group.staleness_bound =
            staleness.map(|seconds| prost_types::Duration { seconds, nanos: 0 });
        sample.directory_age()
    };
    assert!(age(Some(0), 40) < age(None, 106));
    assert!(age(None, 106) < age(Some(3_600), 40), "a removed node has kept running");
}

#[test]
fn an_alarm_outlasts_its_cause_unless_it_is_about_a_clock() {
    assert_eq!(problems_after(|s| s.info.node.alarms = 1), [(Level::Warn, "alarms")]);
    let with_clock_alarm = |total| {
        problems_after(|s| {
            s.info.node.alarms = total;
            s.info.node.clock_alarms = 1;
        })
    };
    assert_eq!(with_clock_alarm(1), []);
    assert_eq!(with_clock_alarm(2), [(Level::Warn, "alarms")]);
}
