//! Development mode controls: latency, partitions, held changes and the clock.

use std::time::Duration;

use futures::future::join_all;
use prost::Message;
use tidegate_proto::cluster::v1::{self as pb, Link};

use super::cluster::method;
use crate::{
    command::Command,
    context::PageContext,
    form::{Field, Form},
    html::Html,
    humanize,
    layout::{DetailPage, Page},
    node::{ConsoleError, Member, TargetNode},
    outcome::Outcome,
    replication::region_of,
    section::{Row, Section},
};

const PERMISSION: &str = "tidegate:ConfigureLinkModel";
/// Latency choices, in CLI syntax and in milliseconds.
const LATENCIES: [(&str, u64); 6] =
    [("0ms", 0), ("10ms", 10), ("40ms", 40), ("120ms", 120), ("300ms", 300), ("1s", 1_000)];
/// Clock step choices, in CLI syntax and in milliseconds.
const CLOCK_STEPS: [(&str, u64); 4] = [
    ("5min", 300_000),
    ("1h", 3_600_000),
    ("1day", humanize::DAY_MILLIS),
    ("91days", 91 * humanize::DAY_MILLIS),
];
/// Maximum number of held changes listed per region.
const MAX_HELD_CHANGES_SHOWN: usize = 20;

async fn links(ctx: &PageContext<'_>) -> Result<Vec<Link>, ConsoleError> {
    Ok(ctx.grpc::<pb::ListLinksResponse>(&method("ListLinks"), &()).await?.links)
}

fn link_between(links: &[Link], from: &str, to: &str) -> Link {
    let existing =
        links.iter().find(|link| link.from_region == from && link.to_region == to).cloned();
    existing.unwrap_or_else(|| Link {
        from_region: from.to_owned(),
        to_region: to.to_owned(),
        ..Link::default()
    })
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    if !ctx.viewer.is_development {
        return Err(ConsoleError::new(
            "NoSuchEntity",
            "These controls are available only in development mode.",
        ));
    }
    let (links, mut sections) = (links(ctx).await?, Vec::new());
    ctx.require("tidegate:GetReplicationStatus", "*")?;
    for member in ctx.replication.regions().filter_map(<[Member]>::first) {
        if member.region != ctx.replication.home {
            let mut section = Section::new(&member.region);
            section.rows =
                link_rows(ctx, &link_between(&links, &ctx.replication.home, &member.region));
            let held = section.or_note(held_rows(ctx, member).await);
            section.rows.extend(held);
            sections.push(section.into_html());
        }
    }
    let mut clock = Section::new("Clock");
    clock.rows = clock.or_note(clock_rows(ctx).await);
    sections.push(clock.into_html());
    let lead = "Add latency, partition a region or hold its changes. Then make a change and watch \
        it propagate.";
    Ok(DetailPage::new("Fault injection", lead, sections)
        .link("/propagation".to_owned(), "View propagation")
        .into())
}

/// Renders a button that acts on a region without confirmation, with the equivalent
/// `tidegate cluster` subcommand.
fn action_button(
    ctx: &PageContext<'_>,
    region: &str,
    (action, label, subcommand): (&str, &str, &str),
) -> Html {
    let command = Command::new("tidegate cluster").literal(subcommand).value("", region);
    Form::new(action, PERMISSION, label)
        .resource("*")
        .hidden("region", region)
        .command(command)
        .into_html(ctx)
}

fn link_rows(ctx: &PageContext<'_>, link: &Link) -> Vec<Row> {
    let (home, region) = (link.from_region.as_str(), link.to_region.as_str());
    let command = |from, to| {
        Command::new("tidegate cluster set-link")
            .value("", from)
            .value("", to)
            .field("--delay ", "time", "120ms")
    };
    let form = Form::new("Latency", PERMISSION, "Set latency")
        .resource("*")
        .hidden("region", region)
        .dialog(
            format!("Set latency for {region}"),
            "Messages to and from all other regions will take at least this long.",
        )
        .field(
            Field::choice("time", "One-way latency", &LATENCIES.map(|(label, _)| label))
                .value("120ms"),
        )
        .command(command(home, region))
        .command(command(region, home));
    let latency = humanize::duration(humanize::from_proto_duration(link.delay).unwrap_or_default());
    let row = Row::new("Link", "");
    let (row, button) = if link.partitioned {
        (row.warning("Partitioned"), ("Heal", "Reconnect", "heal"))
    } else {
        (row.success("Connected"), ("Partition", "Partition", "partition"))
    };
    vec![
        Row::new("Latency", format!("{latency} from the home region")).action(form.into_html(ctx)),
        row.action(action_button(ctx, region, button)),
    ]
}

async fn held_rows(ctx: &PageContext<'_>, member: &Member) -> Result<Vec<Row>, ConsoleError> {
    let (target, region) = (TargetNode::Node(member.node), &member.region);
    let node: pb::DescribeNodeResponse = ctx.grpc_at(target, &method("DescribeNode"), &()).await?;
    let held: pb::ListHeldChangesResponse =
        ctx.grpc_at(target, &method("ListHeldChanges"), &()).await?;
    let state = if node.propagation_frozen {
        Row::new("Changes", humanize::count(held.changes.len(), "change"))
            .warning("Held:")
            .action(action_button(ctx, region, ("Thaw", "Release changes", "thaw --at")))
    } else {
        let hold = action_button(ctx, region, ("Freeze", "Hold changes", "freeze --at"));
        Row::new("Changes", "Not held").action(hold)
    };
    let waiting = held
        .changes
        .iter()
        .take(MAX_HELD_CHANGES_SHOWN)
        .map(|change| Row::new("Waiting", change.summaries.join("; ")));
    Ok([state].into_iter().chain(waiting).collect())
}

async fn clock_rows(ctx: &PageContext<'_>) -> Result<Vec<Row>, ConsoleError> {
    let cluster: pb::DescribeClusterResponse = ctx.grpc(&method("DescribeCluster"), &()).await?;
    let form = |action, label| Form::new(action, "tidegate:SetClock", label).resource("*");
    let command = Command::new("tidegate cluster set-clock");
    let advance = form("AdvanceClock", "Advance clock")
        .dialog(
            "Advance the clock?",
            "The clock cannot be set back. Advancing it by 15 minutes or more signs out all \
             users, including you.",
        )
        .field(Field::choice("time", "By", &CLOCK_STEPS.map(|(label, _)| label)))
        .command(command.clone().field("--advance ", "time", "5min"));
    let (state, toggle) = if cluster.clock.is_some_and(|clock| clock.frozen) {
        ("Frozen", form("StartClock", "Resume").command(command.literal("--thaw")))
    } else {
        ("Running", form("StopClock", "Freeze").command(command.literal("--freeze")))
    };
    Ok(vec![
        Row::new("Time", humanize::date(ctx.viewer.now)).action(advance.into_html(ctx)),
        Row::new("State", state).action(toggle.into_html(ctx)),
    ])
}

fn selected_duration(
    ctx: &PageContext<'_>,
    choices: &[(&str, u64)],
) -> Option<prost_types::Duration> {
    let (_, millis) = choices.iter().find(|(label, _)| *label == ctx.posted("time"))?;
    Duration::from_millis(*millis).try_into().ok()
}

pub(crate) async fn handle_form(
    ctx: &PageContext<'_>,
    action: &str,
) -> Result<Outcome, ConsoleError> {
    if matches!(action, "AdvanceClock" | "StopClock" | "StartClock") {
        let request = pb::SetClockRequest {
            request_id: String::new(),
            advance: selected_duration(ctx, &CLOCK_STEPS),
            freeze: action == "StopClock",
            thaw: action == "StartClock",
        };
        let response: pb::SetClockResponse = ctx.grpc(&method("SetClock"), &request).await?;
        return Ok(Outcome::saved(ctx, response.metadata));
    }
    let links = links(ctx).await?;
    let region = ctx.replication.regions().find(|region| region_of(region) == ctx.posted("region"));
    let region = region.ok_or_else(|| ConsoleError::invalid("Unknown region."))?;
    match action {
        "Freeze" | "Thaw" => call_each(ctx, region, &format!("{action}Propagation"), &()).await?,
        "Partition" | "Heal" | "Latency" => {
            update_links(ctx, &links, region_of(region), action).await?;
        }
        _ => return Err(ConsoleError::invalid("Unknown form action.")),
    }
    Ok(Outcome::back(ctx, ""))
}

/// Updates all of a region's links, because gossip would otherwise route around the fault.
async fn update_links(
    ctx: &PageContext<'_>,
    links: &[Link],
    region: &str,
    action: &str,
) -> Result<(), ConsoleError> {
    for other in ctx.replication.regions().map(region_of) {
        if other == region {
            continue;
        }
        // Preserve the other region's own latency and partition relative to the home region.
        let other_home_link = link_between(links, &ctx.replication.home, other);
        for mut link in [link_between(links, region, other), link_between(links, other, region)] {
            if action == "Latency" {
                let delay = core::cmp::max_by_key(
                    selected_duration(ctx, &LATENCIES),
                    other_home_link.delay,
                    |d| humanize::from_proto_duration(*d),
                );
                link = Link { delay, delay_max: None, sigma: 0.0, ..link };
            } else {
                link.partitioned = action == "Partition" || other_home_link.partitioned;
            }
            let request = pb::SetLinkRequest { link: Some(link) };
            call_each(ctx, &ctx.replication.members, "SetLink", &request).await?;
        }
    }
    Ok(())
}

/// Calls an RPC on each of `members`, because every node injects faults into its own links.
async fn call_each(
    ctx: &PageContext<'_>,
    members: &[Member],
    name: &str,
    request: &impl Message,
) -> Result<(), ConsoleError> {
    let path = method(name);
    join_all(
        members
            .iter()
            .map(|member| ctx.grpc_at::<()>(TargetNode::Node(member.node), &path, request)),
    )
    .await
    .into_iter()
    .collect()
}
