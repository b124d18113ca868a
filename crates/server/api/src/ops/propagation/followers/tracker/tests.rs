//! Sequences of reports about one follower, and whether the wait is covered after each.

use tidegate_proto::peer::v1::FollowerStream;

use super::*;

fn report(text: &str) -> Option<ReadFollowersResponse> {
    let stream = |reached, closed| {
        let follower = pb::Follower { follower_id: "f".to_owned(), ..Default::default() };
        vec![FollowerStream { follower: Some(follower), reached, closed }]
    };
    let streams = match text {
        "unreachable" => return None,
        "none" | "unpublished" => Vec::new(),
        "behind" => stream(false, false),
        "reached" => stream(true, false),
        "closed behind" => stream(false, true),
        "closed reached" => stream(true, true),
        _ => panic!("unknown report {text}"),
    };
    Some(ReadFollowersResponse { published: text != "unpublished", streams })
}

#[track_caller]
fn check(required: &[&str], rounds: &[([&str; 2], bool)]) {
    let mut tracker = Tracker::new(required.iter().map(|id| (*id).to_owned()).collect());
    for (texts, covered) in rounds {
        let (_, result) = tracker.update(&(1..).map(NodeId).zip(texts.map(report)).collect());
        assert_eq!(result.covered, *covered, "after {texts:?}: {result:?}");
    }
}

#[test]
fn every_node_must_respond_and_have_the_change() {
    check(&[], &[(["none", "none"], true)]);
    check(&[], &[(["reached", "unreachable"], false)]);
    check(&[], &[(["reached", "unpublished"], false)]);
}

#[test]
fn follower_that_was_behind_is_missing_until_it_confirms() {
    let moving = [(["behind", "none"], false), (["none", "none"], false)];
    check(&[], &[&moving[..], &[(["none", "reached"], true)]].concat());
    check(&[], &[&moving[..], &[(["none", "closed reached"], true)]].concat());
    check(&["f"], &[(["none", "none"], false), (["none", "reached"], true)]);
}

#[test]
fn closed_stream_counts_only_while_it_is_reported() {
    check(&[], &[(["closed behind", "none"], false), (["none", "none"], true)]);
    check(&[], &[(["closed behind", "reached"], true)]);
}

#[test]
fn one_stream_cannot_confirm_for_another() {
    check(&[], &[(["behind", "reached"], false), (["closed behind", "reached"], true)]);
}

#[test]
fn confirmation_outlasts_the_stream() {
    check(&[], &[(["reached", "unreachable"], false), (["none", "none"], true)]);
}
