//! A plan's resources, with their unknown values filled in as far as possible.

use std::collections::BTreeSet;

use tidegate_base::AccountId;
use tidegate_policy_analysis::review::{Placeholders, UnexaminedChange};

use crate::value::{Text, Value};

/// Everything in a plan that a review reads.
#[derive(Clone, Debug, Default)]
pub struct Resources {
    /// The instances of all providers, including unchanged ones and data sources.
    pub instances: Vec<Resource>,
    /// The labels of all the unknown values in `instances`, by the words that they render as.
    pub placeholders: Placeholders,
    /// The values that the plan marks as sensitive, and the policies that stand in for such values.
    pub sensitive: BTreeSet<String>,
    /// Statements that the filled-in values rely on, as lowercase clauses.
    pub assumptions: Vec<String>,
    /// The resources whose policy may differ from the one that was filled in.
    pub unexamined: Vec<UnexaminedChange>,
}

/// One instance of a resource or data source.
#[derive(Clone, Debug)]
pub struct Resource {
    /// The full address, such as `module.app["a"].aws_iam_role.worker[0]`.
    pub address: String,
    /// The type, such as `aws_iam_role`.
    pub kind: String,
    pub is_data: bool,
    /// Whether the object is destroyed and created again.
    pub is_replaced: bool,
    /// Whether the replacement is created before the old object is destroyed.
    pub is_created_first: bool,
    /// The account of its provider, which is `UNKNOWN_ACCOUNT` if the input does not identify it.
    pub account: AccountId,
    pub partition: String,
    pub region: Text,
    /// Its attributes, or `None` if it is new.
    pub before: Option<Value>,
    /// Its attributes, or `None` if it is destroyed. A forgotten object is unchanged.
    ///
    /// An unknown value is filled in as far as possible. A new resource has its `arn`, `id` and
    /// name. Other unknown attributes that the configuration does not set are absent.
    pub after: Option<Value>,
    /// The attributes and blocks that the configuration sets. The provider computes the others, so
    /// their values in `after` can be out of date. A plan does not show `dynamic` blocks.
    pub configured: BTreeSet<String>,
    /// A SHA-256 digest, in hexadecimal, of everything that the plan shows about it and about the
    /// sources of its unknown values. Two plans of the same code and state have the same digest.
    /// It cannot cover the constants in a hidden `jsonencode`, which a plan does not show.
    pub fingerprint: String,
}
