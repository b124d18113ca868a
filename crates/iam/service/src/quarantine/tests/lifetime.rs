//! Tests that neither time nor the revocation of a node ends a quarantine by surprise.

use tidegate_model::{
    node_local::ABSENCE_MILLIS_MAX,
    record::{ApplyVersion, SigningKey},
};

use super::*;
use crate::{awaits_import, is_spent_quarantine};

const NEXT_YEAR: UnixMillis = UnixMillis(NOW.0 + 365 * 24 * 3_600_000);

impl Fixture {
    fn revoke_node(&mut self, quarantines_lifted: bool) {
        let key =
            SigningKey { node: NODE.0, revoked: true, quarantines_lifted, ..SigningKey::default() };
        self.put_directory(&Key::SigningKey(NODE.0, 0), &key);
    }

    fn ada_status(&self, now: UnixMillis) -> Result<(), ServiceError> {
        let ada = self.caller(ACCOUNT, "ada");
        check_caller_status(&self.view, &ada.state, &ada.reference, &ada.resolved, now)
    }

    /// Stores a record in the node's local log, and returns it.
    fn write_local(&mut self, key: &NodeLocalKey, value: &impl Message) -> Record {
        let origin = Origin::Node { node: NODE, incarnation: 1 };
        let record = self.record(key.encode(origin).unwrap(), value, origin);
        self.view.region.apply_record(&record).unwrap();
        record
    }

    fn write_quarantine(&mut self, quarantine: &Quarantine) -> Record {
        let key = NodeLocalKey::Quarantine(quarantine.account, quarantine.id.clone());
        self.write_local(&key, quarantine)
    }

    fn request_without_duration(
        &self,
        target: QuarantineTarget,
    ) -> Result<Quarantine, ServiceError> {
        let request = QuarantineRequest { duration_ms: None, ..quarantine_request(target) };
        quarantine(&self.view, &self.caller(OPERATOR, ""), &request, NODE, NOW)
    }
}

#[test]
fn key_stays_blocked_until_lifted() {
    let mut fixture = Fixture::new();
    let key = || QuarantineTarget::AccessKey(key_id(ACCOUNT, "ada"));
    let during_upgrade = fixture.request_without_duration(key()).unwrap();
    assert_eq!(during_upgrade.expiry(), Some(NOW.0 + QUARANTINE_MILLIS_MAX));
    fixture.put_directory(&Key::ApplyVersion(0), &ApplyVersion { version: SAFE_DEFAULTS_VERSION });
    assert_eq!(error_reason(fixture.request_without_duration(arn(ADA))), Reason::ValidationError);

    let created = fixture.request_without_duration(key()).unwrap();
    let record = fixture.write_quarantine(&created);
    let rejected = fixture.ada_status(NEXT_YEAR).unwrap_err();
    assert!(rejected.message.ends_with("until lifted: leaked"), "{rejected}");
    assert!(!is_spent_quarantine(&fixture.view, &record, NEXT_YEAR));

    fixture.put_group(&Key::Lift(ACCOUNT, created.id), &Lift { time: NOW.0, ..Lift::default() });
    fixture.ada_status(NOW).unwrap();
    let retained_until = NOW.0 + ABSENCE_MILLIS_MAX;
    assert!(!is_spent_quarantine(&fixture.view, &record, UnixMillis(retained_until)));
    assert!(is_spent_quarantine(&fixture.view, &record, UnixMillis(retained_until + 1)));
}

#[test]
fn revoked_nodes_quarantine_stays_until_all_are_lifted() {
    for is_imported in [false, true] {
        let mut fixture = Fixture::new();
        let created = fixture.request_quarantine(&fixture.caller(OPERATOR, ""), arn(ADA)).unwrap();
        let record = fixture.write_quarantine(&created);
        if is_imported {
            fixture.put_group(&Key::ImportedQuarantine(ACCOUNT, created.id.clone()), &created);
        }
        fixture.revoke_node(false);
        assert_eq!(error_reason(fixture.ada_status(NOW)), Reason::Quarantined);
        assert_eq!(awaits_import(&fixture.view, &record, NOW), !is_imported);
        fixture.revoke_node(true);
        fixture.ada_status(NOW).unwrap();
        assert!(!awaits_import(&fixture.view, &record, NOW));
    }
}

#[test]
fn revoked_node_cannot_lock_out_operators_but_its_tenant_quarantine_stays() {
    let mut fixture = Fixture::new();
    let placement = fixture.view.directory.account(fixture.caller(ACCOUNT, "").account).unwrap();
    let placement = AccountPlacement { sponsor: Some(9), ..AccountPlacement::clone(placement) };
    fixture.put_directory(&Key::AccountPlacement(ACCOUNT), &placement);
    let target = QuarantineTarget::Tenant("000000000009".into());
    let of_tenant = fixture.request_quarantine(&fixture.caller(OPERATOR, ""), target).unwrap();
    let user = Target { kind: target_kind::PRINCIPAL, id: "AIDAeve".into(), arn: "*".into() };
    let of_operator = Quarantine { id: "q2".into(), target: Some(user), ..of_tenant.clone() };
    fixture.write_quarantine(&of_tenant);
    fixture.write_quarantine(&of_operator);
    assert_eq!(list_quarantines(&fixture.view, None, NOW).len(), 2);
    fixture.revoke_node(false);
    assert_eq!(list_quarantines(&fixture.view, None, NOW), [(Arc::new(of_tenant), false)]);
    assert_eq!(error_reason(fixture.ada_status(NOW)), Reason::Quarantined);
}

#[test]
fn session_revocation_outlives_its_issuer_and_its_node() {
    let mut fixture = Fixture::new();
    let revocation = SessionRevocation {
        before: NOW.0,
        role: "AROAworker".into(),
        issuer: "arn:aws:iam::123456789012:user/deleted".into(),
    };
    let key = NodeLocalKey::SessionRevocation(ACCOUNT, revocation.role.clone());
    let record = fixture.write_local(&key, &revocation);
    fixture.revoke_node(true);
    assert!(awaits_import(&fixture.view, &record, NOW));
    let long_before = UnixMillis(NOW.0 - 3_600_000);
    assert!(!awaits_import(&fixture.view, &record, long_before), "it is dated in the future");
    fixture.put_group(&Key::SessionRevocation(ACCOUNT, revocation.role.clone()), &revocation);
    assert!(!awaits_import(&fixture.view, &record, NOW));
}
