//! Tests for the lineage that a session records.

use super::*;

#[test]
#[expect(clippy::too_many_lines, reason = "one test scenario")]
fn cross_account_role_needs_both_accounts_and_records_lineage() {
    use tidegate_model::node_local::{NodeLocalKey, Quarantine, Target, target_kind};
    let mut fixture = Fixture::new();
    let trust = concat!(
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","#,
        r#""Principal":{"AWS":"arn:aws:iam::123456789012:user/ada"},"Action":"sts:AssumeRole","#,
        r#""Condition":{"StringEquals":{"sts:ExternalId":"agreed"}}}}"#,
    );
    fixture.create_account(OTHER);
    let mut create = Command::CreateRole(CreateRole {
        name: "guest".into(),
        id: "AROAGUEST".into(),
        trust_policy: trust.into(),
        ..CreateRole::default()
    });
    crate::find_principals(&fixture.view, AccountId::from_u64(OTHER).unwrap(), &mut create);
    fixture.apply(OTHER, Fixture::reference(OTHER, caller_kind::ROOT, "ROOT2"), create);
    let guest = |external_id: &str| AssumeRole {
        role_arn: "arn:aws:iam::210987654321:role/guest".into(),
        session_name: "visit".into(),
        external_id: external_id.into(),
        ..AssumeRole::default()
    };
    assert_eq!(
        error_reason(fixture.assume(&fixture.ada(), &guest("guessed"))),
        Reason::AccessDenied
    );
    let session = fixture.assume(&fixture.ada(), &guest("agreed")).unwrap();
    assert_eq!(
        &*session.resolved.principal.arn,
        "arn:aws:sts::210987654321:assumed-role/guest/visit"
    );
    assert_eq!(session.reference.lineage, ["123456789012/ADA", "123456789012/AIDAADA"]);
    let unknown_account =
        AssumeRole { role_arn: guest("").role_arn.replace("2109", "3109"), ..guest("") };
    assert_eq!(
        error_reason(fixture.assume(&fixture.ada(), &unknown_account)),
        Reason::AccessDenied
    );
    // Quarantining ada also covers the session that ada created in the other account.
    let check_status = |fixture: &Fixture| {
        check_caller_status(
            &fixture.view,
            &session.state,
            &session.reference,
            &session.resolved,
            NOW,
        )
    };
    assert!(check_status(&fixture).is_ok());
    let target = |id: &str| Quarantine {
        id: id.into(),
        account: ACCOUNT,
        target: Some(Target { kind: target_kind::PRINCIPAL, id: id.into(), ..Target::default() }),
        until: NOW.0 + 60_000,
        reason: "test".into(),
        issued: NOW.0,
        issuer_principal: format!("arn:aws:iam::{ACCOUNT:012}:root"),
        ..Quarantine::default()
    };
    for (id, is_quarantined) in [("AIDABOB", false), ("AIDAADA", true)] {
        let origin = Origin::Node { node: tidegate_replica::NodeId(4), incarnation: 1 };
        fixture.index += 1;
        let record = Record {
            key: NodeLocalKey::Quarantine(ACCOUNT, id.into()).encode(origin).unwrap(),
            value: Some(prost::Message::encode_to_vec(&target(id)).into()),
            stamp: Stamp { epoch: 0, revision: fixture.index },
            dot: Dot { origin, sequence: fixture.index },
        };
        fixture.view.region.apply_record(&record).unwrap();
        assert_eq!(check_status(&fixture).is_err(), is_quarantined, "{id}");
    }
    // Across accounts, the identity policies must allow the action even if the trust policy names
    // the user.
    fixture.view.region = tidegate_model::node_local::NodeLocalState::default();
    fixture.grant(EntityKind::User, "ada", &allow(r#""s3:*""#));
    assert_eq!(
        error_reason(fixture.assume(&fixture.ada(), &guest("agreed"))),
        Reason::AccessDenied
    );
}

#[test]
fn fenced_account_fails_the_sessions_and_roles_that_depend_on_it() {
    let mut fixture = Fixture::new();
    fixture.create_account(OTHER);
    let mut session = fixture.assume(&fixture.ada(), &worker()).unwrap();
    session.reference.lineage = vec![format!("{OTHER}/AROAFEDERATED")];
    let check_status = |view: &View| {
        check_caller_status(view, &session.state, &session.reference, &session.resolved, NOW)
    };
    let guest = AssumeRole { role_arn: format!("arn:aws:iam::{OTHER}:role/guest"), ..worker() };
    assert!(check_status(&fixture.view).is_ok());
    assert_eq!(error_reason(fixture.assume(&fixture.ada(), &guest)), Reason::AccessDenied);

    fixture.view.fenced.insert((GroupId(1), OTHER));
    assert_eq!(error_reason(check_status(&fixture.view)), Reason::AccountFenced);
    assert_eq!(error_reason(fixture.assume(&fixture.ada(), &guest)), Reason::AccountFenced);
}

#[test]
fn lineage_prefixes_foreign_accounts() {
    let ids = |all: &[&str]| all.iter().map(|id| (*id).to_owned()).collect::<Vec<_>>();
    let across = rebase_lineage;
    assert_eq!(across(ids(&["AIDA", "2/AROA"]), 1, 1), ids(&["AIDA", "2/AROA"]));
    assert_eq!(
        across(ids(&["AIDA", "2/AROA", "3/root"]), 1, 2),
        ids(&["1/AIDA", "3/root", "AROA"])
    );
}
