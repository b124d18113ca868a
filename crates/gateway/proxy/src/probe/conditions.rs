//! Tests that a conditional write fails when it must, even if writers race.

use futures::future::{join, join_all};
use tidegate_gateway_protocol::s3::{Operation, probed::Capability};

use super::{
    Check, ProbeFailure, is_rejected, require,
    scratch::{Bucket, header},
};

const WRITERS: usize = 8;
const RACES: usize = 4;
/// Large enough that the writes of a race overlap in the store.
const RACE_BYTES: usize = 64 << 10;
const WRONG_ETAG: &str = "\"00000000000000000000000000000000\"";
const IGNORED: &str = "the header is ignored";

pub(super) async fn check(bucket: &Bucket<'_>, capability: Capability) -> Check {
    let known = Capability::CONDITIONS.into_iter().find(|(known, ..)| *known == capability);
    let (_, operation, name) = known.ok_or_else(|| ProbeFailure::Unknown("no test".into()))?;
    if operation == Operation::DeleteObject {
        return check_deletion(bucket).await;
    }
    let is_match = name == "if-match";
    let existing = bucket.put("key", "first").await?;
    let write = bucket.prepare(operation, "key", &[], "second").await?;
    let unmet = [(name, if is_match { WRONG_ETAG } else { "*" })];
    require(is_rejected(bucket.commit(&write, &unmet).await)?, IGNORED)?;
    bucket.holds("key", "first", "a rejected write changes the object").await?;
    if is_match {
        bucket.remove("key", &[]).await?;
        let write = bucket.prepare(operation, "key", &[], "second").await?;
        is_rejected(bucket.commit(&write, &[(name, header(&existing, "etag"))]).await)?;
        require(bucket.get("key").await?.is_none(), "the header is ignored for a missing key")?;
    }
    for round in 0..RACES {
        let key = format!("race{round}");
        let value = if is_match {
            header(&bucket.put(&key, "first").await?, "etag").to_owned()
        } else {
            "*".to_owned()
        };
        race(bucket, operation, &key, (name, &value)).await?;
    }
    Ok(())
}

/// Requires that exactly one of several concurrent writes meets the condition.
async fn race(bucket: &Bucket<'_>, op: Operation, key: &str, condition: (&str, &str)) -> Check {
    let content = |writer: usize| writer.to_string().repeat(RACE_BYTES);
    let (mut writes, headers) = (Vec::new(), [condition]);
    for writer in 0..WRITERS {
        writes.push(bucket.prepare(op, key, &[], &content(writer)).await?);
    }
    let commits: Vec<_> = writes.iter().map(|write| bucket.commit(write, &headers)).collect();
    let results = join_all(commits).await;
    let winners = results.iter().filter(|result| result.is_ok()).count();
    require(winners <= 1, &format!("{winners} of {WRITERS} racing writers succeed"))?;
    let winner = results.iter().position(Result::is_ok);
    for result in results {
        is_rejected(result)?;
    }
    let winner = winner.ok_or_else(|| ProbeFailure::Unknown("every writer is rejected".into()))?;
    bucket.holds(key, &content(winner), "a writer that loses a race changes the object").await
}

async fn check_deletion(bucket: &Bucket<'_>) -> Check {
    let first = bucket.put("key", "first").await?;
    let met = [("if-match", header(&first, "etag"))];
    require(is_rejected(bucket.remove("key", &[("if-match", WRONG_ETAG)]).await)?, IGNORED)?;
    bucket.holds("key", "first", "a rejected deletion changes the object").await?;
    bucket.remove("key", &met).await?;
    require(bucket.get("key").await?.is_none(), "the object is not deleted")?;
    // In either order, the new object survives the deletion of the old one.
    for _ in 0..RACES * WRITERS {
        let first = bucket.put("key", "first").await?;
        let met = [("if-match", header(&first, "etag"))];
        let (written, removed) = join(bucket.put("key", "new"), bucket.remove("key", &met)).await;
        written?;
        is_rejected(removed)?;
        bucket.holds("key", "new", "a deletion removes the object of a racing writer").await?;
    }
    Ok(())
}
