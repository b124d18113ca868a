//! The managed policies that AWS publishes, shipped with the engine and addressable by ARN, and
//! Tidegate's own beside them.

use std::sync::{Arc, LazyLock, OnceLock};

use crate::{
    Arn, CompiledPolicy, PolicyDocument, PolicyKind, PolicySource,
    json::{self, Json},
};

static COMPRESSED: &[u8] = include_bytes!("../data/aws-managed-policies.jsonl.zlib");
/// Tidegate's own, in the same form.
static OWN: &str = include_str!("../data/tidegate-managed-policies.jsonl");
/// More than the data needs; a corrupt file can't ask for more.
const INFLATED_MAX: usize = 64 << 20;

/// AWS's policies for whoever's key has leaked begin with this name. They deny what gets him more credentials and costs.
const LEAKED: &str = "AWSCompromisedKeyQuarantine";
/// What they deny here besides: every change of Tidegate's own.
const LEAKED_TOO: &str = concat!(
    r#""Statement":[{"Sid":"TidegateChanges","Effect":"Deny","Resource":"*","Action":["#,
    r#""tidegate:AddGroup","tidegate:ChangeVoters","tidegate:ChooseAccountId","#,
    r#""tidegate:ConfigureLinkModel","tidegate:CreateAccount","tidegate:CreateJoinToken","#,
    r#""tidegate:CreateSink","tidegate:DeleteSink","#,
    r#""tidegate:DeleteAccount","tidegate:DeleteHardwareToken","tidegate:DrainNode","#,
    r#""tidegate:EndInstance","tidegate:EvictNode","tidegate:ImportHardwareToken","#,
    r#""tidegate:LiftQuarantine","tidegate:MoveAccount","#,
    r#""tidegate:Quarantine","tidegate:RecoverCluster","tidegate:RegisterInstance","#,
    r#""tidegate:RegisterNode","tidegate:RemoveNode","tidegate:RetireNode","#,
    r#""tidegate:SetClock","tidegate:SetIssuing","tidegate:SetQuota","#,
    r#""tidegate:PutSignInProvider","tidegate:DeleteSignInProvider","#,
    r#""tidegate:RevokeSessions","tidegate:UnlockUser","#,
    r#""tidegate:TransferLeader","tidegate:VoidSessions""#,
    r#"]},"#,
);

/// One managed policy that nobody in the cluster can change.
#[derive(Debug)]
pub struct ManagedPolicy {
    /// `arn:aws:iam::aws:policy/…`.
    pub arn: Arn,
    /// Its name.
    pub name: Box<str>,
    /// Its path, `/` or `/service-role/` and the like.
    pub path: Box<str>,
    /// The version that applies, `v7`.
    pub default_version: Box<str>,
    /// When it was created, ISO 8601.
    pub create_date: Box<str>,
    /// When it was last changed, ISO 8601.
    pub update_date: Box<str>,
    /// The document, as JSON.
    pub document: Box<str>,
    compiled: OnceLock<Option<Arc<CompiledPolicy>>>,
}

impl ManagedPolicy {
    /// The compiled policy, made at first use.
    pub fn compiled(&self) -> Option<Arc<CompiledPolicy>> {
        self.compiled
            .get_or_init(|| {
                let document = PolicyDocument::parse(&self.document, PolicyKind::Identity).ok()?;
                Some(Arc::new(CompiledPolicy::compile(
                    PolicySource::Managed(self.arn.clone()),
                    &document,
                )))
            })
            .clone()
    }
}

static ALL: LazyLock<Vec<ManagedPolicy>> = LazyLock::new(|| {
    let text = miniz_oxide::inflate::decompress_to_vec_zlib_with_limit(COMPRESSED, INFLATED_MAX)
        .unwrap_or_default();
    let lines = text.split(|b| *b == b'\n').chain(OWN.lines().map(str::as_bytes));
    let mut all: Vec<ManagedPolicy> = lines.filter_map(read).collect();
    all.sort_by(|a, b| a.arn.cmp(&b.arn));
    all
});

fn read(line: &[u8]) -> Option<ManagedPolicy> {
    let line = core::str::from_utf8(line).ok()?;
    let policy = json::read(line).ok()?;
    let policy = policy.root()?;
    let member = |key: &str| policy.children().find(|member| member.key() == key);
    let text = |key: &str| match member(key)?.value() {
        Json::String(text) => Some(Box::<str>::from(&**text)),
        _ => None,
    };
    let (name, path) = (text("name")?, text("path")?);
    let document = member("document")?.span();
    let mut document = line.get(document.start..document.end)?.to_owned();
    if name.starts_with(LEAKED) {
        document = document.replacen(r#""Statement":["#, LEAKED_TOO, 1);
    }
    Some(ManagedPolicy {
        arn: Arn::parse(&format!("arn:aws:iam::aws:policy{path}{name}")).ok()?,
        name,
        path,
        default_version: text("default_version_id")?,
        create_date: text("create_date")?,
        update_date: text("update_date")?,
        document: document.into(),
        compiled: OnceLock::new(),
    })
}

/// All of them, ordered by ARN. Inflated at first use.
pub fn all() -> &'static [ManagedPolicy] {
    &ALL
}

/// The policy with this ARN.
pub fn find(arn: &str) -> Option<&'static ManagedPolicy> {
    let found = ALL.binary_search_by(|p| p.arn.as_str().cmp(arn)).ok()?;
    ALL.get(found)
}

/// The compiled policy with this ARN.
pub fn compiled(arn: &str) -> Option<Arc<CompiledPolicy>> {
    find(arn)?.compiled()
}

#[cfg(test)]
mod tests;
