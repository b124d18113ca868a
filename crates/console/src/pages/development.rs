//! The controls of a development cluster: distances, cuts, held changes and the clock.

use std::time::Duration;

use futures::future::join_all;
use prost::Message;
use tidegate_proto::cluster::v1::{self as pb, Link};

use super::cluster::method;
use crate::{
    command::Command,
    form::{Field, Form},
    frame::{Page, Sheet},
    html::Html,
    node::{At, Member, Refusal},
    outcome::Outcome,
    pulse::region_of,
    section::{Row, Section},
    visit::Visit,
    words,
};

const PERMISSION: &str = "tidegate:ConfigureLinkModel";
/// The distances that the form offers, as the command line writes them and in milliseconds.
const DISTANCES: [(&str, u64); 6] =
    [("0ms", 0), ("10ms", 10), ("40ms", 40), ("120ms", 120), ("300ms", 300), ("1s", 1_000)];
/// The same for the steps of the clock.
const STEPS: [(&str, u64); 4] = [
    ("5min", 300_000),
    ("1h", 3_600_000),
    ("1day", words::DAY_MILLIS),
    ("91days", 91 * words::DAY_MILLIS),
];
/// Held changes of one region that are shown.
const HELD_SHOWN_MAX: usize = 20;

async fn links(visit: &Visit<'_>) -> Result<Vec<Link>, Refusal> {
    Ok(visit.grpc::<pb::ListLinksResponse>(&method("ListLinks"), &()).await?.links)
}

fn between(links: &[Link], from: &str, to: &str) -> Link {
    let known = links.iter().find(|link| link.from_region == from && link.to_region == to).cloned();
    known.unwrap_or_else(|| Link {
        from_region: from.to_owned(),
        to_region: to.to_owned(),
        ..Link::default()
    })
}

pub(crate) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    if !visit.viewer.is_development {
        return Err(Refusal::new("NoSuchEntity", "Only a development cluster has these controls."));
    }
    let (links, mut sections) = (links(visit).await?, Vec::new());
    visit.require("tidegate:GetReplicationStatus", "*")?;
    for member in visit.pulse.regions().filter_map(<[Member]>::first) {
        if member.region != visit.pulse.home {
            let mut section = Section::new(&member.region);
            section.rows = link_rows(visit, &between(&links, &visit.pulse.home, &member.region));
            let held = section.noting(held_rows(visit, member).await);
            section.rows.extend(held);
            sections.push(section.draw());
        }
    }
    let mut clock = Section::new("Clock");
    clock.rows = clock.noting(clock_rows(visit).await);
    sections.push(clock.draw());
    Ok(Sheet {
        heading: "Make things go wrong".to_owned(),
        lead: "Move a region away, cut it off, or hold its changes. Then change something."
            .to_owned(),
        links: vec![("/map".to_owned(), "Watch it on the map".to_owned())],
        sections,
        ..Sheet::default()
    }
    .into())
}

/// A button that acts on a region at once. `words` are those of `tidegate cluster`.
fn switch(visit: &Visit<'_>, region: &str, (order, label, words): (&str, &str, &str)) -> Html {
    let command = Command::new("tidegate cluster").words(words).value("", region);
    Form::new(order, PERMISSION, label).on("*").with("region", region).command(command).draw(visit)
}

fn link_rows(visit: &Visit<'_>, link: &Link) -> Vec<Row> {
    let (home, region) = (link.from_region.as_str(), link.to_region.as_str());
    let command = |from, to| {
        Command::new("tidegate cluster set-link")
            .value("", from)
            .value("", to)
            .field("--delay ", "time", "120ms")
    };
    let form = Form::new("Distance", PERMISSION, "Set the distance")
        .on("*")
        .with("region", region)
        .asking(
            format!("How far away is {region}?"),
            "Messages to and from every other region take at least this long.",
        )
        .field(Field::choice("time", "One way", &DISTANCES.map(|(word, _)| word)).value("120ms"))
        .command(command(home, region))
        .command(command(region, home));
    let distance = words::span(words::read_duration(link.delay).unwrap_or_default());
    let connection = if link.partitioned {
        Row::new("Link", "").warning_if(true, "Cut off").action(switch(
            visit,
            region,
            ("Heal", "Connect", "heal"),
        ))
    } else {
        Row::new("Link", "Connected").action(switch(visit, region, ("Cut", "Cut off", "partition")))
    };
    vec![Row::new("Distance", format!("{distance} from home")).action(form.draw(visit)), connection]
}

async fn held_rows(visit: &Visit<'_>, member: &Member) -> Result<Vec<Row>, Refusal> {
    let (at, region) = (At::Node(member.node), &member.region);
    let node: pb::DescribeNodeResponse = visit.grpc_at(at, &method("DescribeNode"), &()).await?;
    let held: pb::ListHeldChangesResponse =
        visit.grpc_at(at, &method("ListHeldChanges"), &()).await?;
    let state = if node.propagation_frozen {
        Row::new("Changes", words::count(held.changes.len(), "change"))
            .warning_if(true, "Held:")
            .action(switch(visit, region, ("Thaw", "Release changes", "thaw --at")))
    } else {
        Row::new("Changes", "Not held").action(switch(
            visit,
            region,
            ("Freeze", "Hold changes", "freeze --at"),
        ))
    };
    let waiting = held
        .changes
        .iter()
        .take(HELD_SHOWN_MAX)
        .map(|change| Row::new("Waiting", change.what.join("; ")));
    Ok([state].into_iter().chain(waiting).collect())
}

async fn clock_rows(visit: &Visit<'_>) -> Result<Vec<Row>, Refusal> {
    let cluster: pb::DescribeClusterResponse = visit.grpc(&method("DescribeCluster"), &()).await?;
    let form = |order, label| Form::new(order, "tidegate:SetClock", label).on("*");
    let command = Command::new("tidegate cluster set-clock");
    let advance = form("AdvanceClock", "Move it forward")
        .asking(
            "Move the clock forward?",
            "It never goes back. A step of 15 minutes or more signs everybody out, you too.",
        )
        .field(Field::choice("time", "By", &STEPS.map(|(word, _)| word)))
        .command(command.clone().field("--advance ", "time", "5min"));
    let (state, toggle) = if cluster.clock.is_some_and(|clock| clock.frozen) {
        ("Stands still", form("StartClock", "Let it run").command(command.words("--thaw")))
    } else {
        ("Runs", form("StopClock", "Stop it").command(command.words("--freeze")))
    };
    Ok(vec![
        Row::new("Time", words::date(visit.viewer.now)).action(advance.draw(visit)),
        Row::new("State", state).action(toggle.draw(visit)),
    ])
}

fn chosen(visit: &Visit<'_>, choices: &[(&str, u64)]) -> Option<prost_types::Duration> {
    let (_, millis) = choices.iter().find(|(word, _)| *word == visit.posted("time"))?;
    Duration::from_millis(*millis).try_into().ok()
}

pub(crate) async fn carry_out(visit: &Visit<'_>, order: &str) -> Result<Outcome, Refusal> {
    if matches!(order, "AdvanceClock" | "StopClock" | "StartClock") {
        let request = pb::SetClockRequest {
            request_id: String::new(),
            advance: chosen(visit, &STEPS),
            freeze: order == "StopClock",
            thaw: order == "StartClock",
        };
        let answer: pb::SetClockResponse = visit.grpc(&method("SetClock"), &request).await?;
        return Ok(Outcome::back(visit, &answer.metadata.unwrap_or_default().token));
    }
    let links = links(visit).await?;
    let region = visit.pulse.regions().find(|region| region_of(region) == visit.posted("region"));
    let region = region.ok_or_else(|| Refusal::invalid("There is no such region."))?;
    match order {
        "Freeze" | "Thaw" => tell(visit, region, &format!("{order}Propagation"), &()).await?,
        "Cut" | "Heal" | "Distance" => reshape(visit, &links, region_of(region), order).await?,
        _ => return Err(Refusal::invalid("The console has no such form.")),
    }
    Ok(Outcome::back(visit, ""))
}

/// Changes all links of a region, since gossip would take the way round through another one.
async fn reshape(
    visit: &Visit<'_>,
    links: &[Link],
    region: &str,
    order: &str,
) -> Result<(), Refusal> {
    for other in visit.pulse.regions().map(region_of) {
        if other == region {
            continue;
        }
        // The other region keeps its own distance from home, and its own cut.
        let others_own = between(links, &visit.pulse.home, other);
        for mut link in [between(links, region, other), between(links, other, region)] {
            if order == "Distance" {
                let delay =
                    core::cmp::max_by_key(chosen(visit, &DISTANCES), others_own.delay, |d| {
                        words::read_duration(*d)
                    });
                link = Link { delay, delay_max: None, sigma: 0.0, ..link };
            } else {
                link.partitioned = order == "Cut" || others_own.partitioned;
            }
            tell(visit, &visit.pulse.members, "SetLink", &pb::SetLinkRequest { link: Some(link) })
                .await?;
        }
    }
    Ok(())
}

/// Makes one call at each of these nodes: every node shapes its own links.
async fn tell(
    visit: &Visit<'_>,
    members: &[Member],
    name: &str,
    request: &impl Message,
) -> Result<(), Refusal> {
    let path = method(name);
    join_all(
        members.iter().map(|member| visit.grpc_at::<()>(At::Node(member.node), &path, request)),
    )
    .await
    .into_iter()
    .collect()
}
