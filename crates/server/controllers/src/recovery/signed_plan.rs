//! Admin commands signed with the recovery key. If that key is configured, every recovery step
//! needs one, whichever node requests it.

use bytes::Bytes;
use prost::Message;
use tidegate_authn::{PUBLIC_KEY_BYTES, RECOVERY_PURPOSE, verify_signature};
use tidegate_base::UnixMillis;
use tidegate_proto::membership::v1::RecoveryPlan;
use tidegate_replica::{GroupId, NodeId};

/// The longest validity of a command, in milliseconds.
const MAX_VALIDITY_MS: u64 = 24 * 3_600_000;

/// A signed command in wire format. An empty signature means that there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SignedPlan {
    /// An encoded [`RecoveryPlan`].
    pub plan: Bytes,
    /// The signature by the recovery key.
    pub signature: Bytes,
}

/// Verifies the signature and cluster of a command, but not its expiry.
fn verify(
    key: &[u8; PUBLIC_KEY_BYTES],
    cluster: &str,
    signed: &SignedPlan,
) -> Result<RecoveryPlan, String> {
    if signed.signature.is_empty() {
        return Err(
            "recovery requires a plan signed with the recovery key; pass --recovery-key".to_owned()
        );
    }
    if !verify_signature(key, RECOVERY_PURPOSE, &[&signed.plan], &signed.signature) {
        return Err("the recovery plan is not signed by the configured recovery key".to_owned());
    }
    let plan = RecoveryPlan::decode(signed.plan.clone());
    let plan = plan.map_err(|e| format!("malformed recovery plan: {e}"))?;
    if plan.cluster_id != cluster {
        return Err("the recovery plan is for another cluster".to_owned());
    }
    Ok(plan)
}

/// Verifies a command, including its expiry. The error is a message for the operator.
pub(crate) fn verify_unexpired(
    key: &[u8; PUBLIC_KEY_BYTES],
    cluster: &str,
    now: UnixMillis,
    signed: &SignedPlan,
) -> Result<RecoveryPlan, String> {
    let plan = verify(key, cluster, signed)?;
    if plan.not_after_ms < now.0 {
        return Err(
            "the recovery plan has expired according to this node's clock; retry".to_owned()
        );
    }
    if plan.not_after_ms > now.0.saturating_add(MAX_VALIDITY_MS) {
        return Err(
            "the recovery plan is valid for more than a day according to this node's clock"
                .to_owned(),
        );
    }
    Ok(plan)
}

/// Checks that a command names exactly these voters.
pub(crate) fn check_voters(plan: &RecoveryPlan, voters: &[u64]) -> Result<(), String> {
    if plan.voters == voters {
        Ok(())
    } else {
        Err("the recovery plan lists other voters".to_owned())
    }
}

/// Checks that a command allows ending this generation and, if given, `seed` starting the next.
pub(crate) fn check_group(
    plan: &RecoveryPlan,
    group: u32,
    generation: u32,
    seed: Option<NodeId>,
) -> Result<(), String> {
    let entry = plan.groups.iter().find(|g| (g.group, g.generation) == (group, generation));
    let Some(entry) = entry else {
        return Err(format!(
            "the recovery plan does not include g{group} in generation {generation}; retry"
        ));
    };
    match seed {
        Some(NodeId(n)) if !plan.voters.contains(&n) && !entry.seeds.contains(&n) => {
            Err(format!("the recovery plan does not allow n{n} to seed g{group}; retry"))
        }
        _ => Ok(()),
    }
}

/// Checks that a command names the signing key of a group's seed, which changes with its disk.
/// Otherwise no node could verify the first roster of a recovered directory.
pub(crate) fn check_seed_key(plan: &RecoveryPlan, group: u32, key: &[u8]) -> Result<(), String> {
    let mut keys = plan.groups.iter().filter(|g| g.group == group).flat_map(|g| &g.seed_keys);
    if group != GroupId::DIRECTORY.0 || keys.any(|named| named == key) {
        return Ok(());
    }
    Err(format!("the recovery plan does not name the key of the node that seeds g{group}; retry"))
}

#[cfg(test)]
mod tests {
    use tidegate_authn::RecoveryKey;
    use tidegate_proto::membership::v1::PlannedGroup;

    use super::*;

    const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
    /// The private key from RFC 8410, section 10.3.
    const PRIVATE: &str = "-----BEGIN PRIVATE KEY-----\n\
         MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\n-----END PRIVATE \
         KEY-----\n";
    const PUBLIC: &str = "-----BEGIN PUBLIC KEY-----\n\
         MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n-----END PUBLIC KEY-----\n";

    fn plan() -> RecoveryPlan {
        RecoveryPlan {
            coordinator: 0,
            cluster_id: "c1".to_owned(),
            voters: vec![4, 6, 7],
            groups: vec![PlannedGroup {
                group: 1,
                generation: 2,
                seeds: vec![5],
                ..PlannedGroup::default()
            }],
            not_after_ms: NOW.0 + 1_000,
        }
    }

    fn signed(plan: &RecoveryPlan) -> SignedPlan {
        let plan = Bytes::from(plan.encode_to_vec());
        let key = RecoveryKey::from_pem(PRIVATE).unwrap();
        let signature = key.sign(RECOVERY_PURPOSE, &[&plan]);
        SignedPlan { plan, signature: Bytes::copy_from_slice(&signature) }
    }

    fn error_at(now: UnixMillis, signed: &SignedPlan) -> String {
        let key = tidegate_authn::recovery_public_key(PUBLIC).unwrap();
        verify_unexpired(&key, "c1", now, signed).err().unwrap_or_default()
    }

    #[test]
    fn accepts_only_signed_unexpired_plan() {
        assert_eq!(error_at(NOW, &signed(&plan())), "");
        assert!(error_at(NOW, &SignedPlan::default()).contains("requires a plan"));
        let mut altered = signed(&plan());
        altered.plan = RecoveryPlan { voters: vec![9], ..plan() }.encode_to_vec().into();
        assert!(error_at(NOW, &altered).contains("not signed"));
        let other = RecoveryPlan { cluster_id: "c2".to_owned(), ..plan() };
        assert!(error_at(NOW, &signed(&other)).contains("another cluster"));
        assert!(error_at(UnixMillis(NOW.0 + 1_001), &signed(&plan())).contains("has expired"));
        let too_long = RecoveryPlan { not_after_ms: NOW.0 + MAX_VALIDITY_MS + 1, ..plan() };
        assert!(error_at(NOW, &signed(&too_long)).contains("more than a day"));
    }

    #[test]
    fn allows_only_listed_groups_and_nodes() {
        let plan = plan();
        for seed in [None, Some(4), Some(5)] {
            assert_eq!(check_group(&plan, 1, 2, seed.map(NodeId)), Ok(()));
        }
        assert!(
            check_group(&plan, 1, 2, Some(NodeId(8))).unwrap_err().contains("allow n8 to seed g1")
        );
        // After the recovery, the group is in another generation.
        assert!(check_group(&plan, 1, 3, None).unwrap_err().contains("generation 3"));
        assert!(check_group(&plan, 2, 2, None).unwrap_err().contains("g2"));
        assert_eq!(check_voters(&plan, &[4, 6, 7]), Ok(()));
        assert!(check_voters(&plan, &[4, 6, 8]).unwrap_err().contains("other voters"));
    }
}
