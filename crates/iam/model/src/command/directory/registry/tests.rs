//! Tests for claims, policies and quotas.

use std::sync::Arc;

use RegistrationChange::{Activate, Claim, Confirm, Release};

use super::*;
use crate::{
    Command, DirectoryState, Envelope, RegisteredResource,
    command::{CallerRef, CloseAccount, RaiseVersion, caller_kind},
    record::{AccountPlacement, version::SAFE_DEFAULTS_VERSION},
    state::directory::registry::Registry,
};

const BUCKET: &str = "arn:aws:s3:::photos";
const ADA: u64 = 111_111_111_111;
const BOB: u64 = 222_222_222_222;
const CHINA: u64 = 333_333_333_333;

struct Fixture(DirectoryState);

impl Fixture {
    fn new() -> Self {
        let mut state = DirectoryState::default();
        for (account, partition) in [(ADA, ""), (BOB, ""), (CHINA, "aws-cn")] {
            let partition = partition.to_owned();
            let placement =
                AccountPlacement { account, partition, active: true, ..Default::default() };
            state.accounts.insert(account, Arc::new(placement));
        }
        Self(state)
    }

    /// Applies a command, and checks that its records alone produce the same registry.
    fn apply(&mut self, command: Command) -> Result<(), RejectionKind> {
        let mut replica = self.0.clone();
        let output =
            self.0.apply(1, 1, &Envelope { command: Some(command), ..Envelope::default() });
        for record in &output.records {
            replica.apply_record(record).unwrap();
        }
        assert_eq!(replica.registry, self.0.registry);
        output.outcome.into_result().map(drop).map_err(|rejection| rejection.kind())
    }

    fn change(
        &mut self,
        arn: &str,
        (owner, claim_id): (u64, &str),
        change: RegistrationChange,
    ) -> Result<(), RejectionKind> {
        let (arn, claim_id, change) = (arn.to_owned(), claim_id.to_owned(), Some(change));
        let command = ChangeRegistration { arn, owner, claim_id, change, ..Default::default() };
        self.apply(Command::ChangeRegistration(command))
    }

    /// Changes Ada's bucket in the store `store_id`, and returns the store that it is bound to.
    fn change_in(&mut self, store_id: &str, change: RegistrationChange) -> String {
        let (store_id, creation_date) = (store_id.to_owned(), "12:00:00Z".to_owned());
        let command = ChangeRegistration {
            arn: BUCKET.into(),
            owner: ADA,
            claim_id: "1".into(),
            change: Some(change),
            binding: Some(StoreBinding { store_id, creation_date, recorded_at: 0 }),
            expected_policy: Vec::new(),
        };
        self.apply(Command::ChangeRegistration(command)).unwrap();
        self.bucket().record().binding.clone().unwrap_or_default().store_id
    }

    fn upgrade(&mut self) {
        for version in 2..=SAFE_DEFAULTS_VERSION {
            let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
            let command = Some(Command::RaiseVersion(RaiseVersion { version }));
            let envelope = Envelope { caller, command, ..Envelope::default() };
            self.0.apply(u64::from(version), 1, &envelope).outcome.into_result().unwrap();
        }
    }

    fn bucket(&self) -> &RegisteredResource {
        self.0.registered_resource("arn:aws:s3:::photos/a:b/c").unwrap()
    }
}

fn policy(resource: &str, is_public: bool, padding: usize) -> RegistrationChange {
    let (grant, padding) =
        (r#""Effect":"Allow","Principal":"*","Action":"s3:*""#, " ".repeat(padding));
    let document = format!(r#"{{"Statement":{{{grant},{padding}"Resource":"{resource}"}}}}"#);
    RegistrationChange::Policy(ResourcePolicy { document, is_public, ..Default::default() })
}

#[test]
fn deleted_resource_keeps_its_name_under_a_new_claim() {
    let (mut f, claim) = (Fixture::new(), (ADA, "1"));
    f.change(BUCKET, claim, Claim(true)).unwrap();
    f.change(BUCKET, claim, policy(BUCKET, false, 0)).unwrap();
    f.change(BUCKET, claim, RegistrationChange::MarkDeleted("2".into())).unwrap();
    let record = f.bucket().record();
    assert!(record.is_deleted && record.policy.is_none() && !f.bucket().is_active());
    assert_eq!(f.change(BUCKET, claim, Release(false)), Err(RejectionKind::NoSuchEntity));
    assert_eq!(f.change(BUCKET, (BOB, "3"), Claim(false)), Err(RejectionKind::EntityAlreadyExists));

    f.change(BUCKET, (ADA, "2"), Confirm(true)).unwrap();
    assert!(!f.bucket().record().is_deleted);
    let late_release = f.change(BUCKET, (ADA, "2"), Release(true));
    assert_eq!(late_release, Err(RejectionKind::ConcurrentModification));
}

#[test]
fn change_fails_if_the_policy_that_it_depends_on_was_replaced() {
    let mut f = Fixture::new();
    f.change(BUCKET, (ADA, "1"), Claim(true)).unwrap();
    let expected_policy = f.bucket().record().policy_digest().to_vec();
    let command = |change| {
        Command::ChangeRegistration(ChangeRegistration {
            arn: BUCKET.into(),
            owner: ADA,
            claim_id: "1".into(),
            change: Some(change),
            binding: None,
            expected_policy: expected_policy.clone(),
        })
    };
    assert_eq!(f.apply(command(policy(BUCKET, false, 0))), Err(RejectionKind::ValidationError));
    f.upgrade();
    f.apply(command(policy(BUCKET, false, 0))).unwrap();
    let unblock = RegistrationChange::RemovePublicAccessBlock(true);
    for late in [policy(BUCKET, false, 1), unblock, Release(false)] {
        assert_eq!(f.apply(command(late)), Err(RejectionKind::ConcurrentModification));
    }
}

#[test]
fn extended_reservation_outlasts_a_waiting_release() {
    let mut f = Fixture::new();
    f.upgrade();
    let extend = || RegistrationChange::ExtendReservation("3".into());
    f.change(BUCKET, (ADA, "1"), Claim(true)).unwrap();
    assert_eq!(f.change(BUCKET, (ADA, "1"), extend()), Err(RejectionKind::ConcurrentModification));
    f.change(BUCKET, (ADA, "1"), RegistrationChange::MarkDeleted("2".into())).unwrap();
    f.change(BUCKET, (ADA, "2"), extend()).unwrap();
    assert_eq!(f.change(BUCKET, (ADA, "2"), Release(true)), Err(RejectionKind::NoSuchEntity));
    f.change(BUCKET, (ADA, "3"), Release(true)).unwrap();
}

#[test]
fn suspension_of_uploads_expires() {
    let mut f = Fixture::new();
    f.upgrade();
    f.change(BUCKET, (ADA, "1"), Claim(true)).unwrap();
    assert!(!f.bucket().record().are_uploads_suspended(1));
    f.change(BUCKET, (ADA, "1"), RegistrationChange::SuspendUploads(true)).unwrap();
    assert!(f.bucket().record().are_uploads_suspended(SUSPENSION_MILLIS));
    assert!(!f.bucket().record().are_uploads_suspended(SUSPENSION_MILLIS + 1));
}

#[test]
fn only_adoption_moves_a_bucket_to_another_store() {
    let mut f = Fixture::new();
    assert_eq!(f.change_in("a", Claim(false)), "");
    assert_eq!(f.change_in("a", Confirm(true)), "a");
    assert_eq!(f.change_in("b", Confirm(true)), "a");
    assert_eq!(f.change_in("b", Activate(true)), "a");
    assert_eq!(f.change_in("b", Claim(true)), "b");
}

#[test]
fn restore_keeps_only_what_a_later_bucket_cannot_share() {
    let mut f = Fixture::new();
    f.change_in("a", Claim(false));
    f.change_in("a", Confirm(true));
    assert_eq!(f.bucket().record().clone().restored(0, 9).state(), ClaimState::Pending);

    f.change_in("a", Activate(true));
    let record = f.bucket().record();
    let recorded_at = record.binding.as_ref().unwrap().recorded_at;
    for (age, date) in [(999, ""), (1000, "12:00:00Z")] {
        let restored = record.clone().restored(recorded_at + age, 9);
        assert_eq!((restored.restored_at, &*restored.binding.unwrap().creation_date), (9, date));
    }
}

#[test]
fn unfinished_claims_are_neither_open_nor_claimable() {
    let (mut f, claim) = (Fixture::new(), (ADA, "1"));
    f.change(BUCKET, claim, Claim(false)).unwrap();
    assert_eq!(f.change(BUCKET, claim, Activate(true)), Err(RejectionKind::ConcurrentModification));
    for step in [Confirm(true), Activate(true)] {
        f.change(BUCKET, (ADA, "retry"), Claim(false)).unwrap();
        assert!(!f.bucket().is_active());
        for adopt in [false, true] {
            let conflict = Err(RejectionKind::EntityAlreadyExists);
            assert_eq!(f.change(BUCKET, (BOB, "2"), Claim(adopt)), conflict);
            assert_eq!(f.change("arn:aws-cn:s3:::photos", (CHINA, "2"), Claim(adopt)), conflict);
        }
        f.change(BUCKET, claim, step).unwrap();
        let late_release = f.change(BUCKET, claim, Release(true));
        assert_eq!(late_release, Err(RejectionKind::ConcurrentModification));
    }
    f.change(BUCKET, claim, Confirm(true)).unwrap();
    assert!(f.bucket().is_active());
    assert_eq!(f.change(BUCKET, claim, Claim(false)), Err(RejectionKind::UnmodifiableEntity));
    assert!(f.0.registered_resource("arn:aws-cn:s3:::photos").is_none());
}

#[test]
fn cors_configurations_share_a_quota_and_end_with_their_bucket() {
    let (mut f, claim, other) = (Fixture::new(), (ADA, "1"), "arn:aws:s3:::other");
    let cors = |bytes| RegistrationChange::Cors("x".repeat(bytes));
    for arn in [BUCKET, other] {
        f.change(arn, claim, Claim(true)).unwrap();
    }
    let share = CORS_BYTES_MAX / 64;
    for arn in (1..64).map(|number| format!("{BUCKET}-{number}")) {
        f.change(&arn, claim, Claim(true)).unwrap();
        f.change(&arn, claim, cors(share)).unwrap();
    }
    for bytes in [1, share] {
        f.change(BUCKET, claim, cors(bytes)).unwrap();
    }
    assert_eq!(f.change(other, claim, cors(1)), Err(RejectionKind::LimitExceeded));
    f.change(BUCKET, claim, RegistrationChange::MarkDeleted("2".into())).unwrap();
    f.change(other, claim, cors(1)).unwrap();
}

#[test]
fn delayed_calls_do_not_affect_a_recreated_bucket() {
    let mut f = Fixture::new();
    f.change(BUCKET, (ADA, "1"), Claim(true)).unwrap();
    f.change(BUCKET, (ADA, "1"), Release(false)).unwrap();
    assert_eq!(f.0.registry, Registry::default());
    f.change(BUCKET, (ADA, "2"), Claim(true)).unwrap();
    for change in [Confirm(true), Activate(true), Release(false), policy(BUCKET, false, 0)] {
        for claim in [(ADA, "1"), (BOB, "2")] {
            assert_eq!(f.change(BUCKET, claim, change.clone()), Err(RejectionKind::NoSuchEntity));
        }
    }
}

#[test]
fn block_public_access_rejects_and_restricts_public_policies() {
    let (mut f, claim) = (Fixture::new(), (ADA, "1"));
    f.change(BUCKET, claim, Claim(true)).unwrap();
    let public = || policy(BUCKET, true, 0);
    assert_eq!(f.change(BUCKET, claim, public()), Err(RejectionKind::UnmodifiableEntity));
    let block = RegistrationChange::PublicAccessBlock;
    f.change(BUCKET, claim, block(PublicAccessBlock::default())).unwrap();
    f.change(BUCKET, claim, public()).unwrap();
    assert!(f.bucket().policy().is_some() && !f.bucket().restricts_public_access());
    f.change(BUCKET, claim, block(PublicAccessBlock::ALL)).unwrap();
    assert!(f.bucket().restricts_public_access());
    for outside in ["*", "arn:aws:s3:::photos*", "arn:aws:s3:::photos2/*"] {
        let result = f.change(BUCKET, claim, policy(outside, false, 0));
        assert_eq!(result, Err(RejectionKind::MalformedPolicyDocument), "{outside}");
    }
}

#[test]
fn only_supported_arns_of_the_owner_can_be_registered() {
    let mut f = Fixture::new();
    for (service, resource, part) in [
        ("sqs", "jobs", ""),
        ("sns", "news", ":0c1d"),
        ("dynamodb", "table/orders", "/index/by-date"),
        ("lambda", "function:resize", ":live"),
        ("kms", "key/1234", ""),
        ("secretsmanager", "secret:db/main-AbCdEf", ""),
        ("ssm", "parameter/app/url", ""),
    ] {
        let arn = format!("arn:aws:{service}:us-east-1:{ADA}:{resource}");
        assert_eq!(f.change(&arn, (BOB, "1"), Claim(true)), Err(RejectionKind::ValidationError));
        f.change(&arn, (ADA, "1"), Claim(true)).unwrap();
        assert_eq!(f.0.registered_resource(&format!("{arn}{part}")).unwrap().record().arn, arn);
    }
    for arn in [
        "arn:aws:iam::111111111111:role/admin",
        "arn:aws:sts:us-east-1:111111111111:self",
        "arn:aws:sqs:us-east-1:111111111111:*",
        "arn:aws:s3:::photos/key",
        "arn:aws:s3:::Photos",
        "arn:aws-cn:s3:::photos",
    ] {
        let result = f.change(arn, (ADA, "1"), Claim(true));
        assert_eq!(result, Err(RejectionKind::ValidationError), "{arn}");
    }
}

#[test]
fn quotas_apply_per_account() {
    let (mut f, claim) = (Fixture::new(), (ADA, "1"));
    let arn = |n: usize| format!("{BUCKET}{n}");
    for n in 0..RESOURCES_MAX {
        f.change(&arn(n), claim, Claim(true)).unwrap();
    }
    assert_eq!(f.change(BUCKET, claim, Claim(false)), Err(RejectionKind::LimitExceeded));
    f.change(BUCKET, (BOB, "1"), Claim(false)).unwrap();

    let mut put = |n| f.change(&arn(n), claim, policy(&arn(n), false, 40_000));
    let fitting = (0..RESOURCES_MAX).take_while(|n| put(*n).is_ok()).count();
    assert_eq!(fitting, POLICY_BYTES_MAX / 40_100);
    assert_eq!(put(fitting), Err(RejectionKind::LimitExceeded));
    put(0).unwrap();
}

#[test]
fn closing_keeps_only_the_buckets_that_have_existed() {
    let queue = "arn:aws:sqs:us-east-1:111111111111:jobs";
    let deleted = RegistrationChange::MarkDeleted("2".into());
    for (arn, changes, expected) in [
        (queue, vec![Claim(true)], None),
        (BUCKET, vec![Claim(false)], None),
        (BUCKET, vec![Claim(false), Confirm(true)], Some(ClaimState::Orphaned)),
        (BUCKET, vec![Claim(true)], Some(ClaimState::Orphaned)),
        (BUCKET, vec![Claim(true), deleted], Some(ClaimState::Pending)),
    ] {
        let mut f = Fixture::new();
        for change in changes {
            f.change(arn, (ADA, "1"), change).unwrap();
        }
        f.apply(Command::CloseAccount(CloseAccount { account: ADA })).unwrap();
        let record = f.0.registered_resource(arn).map(RegisteredResource::record);
        assert_eq!(record.map(Registration::state), expected);
        assert_eq!(record.map(|found| found.clone().restored(1, 2).state()), expected);
    }
}

#[test]
fn orphaned_bucket_becomes_active_only_by_adoption() {
    let (mut f, claim) = (Fixture::new(), (ADA, "1"));
    f.change_in("store", Claim(true));
    f.apply(Command::CloseAccount(CloseAccount { account: ADA })).unwrap();
    for change in [Claim(true), Activate(true), Release(true), policy(BUCKET, false, 0)] {
        f.change(BUCKET, claim, change).unwrap_err();
    }
    assert_eq!(f.change(BUCKET, (BOB, "2"), Claim(false)), Err(RejectionKind::EntityAlreadyExists));
    assert!(!f.bucket().is_active());

    f.change(BUCKET, (BOB, "2"), Claim(true)).unwrap();
    assert!(f.bucket().is_active());
    assert_eq!(f.bucket().record().binding.as_ref().unwrap().store_id, "store");
}
