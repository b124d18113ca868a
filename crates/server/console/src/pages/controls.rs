//! The account's controls, and the preview that precedes a change to them.

use tidegate_compliance::render::control_values;
use tidegate_proto::compliance::v1 as pb;

use super::exceptions::{self, SERVICE};
use crate::{
    command::Command,
    context::{PageContext, decode_error},
    form::{Field, Form},
    html::Html,
    humanize::{count, proto_date, short_name},
    layout::{DetailPage, Page},
    node::ConsoleError,
    outcome::{Outcome, write_token},
    section::{Row, Section},
};

const PATH: &str = "/compliance/controls";
/// The form field, which is also the CLI option, the label and the control of each element of
/// [`control_values`].
const SETTINGS: [(&str, &str, &str); 5] = [
    ("inactive-days", "Days until unused users and keys are disabled", "inactivity"),
    ("inactive-warning-days", "Days of warning before that", ""),
    ("key-age-days-max", "Maximum age of access keys in days", "key-age"),
    ("require-mfa", "Require MFA to sign in", "mfa"),
    ("require-root-reason", "Require a reason for root sign-in", "root-reason"),
];

/// Returns the label and a description of each setting that differs.
fn changes(
    before: Option<pb::ControlValues>,
    after: Option<pb::ControlValues>,
) -> impl Iterator<Item = (&'static str, String)> {
    let pairs =
        SETTINGS.into_iter().zip(control_values(before).into_iter().zip(control_values(after)));
    let changed = pairs.filter(|(_, (old, new))| old != new);
    changed.map(|((_, label, _), (old, new))| (label, format!("{old} → {new}")))
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let request = pb::GetControlsRequest::default();
    let controls: pb::GetControlsResponse =
        ctx.grpc(&format!("{SERVICE}/GetControls"), &request).await?;
    let lead = "Rules that are enforced on this account’s users and access keys.";
    let sections =
        vec![settings(ctx, &controls), exceptions::section(ctx).await, history(&controls.history)];
    Ok(DetailPage::new("Controls", lead, sections).into())
}

fn settings(ctx: &PageContext<'_>, controls: &pb::GetControlsResponse) -> Html {
    let mut section = Section::new("Settings");
    let mut edit = Form::tidegate("PreviewControls", "Change controls").dialog(
        "Change controls",
        "Leave a field empty to keep its value, or enter 0 to turn it off. You will see who is \
         affected before anything changes.",
    );
    let values =
        control_values(controls.effective).into_iter().zip(control_values(controls.minimum));
    for ((name, label, control), (value, minimum)) in SETTINGS.into_iter().zip(values) {
        let state = controls.states.iter().find(|state| state.control == control);
        let since = state
            .and_then(|state| state.since)
            .map(|time| format!("since {}", proto_date(Some(time))));
        let minimum = (minimum != "off").then(|| format!("(cluster-wide minimum: {minimum})"));
        let text = since.into_iter().chain(minimum).collect::<Vec<_>>().join(" ");
        let row = Row::new(label, text).success(&value);
        section.rows.push(row.warning_if(value == "off", "off"));
        edit = edit.field(if name.starts_with("require-") {
            Field::choice(name, label, &["unchanged", "on", "off"])
        } else {
            Field::text(name, label).optional()
        });
    }
    section.rows.push(if controls.has_pci_sign_in_rules {
        Row::new("Sign-in rules", "").success("pci")
    } else {
        Row::new("Sign-in rules", "PCI DSS also needs: tidegate sign-in set-rules pci")
            .warning("modern")
    });
    let preset =
        Form::tidegate("PreviewControls", "Preview PCI DSS preset").hidden("preset", "pci-dss");
    section.actions = vec![edit.into_html(ctx), preset.into_html(ctx)];
    section.into_html()
}

fn history(history: &[pb::ControlChange]) -> Html {
    let mut section = Section::new("History");
    let mut before = None;
    for change in history {
        let summary: Vec<String> = changes(before, change.effective)
            .map(|(label, text)| format!("{label}: {text}."))
            .collect();
        let by = if change.changed_by.is_empty() {
            "the cluster"
        } else {
            short_name(&change.changed_by)
        };
        let time = proto_date(change.time);
        section.rows.push(Row::new(time, format!("{} Changed by {by}.", summary.join(" "))));
        before = change.effective;
    }
    section.rows.reverse();
    section.into_html_or("No control has been turned on yet.")
}

fn posted_update(ctx: &PageContext<'_>) -> Result<pb::ControlUpdate, ConsoleError> {
    let days = |name: &str| match ctx.posted(name).trim() {
        "" => Ok(None),
        text => text.parse().map(Some).map_err(|_| ConsoleError::invalid("Enter whole days.")),
    };
    let flag = |name: &str| match ctx.posted(name) {
        "on" => Some(true),
        "off" => Some(false),
        _ => None,
    };
    Ok(pb::ControlUpdate {
        inactive_days: days("inactive-days")?,
        inactive_warning_days: days("inactive-warning-days")?,
        key_age_days_max: days("key-age-days-max")?,
        require_mfa: flag("require-mfa"),
        require_root_reason: flag("require-root-reason"),
        preset: ctx.posted("preset").to_owned(),
    })
}

/// Returns the form that applies the posted change.
fn confirmation(ctx: &PageContext<'_>) -> Form {
    let mut form = Form::tidegate("SetControls", "Apply change");
    let mut command = Command::new("tidegate compliance controls set");
    for name in SETTINGS.map(|(name, ..)| name).into_iter().chain(["preset"]) {
        let posted = ctx.posted(name).trim();
        let value = match posted {
            "" | "unchanged" => continue,
            "on" => "true",
            "off" => "false",
            value => value,
        };
        form = form.hidden(name, posted);
        command = command.value(&format!("--{name} "), value);
    }
    form.command(command)
}

pub(crate) async fn preview(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let request =
        pb::PreviewControlsRequest { update: Some(posted_update(ctx)?), consistency: None };
    let response: pb::PreviewControlsResponse =
        ctx.grpc(&format!("{SERVICE}/PreviewControls"), &request).await?;
    let preview = response.preview.ok_or_else(decode_error)?;
    let mut summary = Section::new("Changes");
    summary.rows.extend(changes(preview.before, preview.after).map(|(l, text)| Row::new(l, text)));
    if summary.rows.is_empty() {
        summary.notes.push("The enforced values stay the same.".to_owned());
    }
    summary.notes.extend(preview.warnings);
    if preview.locked_out_accounts.is_empty() {
        summary.actions.push(confirmation(ctx).into_html(ctx));
    } else {
        let text = "This would lock out the last administrator. First give an administrator or \
                    the root user a new access key or a password.";
        summary.rows.push(Row::new("Lockout", text).error("Not allowed."));
    }
    let mut affected = Section::new("Affected users and access keys");
    affected.rows.extend(preview.impacts.iter().map(|impact| {
        let label = format!("{} {}", short_name(&impact.subject), impact.access_key_id);
        Row::new(label, format!("{}: {}", impact.control, impact.effect))
    }));
    if usize::try_from(preview.impact_count).is_ok_and(|all| all > preview.impacts.len()) {
        let all = count(preview.impact_count, "effect");
        affected.notes.push(format!("Showing the first {} of {all}.", preview.impacts.len()));
    }
    let sections = vec![summary.into_html(), affected.into_html_or("Nobody is affected now.")];
    let page = DetailPage::new("Review this change", "Nothing has changed yet.", sections)
        .link(PATH.to_owned(), "Cancel");
    Ok(Outcome::Show(page.into()))
}

pub(crate) async fn set(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let request =
        pb::SetControlsRequest { update: Some(posted_update(ctx)?), ..Default::default() };
    let response: pb::SetControlsResponse =
        ctx.grpc(&format!("{SERVICE}/SetControls"), &request).await?;
    Ok(Outcome::redirect(PATH, &write_token(response.metadata)))
}
