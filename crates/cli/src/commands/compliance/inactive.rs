//! `tidegate compliance inactive`: lists the users and access keys that are about to be disabled.

use std::process::ExitCode;

use prost_reflect::Value;
use tidegate_proto::compliance::v1 as pb;

use crate::commands::{
    BoxError, GlobalOptions, READ_OPTIONS,
    compliance::to_json,
    connect,
    human::{print_list, whole_seconds},
    output::{print, print_structured, to_dynamic},
};

const COLUMNS: [&str; 6] =
    ["user_name", "access_key_id", "state", "last_used", "warn_date", "deadline"];
const PAGE_SIZE: u32 = 1_000;

pub(super) async fn run(globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    globals.allow_only(READ_OPTIONS)?;
    let client = connect(globals).await?;
    let mut request = pb::ListInactiveIdentitiesRequest {
        page_size: PAGE_SIZE,
        page_token: String::new(),
        consistency: globals.consistency.0.clone(),
    };
    let mut all = client.send(&request).await?;
    while !all.next_page_token.is_empty() {
        request.page_token = all.next_page_token;
        let page = client.send(&request).await?;
        all.identities.extend(page.identities);
        all.next_page_token = page.next_page_token;
    }
    let json = to_json("ListInactiveIdentitiesResponse", &all)?;
    if !print_structured(globals.output, &json)? {
        print_text(&all)?;
    }
    Ok(ExitCode::SUCCESS)
}

fn print_text(response: &pb::ListInactiveIdentitiesResponse) -> Result<(), BoxError> {
    if response.inactive_days == 0 {
        return print("the inactivity control is off; see `tidegate compliance controls set`\n");
    }
    if response.identities.is_empty() {
        print("no user or access key is about to be disabled\n")?;
    } else {
        let row = |identity| {
            to_dynamic("tidegate.compliance.v1.InactiveIdentity", identity).map(Value::Message)
        };
        let rows = response.identities.iter().map(row).collect::<Result<Vec<_>, _>>()?;
        print_list(&rows, &COLUMNS)?;
    }
    if !response.missing_nodes.is_empty() {
        print(&format!(
            "enforcement is blocked: waiting for last-used data from {}\n",
            response.missing_nodes.join(", ")
        ))?;
    }
    if response.missing_followers > 0 {
        print(&format!(
            "enforcement is blocked: followers or agents that have not reported their uses: {}\n",
            response.missing_followers
        ))?;
    }
    if let Some(time) = response.data_lost_until {
        let time = whole_seconds(time);
        print(&format!("last-used data was lost, so all periods restarted at {time}\n"))?;
    }
    Ok(())
}
