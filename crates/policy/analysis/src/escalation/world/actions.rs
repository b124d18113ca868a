//! The actions that steps use. Each policy is matched against them once, so that most principals
//! are dismissed without evaluating a request.

use core::ops::Bound;
use std::{borrow::Cow, collections::BTreeMap, sync::LazyLock};

use smallvec::SmallVec;
use tidegate_policy::{
    Action, Context, Principal, Request, internals::CompiledStatement, wildcard_matches,
};

use super::classification::{ActionClass, classify};
use crate::escalation::service_steps;

/// The IAM and STS actions that a step can need.
pub const STEP_ACTIONS: &[&str] = &[
    "iam:AddClientIDToOpenIDConnectProvider",
    "iam:AddRoleToInstanceProfile",
    "iam:AddUserToGroup",
    "iam:AttachGroupPolicy",
    "iam:AttachRolePolicy",
    "iam:AttachUserPolicy",
    "iam:CreateAccessKey",
    "iam:CreateGroup",
    "iam:CreateLoginProfile",
    "iam:CreateOpenIDConnectProvider",
    "iam:CreatePolicy",
    "iam:CreatePolicyVersion",
    "iam:CreateRole",
    "iam:CreateSAMLProvider",
    "iam:CreateUser",
    "iam:CreateVirtualMFADevice",
    "iam:DeactivateMFADevice",
    "iam:DeleteAccessKey",
    "iam:DeleteGroupPolicy",
    "iam:DeleteLoginProfile",
    "iam:DeleteOpenIDConnectProvider",
    "iam:DeletePolicyVersion",
    "iam:DeleteRolePermissionsBoundary",
    "iam:DeleteRolePolicy",
    "iam:DeleteSAMLProvider",
    "iam:DeleteUserPermissionsBoundary",
    "iam:DeleteUserPolicy",
    "iam:DetachGroupPolicy",
    "iam:DetachRolePolicy",
    "iam:DetachUserPolicy",
    "iam:EnableMFADevice",
    "iam:PassRole",
    "iam:PutGroupPolicy",
    "iam:PutRolePermissionsBoundary",
    "iam:PutRolePolicy",
    "iam:PutUserPermissionsBoundary",
    "iam:PutUserPolicy",
    "iam:RemoveUserFromGroup",
    "iam:SetDefaultPolicyVersion",
    "iam:TagPolicy",
    "iam:TagRole",
    "iam:TagUser",
    "iam:UntagPolicy",
    "iam:UntagRole",
    "iam:UntagUser",
    "iam:UpdateAssumeRolePolicy",
    "iam:UpdateLoginProfile",
    "iam:UpdateOpenIDConnectProviderThumbprint",
    "iam:UpdateSAMLProvider",
    "sts:AssumeRole",
    "sts:AssumeRoleWithSAML",
    "sts:AssumeRoleWithWebIdentity",
    "sts:SetSourceIdentity",
    "sts:TagSession",
];

/// The actions that may lead further than the steps do.
pub(crate) static UNMODELED: LazyLock<Vec<ActionClass>> = LazyLock::new(|| {
    classify(|name| STEP_ACTIONS.contains(&name) || name == "tidegate:RegisterInstance")
});

/// [`STEP_ACTIONS`], the actions of the service steps, and [`UNMODELED`].
static INDEXED: LazyLock<BTreeMap<&str, StepAction>> = LazyLock::new(|| {
    let of_services = service_steps().iter().flat_map(|step| &step.actions).map(String::as_str);
    let mut all = BTreeMap::new();
    let unmodeled = UNMODELED.iter().flat_map(|class| &class.members).map(String::as_str);
    for name in STEP_ACTIONS.iter().copied().chain(of_services).chain(unmodeled) {
        let index = Some(all.len());
        all.entry(name).or_insert_with(|| StepAction::parse(name, index));
    }
    all
});

static BY_LOWERCASE_NAME: LazyLock<BTreeMap<&str, &StepAction>> =
    LazyLock::new(|| INDEXED.values().map(|known| (known.action.lower(), known)).collect());

/// Returns `true` if a lowercase pattern matches an action that can be in an [`ActionSet`].
pub(crate) fn may_match_step(pattern: &str) -> bool {
    BY_LOWERCASE_NAME.keys().any(|name| wildcard_matches(pattern, name))
}

/// An action, with its position in an [`ActionSet`] if it has one.
#[derive(Clone)]
pub(crate) struct StepAction {
    pub(crate) action: Action,
    index: Option<usize>,
}

impl StepAction {
    pub(crate) fn new(name: &str) -> Cow<'static, Self> {
        INDEXED.get(name).map_or_else(|| Cow::Owned(Self::parse(name, None)), Cow::Borrowed)
    }

    fn parse(name: &str, index: Option<usize>) -> Self {
        Self { action: Action::parse(name).unwrap_or_else(|_| Action::placeholder()), index }
    }

    /// Returns a request for this action without a caller or a context.
    pub(crate) fn on<'a>(&'a self, resource: &'a str) -> Request<'a> {
        static NOBODY: LazyLock<(Principal, Context)> =
            LazyLock::new(|| (Principal::anonymous(), Context::default()));
        Request::new(&NOBODY.0, &self.action, resource, &NOBODY.1)
    }
}

/// A bit set of the actions that steps use.
#[derive(Clone)]
pub(crate) struct ActionSet(SmallVec<u64, 8>);

impl Default for ActionSet {
    fn default() -> Self {
        Self(core::iter::repeat_n(0, INDEXED.len().div_ceil(64)).collect())
    }
}

impl ActionSet {
    /// Returns the actions that `statement` covers.
    pub(crate) fn covered_by(statement: &CompiledStatement) -> Self {
        // Only the actions that start with the literal head of some pattern need to be matched.
        let patterns = statement.actions.patterns.iter();
        let mut heads: Vec<&str> = patterns.filter_map(|p| p.split(['*', '?']).next()).collect();
        if statement.actions.negated {
            heads = vec![""];
        }
        heads.sort_unstable();
        heads.dedup_by(|longer, shorter| longer.starts_with(*shorter));

        let mut set = Self::default();
        for head in heads {
            let rest = BY_LOWERCASE_NAME.range::<str, _>((Bound::Included(head), Bound::Unbounded));
            for (_, known) in rest.take_while(|(name, _)| name.starts_with(head)) {
                if statement.covers_action(&known.on("*"))
                    && let Some(index) = known.index
                    && let Some(word) = set.0.get_mut(index / 64)
                {
                    *word |= 1 << (index % 64);
                }
            }
        }
        set
    }

    /// Returns `None` for an action that no step uses.
    pub(crate) fn contains(&self, action: &StepAction) -> Option<bool> {
        action.index.map(|index| self.has_bit(index))
    }

    fn has_bit(&self, index: usize) -> bool {
        self.0.get(index / 64).is_some_and(|word| (word >> (index % 64)) & 1 == 1)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    pub(crate) fn has_iam_or_sts(&self) -> bool {
        (0..STEP_ACTIONS.len()).any(|index| self.has_bit(index))
    }

    /// Returns `true` if one of the actions modifies IAM.
    pub(crate) fn has_iam_writes(&self) -> bool {
        STEP_ACTIONS.iter().enumerate().any(|(index, name)| {
            self.has_bit(index) && name.starts_with("iam:") && *name != "iam:PassRole"
        })
    }

    /// Returns `true` if one of the actions modifies IAM, other than a user's credentials.
    pub(crate) fn has_permission_changes(&self) -> bool {
        static INDEXES: LazyLock<Vec<usize>> = LazyLock::new(|| {
            // Parts of the names of the other actions.
            let others = ["sts:", "PassRole", "AccessKey", "Profile", "MFADevice"];
            let names = STEP_ACTIONS.iter().enumerate();
            names
                .filter(|(_, name)| !others.iter().any(|o| name.contains(o)))
                .map(|(index, _)| index)
                .collect()
        });
        INDEXES.iter().any(|index| self.has_bit(*index))
    }

    /// Estimates how useful the actions are to an attacker. Writing policies counts the most.
    pub(crate) fn power(&self) -> usize {
        let own = STEP_ACTIONS.iter().enumerate().filter(|(index, _)| self.has_bit(*index));
        let grants =
            |name: &str| ["Put", "Attach", "CreatePolicy"].iter().any(|verb| name.contains(verb));
        own.map(|(_, name)| if grants(name) { 8 } else { 1 }).sum()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(own, other)| *own |= other);
    }

    pub(crate) fn retain(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(own, other)| *own &= other);
    }

    pub(crate) fn remove(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(own, other)| *own &= !other);
    }
}
