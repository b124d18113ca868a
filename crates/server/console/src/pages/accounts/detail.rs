//! One account's details and quotas, and the forms that change them.

use tidegate_base::units;
use tidegate_proto::iam::v1 as pb;

use super::access::{ACCESS_ROLE, SERVICE, offer_switch};
use crate::{
    command::Command,
    context::{PageContext, decode_error},
    form::{Field, Form},
    html::Html,
    humanize::with_separators,
    layout::{DetailPage, Page},
    node::ConsoleError,
    outcome::{Outcome, write_token},
    section::{Row, Section},
};

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let request =
        pb::GetAccountRequest { account_id: ctx.query("name").to_owned(), ..Default::default() };
    let response: pb::GetAccountResponse =
        ctx.grpc(&format!("{SERVICE}/GetAccount"), &request).await?;
    let account = response.account.ok_or_else(decode_error)?;
    let arn = format!("arn:{}:iam::{}:root", account.partition, account.id);
    let share = response.audit_share.filter(|share| !share.unknown).map_or_else(
        || "Unknown, because this node keeps only recent records".to_owned(),
        |share| format!("{} of {} used", units::size(share.bytes), units::size(share.limit_bytes)),
    );
    let organization = match account.organization_id.as_str() {
        "" => "None".to_owned(),
        id => format!("{id}, managed by account {}", account.management_account_id),
    };
    let mut summary = Section::new("Summary");
    summary.rows = vec![
        Row::new("State", "")
            .success_if(account.state == "ACTIVE", "Active")
            .warning_if(account.state == "PENDING", "Being created")
            .warning_if(account.state == "CLOSED", "Closed")
            .warning_if(account.state == "CLOSING", "Being deleted"),
        Row::new("Root user’s email address", &*account.email),
        Row::new("Organization", organization),
        Row::new("Partition", &*account.partition),
        Row::new("Raft group", account.group.to_string()),
        Row::new("Share of the audit log", share),
    ];
    summary.body = Html::render(&Command::new("tidegate account get").value("", &account.id));
    let mut sections = vec![summary.into_html()];
    let is_own = account.id == ctx.viewer.account.as_str();
    let is_closed = account.state == "CLOSED";
    if !is_own && !is_closed && account.partition == ctx.viewer.partition {
        let mut access = Section::new("Access");
        access.notes.push(format!(
            "You need a role in this account that trusts yours. An account has none by default, \
             unless your own organization created it with {ACCESS_ROLE}."
        ));
        offer_switch(ctx, &mut access, &account, ACCESS_ROLE);
        sections.push(access.into_html());
    }
    if !is_closed {
        sections.push(quotas(ctx, &account.id, &arn).await);
    }
    if !is_own {
        sections.push(manage(ctx, &account, &arn));
    }
    let lead = format!("Account {}{}.", account.id, if is_own { ", your own" } else { "" });
    Ok(DetailPage::new(account.name, lead, sections).into())
}

async fn quotas(ctx: &PageContext<'_>, id: &str, arn: &str) -> Html {
    let mut section = Section::new("Quotas");
    let request = pb::ListQuotasRequest { account_id: id.to_owned(), consistency: None };
    let response: pb::ListQuotasResponse =
        section.or_note(ctx.grpc(&format!("{SERVICE}/ListQuotas"), &request).await);
    let may_change = ctx.viewer.is_operator && ctx.may("tidegate:SetQuota", arn);
    for quota in &response.quotas {
        let [value, default, max] = [quota.value, quota.default_value, quota.max_value]
            .map(|number| with_separators(number.into()));
        let label = quota.name.trim_end_matches("PerAccount");
        let row = Row::new(label, format!("{value} (default {default}, maximum {max})"));
        let value = quota.value.to_string();
        let change = Form::tidegate("SetQuota", "Change")
            .resource(arn)
            .hidden("id", id)
            .hidden("name", &quota.name)
            .dialog(format!("Change {}", quota.name), &format!("Enter {default} to {max}."))
            .field(Field::text("value", "Value").value(&value))
            .command(
                Command::new("tidegate account set-quota")
                    .value("", id)
                    .value("", &quota.name)
                    .field("", "value", &value),
            );
        section.rows.push(if may_change { row.action(change.into_html(ctx)) } else { row });
    }
    if !may_change {
        section.notes.push("Changing a quota requires an operator with tidegate:SetQuota.".into());
    }
    section.into_html()
}

fn manage(ctx: &PageContext<'_>, account: &pb::Account, arn: &str) -> Html {
    let mut section = Section::new("Manage account");
    let text = format!(
        "This deletes all of its users, roles, policies and credentials, and can’t be undone. Its \
         ID, {}, can never be used again. Its buckets are inaccessible until you reassign or \
         delete them.",
        account.id
    );
    let delete = Form::tidegate("DeleteAccount", "Delete account")
        .resource(arn)
        .hidden("id", &account.id)
        .dialog(format!("Delete {}?", account.name), &text)
        .field(Field::text("confirm", "To confirm, enter the account ID"))
        .command(Command::new("tidegate account delete").value("", &account.id));
    section.actions.push(delete.into_html(ctx));
    section.into_html()
}

pub(crate) async fn set_quota(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let value = ctx.posted("value").trim();
    let invalid = |_| ConsoleError::invalid(format!("“{value}” is not a valid whole number."));
    let request = pb::SetQuotaRequest {
        account_id: ctx.posted("id").to_owned(),
        name: ctx.posted("name").to_owned(),
        value: value.replace(',', "").parse().map_err(invalid)?,
        ..Default::default()
    };
    let response: pb::SetQuotaResponse = ctx.grpc(&format!("{SERVICE}/SetQuota"), &request).await?;
    Ok(Outcome::saved(ctx, response.metadata))
}

pub(crate) async fn delete(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let id = ctx.posted("id");
    if ctx.posted("confirm").trim() != id {
        return Err(ConsoleError::invalid(format!("Nothing was deleted. Enter {id} to confirm.")));
    }
    let request = pb::DeleteAccountRequest { account_id: id.to_owned(), ..Default::default() };
    let response: pb::DeleteAccountResponse =
        ctx.grpc(&format!("{SERVICE}/DeleteAccount"), &request).await?;
    let token = write_token(response.metadata);
    Ok(Outcome::redirect("/accounts", &token))
}
