//! Arguments that describe an account: an AWS authorization details export or a policy directory,
//! plus its organization's policies.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use tidegate_base::AccountId;
use tidegate_files::InputDir;
use tidegate_policy::{CompiledPolicy, Organization, PolicyDocument, PolicyKind, PolicySource};
use tidegate_policy_analysis::{
    service_control::{FULL_ACCESS, FULL_ACCESS_NAME, check_levels},
    snapshot::{
        Account, AccountDetails, BoundaryDetail, Document, EntityDetail, InlinePolicy,
        PolicyLevels, VersionDetail,
    },
};

use super::{
    files::{self, is_policy_file},
    organization::LoadedExport,
    scenario::parse_pair,
};
use crate::{
    commands::{
        BoxError,
        report::{UsageError, usage_error},
    },
    export::is_export,
    files::{read_error, read_input, sorted_entries},
};

/// An account and its organization context.
#[derive(Debug, clap::Args)]
pub(crate) struct AccountArgs {
    /// Account export, organization export or policy directory
    ///
    /// An account export is the output of `aws iam get-account-authorization-details`. See
    /// docs/guides/policy-analysis.md and organization-export.md. Also named --export.
    #[arg(long, alias = "export", value_name = "PATH")]
    account: PathBuf,
    #[command(flatten)]
    context: AccountContextArgs,
}

/// An account's ID and organization context.
#[derive(Debug, clap::Args)]
pub(crate) struct AccountContextArgs {
    /// Account ID [default: from the first ARN in the export]
    #[arg(long, value_name = "ACCOUNT")]
    pub(crate) account_id: Option<AccountId>,
    /// Organization ID and the account's path in it, or `none`
    #[arg(long, value_name = "ID=PATH", value_parser = parse_position)]
    org: Option<Position>,
    /// Service control policies for one organization level
    ///
    /// Repeat for each level, from the root to the account. Each level needs an Allow. The name
    /// `FullAWSAccess` stands for the default policy.
    #[arg(long, value_name = "FILE,FILE")]
    pub(crate) scp: Vec<String>,
    /// Resource control policies for one organization level
    ///
    /// Repeat for each level, from the root to the account.
    #[arg(long, value_name = "FILE,FILE")]
    pub(crate) rcp: Vec<String>,
}

/// An account's place in an organization, or `None` if it is in none.
#[derive(Clone, Debug)]
struct Position(Option<Arc<Organization>>);

fn parse_position(text: &str) -> Result<Position, String> {
    let pair = (text != "none").then(|| parse_pair(text)).transpose()?;
    Ok(Position(pair.map(|(id, path)| Arc::new(Organization::new(&id, &path)))))
}

impl AccountArgs {
    /// Loads the account.
    pub(crate) fn read(&self) -> Result<Account, BoxError> {
        let account = self.context.read(&self.account)?;
        require_organization(&account)?;
        Ok(account)
    }

    /// Loads the input if it is an organization export.
    pub(super) fn read_organization(
        &self,
        is_needed: impl Fn(AccountId) -> bool,
    ) -> Result<Option<LoadedExport>, BoxError> {
        let read = || self.context.read_organization(&self.account, is_needed);
        is_export(&self.account).then(read).transpose()
    }
}

impl AccountContextArgs {
    /// Loads the account at `path`.
    pub(crate) fn read(&self, path: &Path) -> Result<Account, BoxError> {
        self.compile(&self.read_details(path)?.0)
    }

    /// Reads the account at `path`. Also returns its text, unless it is a policy directory.
    pub(super) fn read_details(
        &self,
        path: &Path,
    ) -> Result<(AccountDetails, Option<String>), BoxError> {
        if path.is_dir() {
            return Ok((read_account_dir(path, self.account_id)?, None));
        }
        let text = read_input(path)?;
        let details = AccountDetails::parse(&text).map_err(|e| {
            format!("`{}` is not a valid account export: {e}", files::display_name(path))
        })?;
        Ok((details, Some(text)))
    }

    /// Compiles an account, and places it in the organization that these arguments describe.
    pub(super) fn compile(&self, details: &AccountDetails) -> Result<Account, BoxError> {
        self.with_organization(Account::new(details, self.account_id)?)
    }

    /// Loads the organization export at `path`, which replaces all of these arguments.
    pub(super) fn read_organization(
        &self,
        path: &Path,
        is_needed: impl Fn(AccountId) -> bool,
    ) -> Result<LoadedExport, BoxError> {
        if self.is_given() {
            let message = "--account-id, --org, --scp and --rcp do not apply to an organization \
                           export; edit a copy of it instead";
            return Err(usage_error(message));
        }
        LoadedExport::read(path, is_needed)
    }

    /// Returns `true` if any of these arguments is given.
    pub(super) fn is_given(&self) -> bool {
        self.account_id.is_some() || self.describes_organization()
    }

    /// Returns `true` if `--org`, `--scp` or `--rcp` is given.
    pub(super) fn describes_organization(&self) -> bool {
        self.org.is_some() || !(self.scp.is_empty() && self.rcp.is_empty())
    }

    /// Returns an account with no principals.
    pub(crate) fn empty(&self, id: AccountId) -> Result<Account, BoxError> {
        self.with_organization(Account::new(&AccountDetails::default(), Some(id))?)
    }

    fn with_organization(&self, account: Account) -> Result<Account, BoxError> {
        let organization = self.org.clone().and_then(|position| position.0);
        let account = Account { is_organization_unknown: self.org.is_none(), ..account };
        let service_control =
            compile_levels(&self.scp, PolicyKind::ServiceControl, PolicySource::ServiceControl)?;
        check_levels(&service_control)?;
        let resource_control =
            compile_levels(&self.rcp, PolicyKind::ResourceControl, PolicySource::ResourceControl)?;
        Ok(account.in_organization(organization, service_control, resource_control))
    }
}

/// Fails if the SCPs or RCPs test the organization, and it was not given. They would treat
/// the account's own principals as outsiders.
pub(super) fn require_organization(account: &Account) -> Result<(), BoxError> {
    let mut policies = account.service_control.iter().chain(&account.resource_control).flatten();
    policies
        .try_for_each(|policy| account.check_organization(policy))
        .map_err(|unknown| usage_error(unknown.to_string()))
}

/// Fails if the account in the ARN or pattern `resource` is damaged, or `--resource-account`
/// contradicts it.
pub(super) fn check_owner(resource: &str, owner: Option<AccountId>) -> Result<(), BoxError> {
    // A wildcard up to the account can stand for missing digits, or for whole fields.
    if !resource.split(':').take(5).any(|field| field.contains(['*', '?'])) {
        AccountId::check_in_arn(resource)
            .map_err(|error| usage_error(format!("`{resource}` has an {error}")))?;
    }
    match owner.zip(AccountId::in_arn(resource)) {
        Some((owner, named)) if owner != named => {
            Err(usage_error(format!("--resource-account {owner} does not own `{resource}`")))
        }
        _ => Ok(()),
    }
}

/// Returns `true` if `path` contains an account rather than a single policy.
pub(crate) fn is_account(path: &Path) -> Result<bool, BoxError> {
    if path.is_dir() {
        return Ok(true);
    }
    let text = read_input(path)?;
    Ok(["\"UserDetailList\"", "\"RoleDetailList\"", "\"GroupDetailList\""]
        .iter()
        .any(|list| text.contains(list)))
}

/// Reads and compiles a policy file.
pub(crate) fn compile_policy(
    path: &Path,
    kind: PolicyKind,
    source: PolicySource,
) -> Result<Arc<CompiledPolicy>, BoxError> {
    let document = PolicyDocument::parse(&files::read_policy(path)?, kind)
        .map_err(|e| format!("invalid policy `{}`: {e}", path.display()))?;
    Ok(Arc::new(CompiledPolicy::compile(source, &document)))
}

fn compile_levels(
    levels: &[String],
    kind: PolicyKind,
    source: fn(Arc<str>) -> PolicySource,
) -> Result<PolicyLevels, BoxError> {
    let policy = |file: &str| -> Result<Arc<CompiledPolicy>, BoxError> {
        if kind == PolicyKind::ServiceControl && file == FULL_ACCESS_NAME {
            let document = PolicyDocument::parse(FULL_ACCESS, kind)?;
            return Ok(Arc::new(CompiledPolicy::compile(source(file.into()), &document)));
        }
        compile_policy(Path::new(file), kind, source(file.into()))
    };
    let level = |files: &String| files.split(',').map(policy).collect();
    levels.iter().map(level).collect()
}

/// Skips an entry that is not part of the layout, unless it could contain policies.
fn skip_entry(path: &Path) -> Result<(), BoxError> {
    if path.is_dir() || is_policy_file(path) {
        let layout = "policies belong in users/NAME, groups/NAME or roles/NAME";
        return Err(format!("unexpected `{}`: {layout}", path.display()).into());
    }
    Ok(())
}

/// The contents of the directory of one user, group or role.
#[derive(Default)]
struct EntityDir {
    policies: Vec<InlinePolicy>,
    boundary: Option<Document>,
    trust: Option<Document>,
    members: Vec<String>,
}

impl EntityDir {
    fn read(input: &InputDir, path: &Path) -> Result<Self, BoxError> {
        let read = |path: &Path| input.read_text(path).map_err(read_error(path));
        let (mut entity, mut seen) = (Self::default(), BTreeMap::new());
        for (name, path) in sorted_entries(input, path)? {
            let mut check_unique = |key: &str| match seen.insert(key.to_owned(), name.clone()) {
                Some(other) => Err(format!("`{}` duplicates `{other}`; keep one", path.display())),
                None => Ok(()),
            };
            if matches!(name.as_str(), "members" | "members.txt") {
                check_unique("members")?;
                entity.members = read(&path)?.split_whitespace().map(str::to_owned).collect();
            } else if is_policy_file(&path) {
                let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
                check_unique(&format!("{}.json", name.to_ascii_lowercase()))?;
                let document = Document(files::to_policy(&path, &read(&path)?)?);
                match name.as_str() {
                    "boundary" => entity.boundary = Some(document),
                    "trust" => entity.trust = Some(document),
                    _ => entity
                        .policies
                        .push(InlinePolicy { policy_name: name, policy_document: document }),
                }
            } else {
                skip_entry(&path)?;
            }
        }
        Ok(entity)
    }

    /// Reads each subdirectory of `dir`, keyed by its name.
    fn read_all(input: &InputDir, dir: &Path) -> Result<BTreeMap<String, Self>, BoxError> {
        let mut entities = BTreeMap::new();
        for (name, path) in sorted_entries(input, dir)? {
            if path.is_dir() {
                entities.insert(name, Self::read(input, &path)?);
            } else {
                skip_entry(&path)?;
            }
        }
        Ok(entities)
    }
}

/// Reads an account from a directory with policies in `users/NAME`, `groups/NAME` and `roles/NAME`.
fn read_account_dir(path: &Path, id: Option<AccountId>) -> Result<AccountDetails, BoxError> {
    let id = id.ok_or_else(|| UsageError("a policy directory requires --account-id".to_owned()))?;
    let input = &InputDir::open(path).map_err(read_error(path))?;
    for (name, path) in sorted_entries(input, path)? {
        if !matches!(name.as_str(), "users" | "groups" | "roles") {
            skip_entry(&path)?;
        }
    }
    let mut details = AccountDetails::default();
    let mut boundary = |name: &str, document: Option<Document>| {
        let arn = format!("arn:aws:iam::{id}:policy/{name}-boundary");
        let version = VersionDetail {
            document: document?,
            is_default_version: true,
            version_id: "v1".into(),
            ..VersionDetail::default()
        };
        let policy = EntityDetail {
            arn: arn.clone(),
            policy_version_list: vec![version],
            ..EntityDetail::default()
        };
        details.policies.push(policy);
        Some(BoundaryDetail { permissions_boundary_arn: arn })
    };
    let mut groups: Vec<(String, Vec<String>)> = Vec::new();
    let mut user_dirs = EntityDir::read_all(input, &path.join("users"))?;
    for (name, entity) in EntityDir::read_all(input, &path.join("groups"))? {
        // A user without policies of its own needs no directory.
        for member in &entity.members {
            user_dirs.entry(member.clone()).or_default();
        }
        groups.push((name.clone(), entity.members));
        details.group_detail_list.push(EntityDetail {
            listed_name: name,
            inline_policies: entity.policies,
            ..EntityDetail::default()
        });
    }
    for (name, entity) in user_dirs {
        let user_groups = groups.iter().filter(|(_, members)| members.contains(&name));
        details.user_detail_list.push(EntityDetail {
            arn: format!("arn:aws:iam::{id}:user/{name}"),
            inline_policies: entity.policies,
            group_list: user_groups.map(|(group, _)| group.clone()).collect(),
            permissions_boundary: boundary(&format!("user-{name}"), entity.boundary),
            ..EntityDetail::default()
        });
    }
    for (name, entity) in EntityDir::read_all(input, &path.join("roles"))? {
        details.role_detail_list.push(EntityDetail {
            arn: format!("arn:aws:iam::{id}:role/{name}"),
            assume_role_policy_document: entity.trust,
            inline_policies: entity.policies,
            permissions_boundary: boundary(&format!("role-{name}"), entity.boundary),
            ..EntityDetail::default()
        });
    }
    Ok(details)
}
