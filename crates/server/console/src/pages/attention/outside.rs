//! Finds the roles and resources that can be accessed from outside the account.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource};
use tidegate_policy_analysis::{
    reachability::{CallerKind, Exposure, ExternalAccess, TrustZone, Verdict, external_callers},
    review::mark_services_for_outsiders,
    snapshot::Account,
};

use super::report::{Finding, Report, require, within};
use crate::{
    context::PageContext,
    humanize::{join_names, provider_name, short_name},
    kind::Kind,
    node::{ConsoleError, Snapshot},
    pages::resources,
};

pub(super) async fn check(
    ctx: &PageContext<'_>,
    snapshot: Snapshot,
    model: Arc<Account>,
    limit: Duration,
) -> Result<Report, ConsoleError> {
    let denied = require(ctx, &["tidegate:ListResources", "tidegate:GetResource"]).err();
    let skipped =
        denied.map(|error| format!("Buckets and other resources were skipped. {}", error.message));
    within(ctx, limit, move |should_continue| {
        // A finding could otherwise name a principal that only an RCP mentions.
        let account = Account { resource_control: Vec::new(), ..model.select(|_| false, None) };
        let report = Report { skipped, ..Report::default() };
        let mut search = Search { account, should_continue, report };
        if search.report.skipped.is_none() {
            search.add_resources(&snapshot);
        }
        for arn in model.roles() {
            let name = short_name(arn);
            let policy = || model.trust(arn).ok().cloned();
            search.add(arn, ("Role", name), Kind::Role.page_url(name), &policy);
        }
        search.report
    })
    .await
}

struct Search<'a> {
    account: Account,
    should_continue: &'a dyn Fn() -> bool,
    report: Report,
}

impl Search<'_> {
    fn add_resources(&mut self, snapshot: &Snapshot) {
        for resource in snapshot.resources() {
            let record = resource.record();
            if record.policy.is_none() || resource.restricts_public_access() {
                continue;
            }
            let (kind, name) = resources::describe(&record.arn);
            let url = resources::page_url(&record.arn);
            if record.is_public() {
                self.report.findings.push(Finding {
                    is_severe: true,
                    name: name.to_owned(),
                    url,
                    status: "Public.",
                    text: format!(
                        "{kind} whose policy allows public access, or could not be proved not to."
                    ),
                });
                continue;
            }
            let policy = || {
                let text = snapshot.resource_policy(resource);
                let document = PolicyDocument::parse(&text, PolicyKind::Resource).ok()?;
                let source = PolicySource::Resource(record.arn.as_str().into());
                Some(Arc::new(CompiledPolicy::compile(source, &document)))
            };
            self.add(&record.arn, (kind, name), url, &policy);
        }
    }

    /// Analyzes one role or resource. `policy` returns `None` if its policy is not valid.
    fn add(
        &mut self,
        arn: &str,
        (kind, name): (&str, &str),
        url: String,
        policy: &dyn Fn() -> Option<Arc<CompiledPolicy>>,
    ) {
        let Some(policy) = (self.should_continue)().then(policy).flatten() else {
            self.report.undecided.push(name.to_owned());
            return;
        };
        let zone = TrustZone { accounts: [self.account.id].into(), ..TrustZone::default() };
        let mut result = external_callers(&self.account, &zone, arn, &policy, self.should_continue);
        self.account.resource_policies = [(arn.to_owned(), policy.into())].into();
        mark_services_for_outsiders(&self.account, &zone, arn, &mut result);
        if result.unknown.iter().any(|(_, exposure, _)| *exposure <= Exposure::Account) {
            self.report.undecided.push(name.to_owned());
        }
        // Only a deleted principal appears as its unique ID.
        result.findings.retain(|f| f.exposure() <= Exposure::Account && !f.caller.is_unique_id());
        // `"AWS": "*"` also matches an anonymous client, which cannot assume a role.
        let is_any_account = |f: &ExternalAccess| matches!(f.caller.kind, CallerKind::AnyAccount);
        if kind == "Role" && result.findings.iter().any(is_any_account) {
            result.findings.retain(|f| !matches!(f.caller.kind, CallerKind::Anonymous));
        }
        let is_public = result.findings.iter().any(|access| access.public);
        let shown = result.findings.iter().filter(|access| access.public == is_public);
        let callers: Vec<_> = shown.map(describe).collect::<BTreeSet<_>>().into_iter().collect();
        if !callers.is_empty() {
            self.report.findings.push(Finding {
                is_severe: is_public,
                name: name.to_owned(),
                url,
                status: if is_public { "Public." } else { "Outside access." },
                text: format!("{kind} open to {}.", join_names(&callers)),
            });
        }
    }
}

fn describe(access: &ExternalAccess) -> String {
    let name = &*access.caller.name;
    let caller = match access.caller.kind {
        CallerKind::Anonymous => "anonymous clients".to_owned(),
        CallerKind::AnyAccount => "any account".to_owned(),
        CallerKind::Service => format!("outsiders through {name}"),
        CallerKind::Provider => format!("users of {}", provider_name(name)),
        _ => access
            .caller
            .principal
            .account
            .map_or_else(|| name.to_owned(), |account| format!("account {account}")),
    };
    if access.when == Verdict::Always { caller } else { caller + " (with conditions)" }
}
