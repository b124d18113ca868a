//! Service last-accessed reports for entities, policies and the organization.
//!
//! Generating a report only stores the request. Its contents are computed from the current view
//! when it is fetched, so a job is always complete.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_aws_protocol::{Code, Fields, Value};
use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, OrganizationState, ResourceKind,
    node_local::{LAST_USED_MILLIS_MAX, LastUsed, LastUses, last_access_key},
    resource::{AccessReport, ReportKind, Resource, ResourceBody},
    sign_in::DAY_MILLIS,
};
use tidegate_policy::{catalog, grants_service};
use tidegate_policy_analysis::{reachability::may_allow_action, snapshot::PolicyLevels};
use tidegate_service::{
    Reason, ServiceError,
    inactivity::{Coverage, LastUse},
};

use crate::{
    consistency::ReadView,
    context::{Context, ResourceRef},
    error::ApiError,
    ops::{
        cloudtrail::CAVEATS_HEADER,
        iam::{
            reports::grants::{self, Identity},
            support::{create_resource, new_resource, page, random_uuid, reply},
        },
    },
};

const REPORT: ResourceKind = ResourceKind::AccessReport;

/// Stores a report job under a random ID.
async fn create_job(cx: &Context, kind: ReportKind, target: String) -> Result<Fields, ApiError> {
    let job = random_uuid(cx);
    let body = ResourceBody::AccessReport(AccessReport::new(kind, target));
    let new = new_resource(&job, body);
    let committed = cx.commit(create_resource(REPORT, new)).await?;
    // On a replay this is the ID of the first attempt.
    Ok(Fields::new().with("JobId", reply!(committed, Resource)?.name))
}

pub(crate) async fn generate(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let arn = input.required_text("Arn");
    let (_, account) = cx.read(ResourceRef::Arn(&arn)).await?;
    grants::target(&account, &arn)?;
    let kind = match input.text_or_empty("Granularity").as_str() {
        "ACTION_LEVEL" => ReportKind::Actions,
        _ => ReportKind::Services,
    };
    create_job(cx, kind, arn).await
}

/// Finds a report job.
fn find_job<'a>(
    account: &'a AccountState,
    job: &str,
    organization: bool,
) -> Result<(&'a Resource, &'a AccessReport), ApiError> {
    let is_id = job.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && job.chars().all(|c| c == '-' || c.is_ascii_hexdigit());
    if !is_id && !organization {
        return Err(ApiError::new(Code::InvalidInput, format!("Invalid job id: {job}")));
    }
    let found = account.resource(REPORT, job).and_then(|r| match &r.value.body {
        Some(ResourceBody::AccessReport(report)) => Some((&r.value, report)),
        _ => None,
    });
    let is_organization_report = |r: &AccessReport| r.kind() == Some(ReportKind::Organization);
    found
        .filter(|(_, r)| is_organization_report(r) == organization)
        .ok_or_else(|| ApiError::new(Code::NoSuchEntity, format!("Job {job} does not exist.")))
}

fn last_used_time(used: &LastUsed) -> UnixMillis {
    UnixMillis(used.minute.saturating_mul(60_000))
}

/// Returns the region of a service without a recorded use: `unknown` if uses after `since` may be
/// missing. A response header then has the reason.
fn check_coverage(cx: &Context, coverage: &Coverage, since: u64) -> Option<&'static str> {
    // As in AWS, reports cover only the retention period.
    let since = since.max(cx.now().0.saturating_sub(LAST_USED_MILLIS_MAX - DAY_MILLIS));
    if coverage.is_complete_since(since) {
        return None;
    }
    cx.set_header(CAVEATS_HEADER, &coverage.describe_incomplete(since));
    Some(LastUse::UNKNOWN)
}

fn first_created(identities: &[Identity]) -> u64 {
    identities.iter().map(|identity| identity.created).min().unwrap_or(u64::MAX)
}

/// Adds the members that all fetched reports have.
fn with_job_status(output: Fields, resource: &Resource) -> Fields {
    output
        .with("JobStatus", "COMPLETED")
        .with("JobCreationDate", UnixMillis(resource.created))
        .with("JobCompletionDate", UnixMillis(resource.created))
}

/// Returns the identity that used a service last, and how many have used it.
fn latest_use<'a>(
    uses: LastUses<'a>,
    account: u64,
    identities: &'a [Identity],
    cell: impl Fn(&Identity) -> String,
) -> (Option<(&'a Identity, &'a Arc<LastUsed>)>, usize) {
    let uses = identities
        .iter()
        .filter_map(|identity| Some((identity, uses.last_used(account, &cell(identity))?)));
    let uses: Vec<_> = uses.collect();
    let count = uses.len();
    (uses.into_iter().max_by_key(|(_, used)| used.minute), count)
}

/// Returns the actions of a service that were used, each with the identity that used it last.
fn action_usage(
    uses: LastUses<'_>,
    account: u64,
    identities: &[Identity],
    service: &str,
) -> Vec<Value> {
    let mut last: BTreeMap<&str, (&Identity, &Arc<LastUsed>)> = BTreeMap::new();
    for identity in identities {
        let prefix = format!("{}:", last_access_key(&identity.id, service, None));
        let cells = uses
            .all_last_used(account)
            .filter_map(|(cell, used)| cell.strip_prefix(&prefix).map(|action| (action, used)));
        for (action, used) in cells {
            match last.get(action) {
                Some((_, latest)) if latest.minute >= used.minute => {}
                _ => drop(last.insert(action, (identity, used))),
            }
        }
    }
    let to_value = |(action, (identity, used)): (&str, (&Identity, &Arc<LastUsed>))| {
        Fields::new()
            .with("ActionName", action)
            .with("LastAccessedEntity", &*identity.arn)
            .with("LastAccessedTime", last_used_time(used))
            .with("LastAccessedRegion", &*used.region)
            .into()
    };
    last.into_iter().map(to_value).collect()
}

pub(crate) async fn get(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let job = input.required_text("JobId");
    let (view, account) = cx.read(ResourceRef::Account).await?;
    let (resource, report) = find_job(&account, &job, false)?;
    let target = grants::target(&account, &report.subject)?;
    let documents = grants::documents(&account, &target)?;
    let identities = grants::entities(&account, &target);
    let unknown =
        check_coverage(cx, cx.activity(&view, &account).coverage(), first_created(&identities));
    let by_action = report.kind() == Some(ReportKind::Actions);
    let account_id = account.id().as_u64();
    let granted = catalog::services()
        .iter()
        .filter(|s| documents.iter().any(|d| grants_service(d, s.prefix)));
    let items = granted.map(|service| {
        let (last, count) =
            latest_use(view.last_uses(cx.now().0), account_id, &identities, |identity| {
                last_access_key(&identity.id, service.prefix, None)
            });
        let tracked = if by_action {
            action_usage(view.last_uses(cx.now().0), account_id, &identities, service.prefix)
        } else {
            Vec::new()
        };
        let fields = Fields::new()
            .with("ServiceName", service.name)
            .with("ServiceNamespace", service.prefix)
            .with_some("LastAuthenticated", last.map(|(_, used)| last_used_time(used)))
            .with_some("LastAuthenticatedEntity", last.map(|(identity, _)| &*identity.arn))
            .with_some("LastAuthenticatedRegion", last.map(|(_, used)| &*used.region).or(unknown))
            .with("TotalAuthenticatedEntities", u32::try_from(count).unwrap_or(u32::MAX))
            .with_some(
                "TrackedActionsLastAccessed",
                (!tracked.is_empty()).then_some(Value::List(tracked)),
            );
        (service.prefix.to_owned(), fields)
    });
    let granularity = if by_action { "ACTION_LEVEL" } else { "SERVICE_LEVEL" };
    let page = page(cx, input, "ServicesLastAccessed", items)?;
    Ok(with_job_status(page, resource).with("JobType", granularity))
}

/// Looks up a service by its namespace.
fn find_service(
    cx: &Context,
    namespace: &str,
) -> Result<&'static catalog::Service<'static>, ApiError> {
    catalog::service(namespace).ok_or_else(|| {
        let operation = cx.operation().name;
        let message = format!("{operation}: the service namespace {namespace} is not known.");
        ApiError::new(Code::InvalidInput, message)
    })
}

pub(crate) async fn get_with_entities(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let job = input.required_text("JobId");
    let service = find_service(cx, &input.required_text("ServiceNamespace"))?;
    let (view, account) = cx.read(ResourceRef::Account).await?;
    let (resource, report) = find_job(&account, &job, false)?;
    let target = grants::target(&account, &report.subject)?;
    let mut identities = grants::entities(&account, &target);
    check_coverage(cx, cx.activity(&view, &account).coverage(), first_created(&identities));
    identities.sort_by(|a, b| a.arn.cmp(&b.arn));
    let items = identities.iter().map(|identity| {
        let cell = last_access_key(&identity.id, service.prefix, None);
        let used = view.last_uses(cx.now().0).last_used(account.id().as_u64(), &cell);
        let info = Fields::new()
            .with("Arn", &*identity.arn)
            .with("Name", &*identity.name)
            .with("Type", identity.kind)
            .with("Id", &*identity.id)
            .with("Path", &*identity.path);
        let fields = Fields::new()
            .with("EntityInfo", info)
            .with_some("LastAuthenticated", used.map(|u| last_used_time(u)));
        (identity.arn.clone(), fields)
    });
    let page = page(cx, input, "EntityDetailsList", items)?;
    Ok(with_job_status(page, resource))
}

pub(crate) async fn list_granting(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let arn = input.required_text("Arn");
    let (_, account) = cx.read(ResourceRef::Arn(&arn)).await?;
    let target = grants::target(&account, &arn)?;
    if let grants::Target::Policy(_) = target {
        let message = format!("{arn} is a policy ARN. Specify the ARN of a user, group or role.");
        return Err(ApiError::new(Code::InvalidInput, message));
    }
    let mut namespaces = input.texts("ServiceNamespaces");
    for namespace in &namespaces {
        find_service(cx, namespace)?;
    }
    namespaces.sort();
    namespaces.dedup();
    let policies = grants::policies(&account, &target)?;
    let items = namespaces.into_iter().map(|namespace| {
        let granted =
            policies.iter().filter(|p| grants_service(&p.document, &namespace.to_lowercase()));
        let fields = Fields::new()
            .with("ServiceNamespace", &*namespace)
            .with("Policies", granted.map(|p| p.fields.clone()).collect::<Value>());
        (namespace, fields)
    });
    page(cx, input, "PoliciesGrantingServiceAccess", items)
}

pub(crate) async fn generate_organization(
    cx: &Context,
    input: &Fields,
) -> Result<Fields, ApiError> {
    let (path, state) = (input.required_text("EntityPath"), &cx.caller()?.state);
    let report = format!("arn:{}:iam::{}:access-report/{path}", state.partition(), state.id());
    let (view, _) = cx.read(ResourceRef::Arn(&report)).await?;
    require_management_account(cx, &view)?;
    create_job(cx, ReportKind::Organization, path).await
}

/// Returns the organization that the caller's account manages.
fn require_management_account<'v>(
    cx: &Context,
    view: &'v ReadView,
) -> Result<&'v OrganizationState, ApiError> {
    let account = cx.caller()?.account;
    if let Some(organization) = view.directory.organization_of(account)
        && organization.management_account() == account
    {
        return Ok(organization);
    }
    let message = format!(
        "User: {} is not authorized to perform: iam:{} because the account is not the management \
         account of an organization",
        cx.caller()?.resolved.principal.arn,
        cx.operation().name
    );
    Err(ApiError::new(Code::AccessDenied, message))
}

/// Returns the accounts under an organization path, or `None` if the path does not exist.
fn accounts_under(organization: &OrganizationState, path: &str) -> Option<Vec<u64>> {
    let path = path.trim_end_matches('/');
    let prefix = organization.path(path.rsplit('/').next()?)?;
    let is_under = |account: &u64| {
        entity_path(organization, *account)
            .is_some_and(|own| own == path || own.starts_with(&prefix))
    };
    let accounts = organization.members().map(|member| member.account).filter(is_under);
    (prefix.trim_end_matches('/') == path).then(|| accounts.collect())
}

/// Returns a member's path, which ends with its ID.
fn entity_path(organization: &OrganizationState, account: u64) -> Option<String> {
    Some(organization.path(&format!("{account:012}"))?.trim_end_matches('/').to_owned())
}

/// The last use of a service with its account, and the number of entities that used it.
#[derive(Default)]
struct ServiceUsage<'a> {
    last: Option<(u64, &'a Arc<LastUsed>)>,
    entities: usize,
}

fn service_usage<'a>(uses: LastUses<'a>, accounts: &[u64]) -> BTreeMap<&'a str, ServiceUsage<'a>> {
    let mut service_usage: BTreeMap<&str, ServiceUsage<'_>> = BTreeMap::new();
    for account in accounts {
        for (cell, used) in uses.all_last_used(*account) {
            // Skip the cells of access keys, roles and individual actions.
            let Some((_, namespace)) =
                cell.split_once('/').filter(|(_, namespace)| !namespace.contains(':'))
            else {
                continue;
            };
            let totals = service_usage.entry(namespace).or_default();
            totals.entities += 1;
            if totals.last.is_none_or(|(_, latest)| latest.minute < used.minute) {
                totals.last = Some((*account, used));
            }
        }
    }
    service_usage
}

/// Returns the services that have an action which `scps` may allow.
fn allowed_services(
    cx: &Context,
    scps: &PolicyLevels,
) -> Result<Vec<&'static catalog::Service<'static>>, ApiError> {
    let mut allowed = Vec::new();
    for service in catalog::services() {
        if cx.is_cancelled() {
            return Err(ServiceError::new(Reason::Overloaded, "the report timed out").into());
        }
        let mut actions = service.actions().iter();
        if scps.is_empty() || actions.any(|action| may_allow_action(scps, &action.to_string())) {
            allowed.push(service);
        }
    }
    Ok(allowed)
}

/// Reports on the services that the entity's SCPs allow.
pub(crate) async fn get_organization(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let job = input.required_text("JobId");
    let (view, account) = cx.read(ResourceRef::Account).await?;
    let (resource, report) = find_job(&account, &job, true)?;
    let organization = require_management_account(cx, &view)?;
    let Some(accounts) = accounts_under(organization, &report.subject) else {
        let error = Fields::new()
            .with("Code", "InvalidInput")
            .with("Message", format!("The entity path {} does not exist.", report.subject));
        let output = with_job_status(Fields::new(), resource);
        return Ok(output.with("JobStatus", "FAILED").with("ErrorDetails", error));
    };
    let used = service_usage(view.last_uses(cx.now().0), &accounts);
    let add = |coverage: Coverage, id: &u64| coverage.for_account(&view, *id, cx.now().0);
    let unknown = check_coverage(cx, &accounts.iter().fold(cx.coverage(&view), add), 0);
    let id = report.subject.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
    let scps = organization.target(id).map(|target| organization.service_control(target));
    let all_services = allowed_services(cx, &scps.unwrap_or_default())?;
    let saturate = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let unused = all_services.iter().filter(|s| !used.contains_key(s.prefix)).count();
    let mut rows: Vec<(&catalog::Service, Option<&ServiceUsage<'_>>)> =
        all_services.iter().map(|s| (*s, used.get(s.prefix))).collect();
    let time = |row: &(&catalog::Service, Option<&ServiceUsage<'_>>)| {
        row.1.and_then(|s| s.last).map_or(0, |(_, used)| used.minute)
    };
    let key = input.text_or_empty("SortKey");
    if key.starts_with("LAST_AUTHENTICATED_TIME") {
        rows.sort_by_key(time);
    }
    if key.ends_with("_DESCENDING") {
        rows.reverse();
    }
    // The caller chooses the order, so the page key is the row's index.
    let items = rows.into_iter().enumerate().map(|(index, (service, used))| {
        let last = used.and_then(|s| s.last);
        let path = last.and_then(|(account, _)| entity_path(organization, account));
        let fields = Fields::new()
            .with("ServiceName", service.name)
            .with("ServiceNamespace", service.prefix)
            .with_some("Region", last.map(|(_, used)| &*used.region).or(unknown))
            .with_some("EntityPath", path)
            .with_some("LastAuthenticatedTime", last.map(|(_, used)| last_used_time(used)))
            .with("TotalAuthenticatedEntities", saturate(used.map_or(0, |s| s.entities)));
        (format!("{index:08}"), fields)
    });
    Ok(with_job_status(page(cx, input, "AccessDetails", items)?, resource)
        .with("NumberOfServicesAccessible", saturate(all_services.len()))
        .with_some("NumberOfServicesNotAccessed", unknown.is_none().then(|| saturate(unused))))
}
