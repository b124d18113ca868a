//! Lets a gateway look up IAM entities in the views of its node, which can lack recent writes.

use tidegate_gateway::{AccountLookup, DelayedIam, IamLookup};
use tidegate_gateway_protocol::{Error, ErrorKind};
use tidegate_node::{
    DelayedViews,
    history::{Answer, Call},
};

#[derive(Debug)]
pub(super) struct NodeViews {
    pub(super) views: DelayedViews,
    pub(super) finds_races: bool,
}

impl DelayedIam for NodeViews {
    fn finds_races(&self) -> bool {
        self.finds_races
    }

    fn check(
        &self,
        lookup: IamLookup<'_>,
        check: &dyn Fn(&AccountLookup<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let call = Call {
            id: lookup.request_id.to_owned(),
            resources: lookup.resources,
            needs_current_view: true,
            ..Call::default()
        };
        self.views.check(call, check, to_answer)
    }
}

fn to_answer(error: &Error) -> Answer {
    match error.kind {
        ErrorKind::Service(_, code) => Answer::error(code, &error.message),
        other => Answer::error(format!("{other:?}"), &error.message),
    }
}
