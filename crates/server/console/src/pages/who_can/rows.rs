//! Describes a principal's access as a table row.

use std::collections::BTreeSet;

use tidegate_base::ArnRef;
use tidegate_model::AccountState;
use tidegate_policy::{PolicySource, StatementRef};
use tidegate_policy_analysis::reachability::{
    Caller, CallerKind, Formula, PrincipalAccess, Verdict, Witness,
};
use tidegate_service::ANONYMOUS;

use super::{
    findings::{Access, Certainty},
    question::{Check, is_pattern},
};
use crate::{
    access::link_if_open, conditions, context::PageContext, humanize::short_name, kind::Kind,
    pages::resources, request::link,
};

/// Maximum number of characters of a condition that are shown.
const CONDITION_CHARS_MAX: usize = 1_000;
/// Maximum number of granting statements that are shown for each group of actions.
const STATEMENTS_MAX: usize = 10;

#[derive(Default)]
pub(super) struct PrincipalRow {
    pub(super) name: String,
    pub(super) url: String,
    pub(super) kind: String,
    pub(super) is_outside: bool,
    /// The reasons that the principal cannot use its access now.
    pub(super) marks: Vec<&'static str>,
    /// For a role, the page that lists who can assume it.
    pub(super) assume_url: String,
    pub(super) grants: Vec<Grant>,
}

/// Actions that are allowed under the same conditions and by the same statements.
pub(super) struct Grant {
    pub(super) status: &'static str,
    pub(super) actions: Vec<String>,
    /// The names and URLs of the roles to assume first, in order.
    pub(super) roles: Vec<(String, String)>,
    pub(super) conditions: Vec<String>,
    /// Pairs of description and URL. The URL is empty if there is no page to link to.
    pub(super) statements: Vec<(String, String)>,
    pub(super) why_url: String,
}

pub(super) struct RowBuilder<'a> {
    pub(super) ctx: &'a PageContext<'a>,
    pub(super) account: &'a AccountState,
    /// The unique IDs of quarantined principals.
    pub(super) quarantined: BTreeSet<String>,
    pub(super) shows_status: bool,
    /// False if a policy that was not examined could change the results.
    pub(super) is_policy_known: bool,
}

impl RowBuilder<'_> {
    pub(super) fn row(&self, checks: &[Access]) -> Option<PrincipalRow> {
        let mut row = self.describe(checks.first()?.caller());
        for access in checks {
            let grant = self.grant(access);
            let same = row.grants.iter_mut().find(|other| {
                (other.status, &other.roles, &other.conditions, &other.statements)
                    == (grant.status, &grant.roles, &grant.conditions, &grant.statements)
            });
            match same {
                Some(same) => {
                    same.actions.extend(grant.actions);
                    same.actions.dedup();
                }
                None => row.grants.push(grant),
            }
        }
        Some(row)
    }

    fn is_own(&self, caller: &Caller) -> bool {
        caller.principal.account == Some(self.account.id())
    }

    /// Returns `true` if the caller is a user or role of the account. A resource policy can also
    /// name one that does not exist.
    fn exists(&self, caller: &Caller) -> bool {
        self.is_own(caller) && self.account.name_of_principal(&caller.principal.entity_id).is_some()
    }

    fn describe(&self, caller: &Caller) -> PrincipalRow {
        let (is_own, arn) = (self.is_own(caller), &*caller.name);
        let short = if is_own { short_name(arn) } else { arn };
        let (name, kind) = match caller.kind {
            CallerKind::Anonymous => ("Anyone", "Public, without credentials"),
            CallerKind::AnyAccount => ("Any account", "Public, with any credentials"),
            CallerKind::Root => (short, "Root user"),
            CallerKind::User => (short, "User"),
            CallerKind::Role => (short, "Role"),
            CallerKind::RoleSession => (arn, "Role session"),
            CallerKind::FederatedUser => (short, "Federated user"),
            CallerKind::Account => {
                (ArnRef::parse(arn).map_or(arn, |arn| arn.account), "Any principal")
            }
            CallerKind::Service => (arn, "Service"),
            CallerKind::Provider => (arn, "Users of an identity provider"),
        };
        let is_foreign =
            !is_own && caller.principal.account.is_some() && caller.kind != CallerKind::AnyAccount;
        let mut row = PrincipalRow {
            name: name.to_owned(),
            kind: if is_foreign { format!("{kind} in another account") } else { kind.to_owned() },
            is_outside: !is_own,
            ..PrincipalRow::default()
        };
        let (id, entity) = (&*caller.principal.entity_id, &*caller.principal.principal_arn);
        if is_own && self.quarantined.contains(id) {
            row.marks.push("Quarantined");
        }
        if self.exists(caller) {
            let kind = if caller.kind == CallerKind::User { Kind::User } else { Kind::Role };
            row.url = link_if_open(self.ctx, kind.page_url(short_name(entity)));
            if kind == Kind::Role {
                row.assume_url = link("/who-can", &[("resource", entity)]);
            }
            match self.account.user_status(id).state(self.ctx.viewer.now.0) {
                "disabled" if self.shows_status => row.marks.push("Disabled"),
                "ended" if self.shows_status => row.marks.push("Past its end date"),
                _ => {}
            }
        } else if is_own
            && matches!(caller.kind, CallerKind::User | CallerKind::Role | CallerKind::RoleSession)
        {
            row.marks.push("Does not exist yet");
        }
        row
    }

    fn conditions(&self, access: &Access) -> Vec<String> {
        let sentence = |start: &str, text: &str| {
            let end = if text.chars().count() > CONDITION_CHARS_MAX { "…" } else { "." };
            format!("{start} {text:.CONDITION_CHARS_MAX$}{end}")
        };
        let mut conditions = Vec::new();
        if let Some(chain) = access.chain.as_ref().filter(|chain| !chain.conditions.is_empty()) {
            conditions.push(sentence("That needs", &chain.conditions.join("; ")));
        }
        conditions.extend(access.session_name().map(|name| sentence("Only as the session", name)));
        if let Verdict::When(formula) = &access.result.verdict {
            conditions.push(sentence("Only", &conditions::describe(formula)));
        }
        if access.is_limited {
            conditions.push("The organization’s policies limit this access.".to_owned());
        }
        if access.result.requires_caller_account_allow && !self.is_own(&access.result.caller) {
            conditions.push("If its own account also allows it.".to_owned());
        }
        conditions
    }

    fn grant(&self, found: &Access) -> Grant {
        let Access { check, result: access, chain, .. } = found;
        let conditions = self.conditions(found);
        let roles = chain.iter().flat_map(|chain| &chain.roles).map(|arn| short_name(arn));
        let roles = roles
            .map(|name| (name.to_owned(), link_if_open(self.ctx, Kind::Role.page_url(name))))
            .collect();
        let status = match found.certainty() {
            Certainty::Unknown => "Unknown",
            _ if !self.is_policy_known => "Possible",
            Certainty::Certain => "Allowed",
            Certainty::Conditional => "Conditional",
        };
        let granting = access.grants.iter().take(STATEMENTS_MAX);
        let mut statements: Vec<_> =
            granting.map(|grant| self.statement(&grant.statement)).collect();
        if let Some(more @ 1..) = access.grants.len().checked_sub(STATEMENTS_MAX) {
            statements.push((format!("and {more} more"), String::new()));
        }
        let why_url = self.simulator_url(check, access).unwrap_or_else(|| {
            // The simulator cannot evaluate an outsider, so link to the resource's policy.
            let policy = statements.first().filter(|_| !self.is_own(&access.caller));
            policy.map_or_default(|(_, url)| url.clone())
        });
        if statements.is_empty() && access.caller.kind == CallerKind::Root {
            statements.push(("The root user needs no policy".to_owned(), String::new()));
        }
        let action = if is_pattern(&check.action) {
            let name = ArnRef::parse(&check.resource).map_or(&*check.resource, |arn| arn.resource);
            format!("{} on {name}", check.action)
        } else {
            check.action.clone()
        };
        Grant { status, actions: vec![action], roles, conditions, statements, why_url }
    }

    /// Returns a statement's description, and the URL of its policy if the user may open it.
    fn statement(&self, statement: &StatementRef) -> (String, String) {
        let inline = |kind: Kind, owner: &str, name: &str| {
            let text = format!("{name} (inline in {} {owner})", kind.as_str());
            (text, kind.inline_policy_url(owner, name))
        };
        let (policy, url) = match statement.policy.source() {
            PolicySource::Managed(arn) => {
                let arn = arn.as_str();
                (short_name(arn).to_owned(), Kind::Policy.page_url(arn))
            }
            PolicySource::UserInline { user, name } => inline(Kind::User, user, name),
            PolicySource::GroupInline { group, name } => inline(Kind::Group, group, name),
            PolicySource::RoleInline { role, name } => inline(Kind::Role, role, name),
            PolicySource::Trust(role) => ("Trust policy".to_owned(), Kind::Role.page_url(role)),
            PolicySource::Resource(arn) => ("Resource policy".to_owned(), resources::page_url(arn)),
            other => return (other.to_string(), String::new()),
        };
        let name = statement.sid().map_or_else(|| (statement.index + 1).to_string(), str::to_owned);
        (format!("{policy}, statement {name}"), link_if_open(self.ctx, url))
    }

    /// Returns the simulator's URL for an allowed request, or `None` if it cannot explain one.
    fn simulator_url(&self, check: &Check, access: &PrincipalAccess) -> Option<String> {
        let (caller, witness) = (&access.caller, access.witness.as_ref());
        let (principal, subject) = match caller.kind {
            CallerKind::Anonymous => (ANONYMOUS, "*"),
            kind if self.exists(caller) || (kind == CallerKind::Root && self.is_own(caller)) => {
                (&*caller.name, &*caller.principal.principal_arn)
            }
            _ => return None,
        };
        if !self.ctx.is_allowed("tidegate:Explain", subject) {
            return None;
        }
        let action = if is_pattern(&check.action) {
            witness?.action.to_string()
        } else {
            check.action.clone()
        };
        let is_unconditional = access.verdict == Verdict::Always;
        let example = witness.filter(|_| !is_unconditional);
        let resource = match example {
            Some(witness) => witness.resource.clone(),
            None if check.resource == "*" => check.resource.clone(),
            None => check.resource.replace('*', "example").replace('?', "x"),
        };
        let mut context = Vec::new();
        for (key, values) in example.into_iter().flat_map(Witness::context_entries) {
            // The simulator derives these keys itself, and separates entries by whitespace.
            if !["aws:Principal", "aws:ResourceOrg", "aws:ResourceAccount"]
                .iter()
                .any(|p| key.starts_with(p))
            {
                context.extend(values.as_slice().iter().map(|value| format!("{key}={value}")));
            }
        }
        // The example ignores SCPs and RCPs, which may require TLS.
        let requires_tls = match &access.verdict {
            Verdict::When(Formula::All(parts)) => parts.iter().any(conditions::is_tls_rule),
            Verdict::When(formula) => conditions::is_tls_rule(formula),
            Verdict::Always | Verdict::Never => false,
        };
        let tls = format!("{}=true", conditions::TLS_KEY);
        if requires_tls && !context.iter().any(|entry| entry.eq_ignore_ascii_case(&tls)) {
            context.push(tls);
        }
        context.retain(|entry| !entry.contains(char::is_whitespace));
        let fields = [
            ("principal", principal),
            ("action", &action),
            ("resource", &resource),
            ("context", &context.join(" ")),
        ];
        Some(link("/simulator", &fields))
    }
}
