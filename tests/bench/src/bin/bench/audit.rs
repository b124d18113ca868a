//! Benchmarks searches in short and long audit logs while 1,000 records per second are written.

use std::{
    path::Path,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use futures::StreamExt as _;
use tidegate_archive::Archive;
use tidegate_audit::{Block, Check, Event, Identity, uuid};
use tidegate_bench::{BoxError, Cluster};
use tidegate_client::Client;
use tidegate_proto::{
    audit::v1::{LookupAttribute, LookupEventsRequest},
    sts::v1::GetCallerIdentityRequest,
};

use crate::stats::{millis, percentile};

/// Options for the audit benchmark.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Audit log sizes, in records
    #[arg(long, value_delimiter = ',', default_value = "100000,10000000")]
    records: Vec<u64>,
    /// Records per block (a node signs one block every half second)
    #[arg(long, default_value_t = 100)]
    block: u64,
    /// Seconds of searching per size
    #[arg(long, default_value_t = 30)]
    seconds: u64,
}

/// The generated log spans 90 days.
const SPAN_MILLIS: u64 = 90 * 86_400_000;
/// The attributes used by each search. Their values come from an existing event.
const SEARCHES: [&str; 12] = [
    "",
    "EventId",
    "EventName",
    "ReadOnly",
    "Username",
    "ResourceType",
    "ResourceName",
    "EventSource",
    "AccessKeyId",
    "SourceIPAddress",
    "Username ErrorCode",
    "Username EventName ResourceName",
];

/// Generates a request by one of 5,000 users on one of 100,000 roles. One in 50 is denied.
fn event(number: u64, time: u64) -> Event {
    let id = Event::default().derived_id(&number.to_be_bytes());
    let random = id.first_chunk().copied().map_or(0, u64::from_be_bytes);
    let (user, role) = (random % 5_000, (random >> 16) % 100_000);
    let mut event = Event {
        time,
        account: 1,
        service: "iam".into(),
        name: format!("Operation{}", (random >> 40) % 100),
        identity: Identity {
            kind: "IAMUser".into(),
            principal_id: format!("AIDA{user:017}"),
            arn: format!("arn:aws:iam::000000000001:user/user{user}"),
            access_key: format!("AKIA{user:016}"),
            name: format!("user{user}"),
            ..Identity::default()
        },
        address: format!("10.0.{}.{}", user / 250, user % 250),
        user_agent:
            "aws-cli/2.38.5 md/awscrt#0.27.6 ua/2.1 os/linux#6.12 md/arch#x86_64 lang/python#3.13"
                .into(),
        request: format!(r#"{{"roleName":"role{role}"}}"#),
        request_id: uuid(&id),
        read_only: !number.is_multiple_of(10),
        id,
        ..Event::default()
    };
    let resource = format!("arn:aws:iam::000000000001:role/role{role}");
    event.add_check(Check {
        action: event.name.clone(),
        resource,
        effect: "Allow".into(),
        ..Check::default()
    });
    if number.is_multiple_of(50) {
        event.fail("AccessDenied", "no identity-based policy allows the action");
    }
    event
}

fn fill(file: &Path, records: u64, block: u64) -> Result<(), BoxError> {
    let start =
        u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())? - SPAN_MILLIS;
    let (archive, mut blocks) = (Archive::open(file, false)?, Vec::new());
    let time = |number| start + number * (SPAN_MILLIS / records);
    for first in (0..records).step_by(block.try_into()?) {
        let events = (first..first + block).map(|number| event(number, time(number))).collect();
        blocks.extend(
            Block { node: 1 + first / block % 5, first, ..Block::default() }.with_events(events),
        );
        if blocks.len() >= 100 || first + block >= records {
            archive.append(&core::mem::take(&mut blocks), &[], time(first))?;
            // Summarize incrementally, as a running node does.
            while archive.summarize()? {}
        }
    }
    Ok(std::fs::File::open(file)?.sync_all()?)
}

/// Returns the time taken to fetch the first page of results.
async fn search(client: &Client, keys: &str, event: &Event) -> Result<Duration, BoxError> {
    let attribute = |key: &str| {
        let attribute_value = match key {
            "EventId" => uuid(&event.id),
            "EventName" => event.name.clone(),
            "ReadOnly" => "false".into(),
            "Username" => event.identity.name.clone(),
            "ResourceType" => "AWS::IAM::Role".into(),
            "ResourceName" => event.resources.concat(),
            "EventSource" => event.source(),
            "AccessKeyId" => event.identity.access_key.clone(),
            "SourceIPAddress" => event.address.clone(),
            _ => event.error_code.clone(),
        };
        LookupAttribute { attribute_key: key.into(), attribute_value }
    };
    let request = LookupEventsRequest {
        lookup_attributes: keys.split_whitespace().map(attribute).collect(),
        ..Default::default()
    };
    let start = Instant::now();
    let page = client.send(&request).await?;
    if page.events.is_empty() || page.events.len() < 50 && !page.next_page_token.is_empty() {
        return Err(format!("the first page of `{keys}` has {} events", page.events.len()).into());
    }
    Ok(start.elapsed())
}

async fn measure(binary: &Path, records: u64, args: &Args) -> Result<(), BoxError> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Cluster::create(binary, dir.path())?;
    cluster.retain_nodes(&[1])?;
    tidegate_store::init_data_directory(&dir.path().join("n1/store"))?;
    let file = dir.path().join("n1/store/trail.sqlite");
    fill(&file, records, args.block)?;
    let bytes = file.metadata()?.len() / records;
    cluster.start(1)?;
    let client = &cluster.client(1).await?;
    let end = Instant::now() + Duration::from_secs(args.seconds);
    let ticks = tokio_stream::wrappers::IntervalStream::new(tokio::time::interval(
        Duration::from_millis(1),
    ));
    let calls = ticks
        .take_until(tokio::time::sleep_until(end.into()))
        .map(|_| client.send(&GetCallerIdentityRequest {}));
    let recorded =
        calls.buffer_unordered(64).fold(0, async |sum, response| sum + u64::from(response.is_ok()));
    let searching = async {
        let (mut times, mut number) = (SEARCHES.map(|_| Vec::new()), 0);
        while Instant::now() < end {
            for (keys, times) in SEARCHES.iter().zip(&mut times) {
                number = (number + 50 * 7_919) % records;
                times.push(search(client, keys, &event(number, 0)).await?);
            }
        }
        Ok::<_, BoxError>(times)
    };
    let (recorded, times) = tokio::join!(recorded, searching);
    let (rate, resident) = (recorded / args.seconds, cluster.resident_bytes(1)? >> 20);
    println!(
        "\n{records} records, {bytes} bytes each on disk; {rate} new records/s; {resident} MiB \
         resident\n"
    );
    println!("| attributes | searches | p50 | p99 |\n|---|---|---|---|");
    for (keys, mut times) in SEARCHES.iter().zip(times?) {
        times.sort();
        println!(
            "| {keys} | {} | {} | {} |",
            times.len(),
            millis(percentile(&times, 0.5)),
            millis(percentile(&times, 0.99))
        );
    }
    Ok(())
}

/// Runs the benchmark and prints a table for each size.
pub(crate) async fn run(binary: &Path, args: &Args) -> Result<(), BoxError> {
    for records in &args.records {
        measure(binary, *records, args).await?;
    }
    Ok(())
}
