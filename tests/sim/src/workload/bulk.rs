//! A client that writes large policies while a node's bandwidth is limited. At other times they
//! would only add to the cost of a run.

use std::time::Duration;

use tidegate_proto::iam::v1::PutUserPolicyRequest;

use super::{ClientContext, Session, describe_error};
use crate::{BoxError, network::elapsed};

/// The size of a large policy, which is close to the largest that a write can have.
pub(crate) const POLICY_BYTES: usize = 40_000;
const USERS: u64 = 4;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns a write of [`POLICY_BYTES`] that is unique for `id`. Most of it is whitespace, which is
/// stored but does not count toward a quota.
pub(crate) fn large_write(user_name: String, id: u64) -> PutUserPolicyRequest {
    let statement =
        format!(r#"{{"Sid":"B{id}","Effect":"Allow","Action":"s3:GetObject","Resource":"*"}}"#);
    let padding = " ".repeat(POLICY_BYTES);
    PutUserPolicyRequest {
        user_name,
        policy_name: "large".to_owned(),
        policy_document: format!(r#"{{"Version":"2012-10-17",{padding}"Statement":{statement}}}"#),
        request_id: format!("large-{id}"),
        validate_only: false,
    }
}

/// Sends the large writes that faults ask for, each once, until the faults end.
pub async fn run(context: ClientContext) -> Result<(), BoxError> {
    let mut session = Session::new(context.clone());
    while elapsed() < context.end {
        let due = core::mem::take(&mut context.roster.lock().large_writes_due);
        for _ in 0..due {
            if elapsed() >= context.end {
                break;
            }
            let id = session.next_id();
            let name = format!("large-{}", id % USERS);
            let exists = context.shared.lock().registers.created.contains(&name);
            if !exists {
                session.create(name.clone()).await?;
            }
            let (node, client) = session.random_client()?;
            match client.send(&large_write(name, id)).await {
                Ok(_) => context.shared.lock().large_writes += 1,
                Err(error) => {
                    tracing::info!(node, id, error = describe_error(&error), "large write failed");
                }
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
