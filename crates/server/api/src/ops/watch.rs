//! `Watch`: reports which entities change after a token (ADR 62).

mod scan;
mod session;

use std::sync::Arc;

use tidegate_proto::change::v1 as pb;
use tidegate_service::watch::{Scope, WatchToken};

use self::session::{Session, Start};
use super::{feed, wire::MessageStream};
use crate::{context::ClusterContext, error::ApiError};

pub(crate) async fn watch(
    cx: &ClusterContext,
    request: pb::WatchRequest,
) -> Result<MessageStream<pb::WatchResponse>, ApiError> {
    let scope = if request.all_accounts {
        cx.authorize_operator(session::action(Scope::All), "*")?;
        Scope::All
    } else {
        let scope = Scope::Account(cx.caller()?.account);
        cx.authorize(session::action(scope), "*")?;
        scope
    };
    let api = cx.api()?;
    let mut caller = cx.caller()?.clone();
    // The audit record covers only the opening of the stream.
    caller.checks = None;
    let start = if request.token.is_empty() {
        Start::Now
    } else {
        let view = api.cluster.views.load();
        match WatchToken::decode(cx.cluster_key(), view.cluster_id(), scope, &request.token)? {
            Some(token) => Start::After(token),
            None => Start::Reset("the token is from another cluster, or predates a restore".into()),
        }
    };
    Ok(feed::spawn(cx, (), |output| {
        Session::new(Arc::clone(api), caller, scope, output).run(start)
    }))
}
