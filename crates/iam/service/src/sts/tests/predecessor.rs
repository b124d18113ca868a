//! Tests that credentials of a deleted account are invalid in a new account with the same id.

use super::*;
use crate::check_caller_status;

/// A root session identifies only its account id, which a previous account may have used.
#[test]
fn rejects_session_older_than_account() {
    let fixture = Fixture::new();
    let early = UnixMillis(NOW.0 - 60_000);
    let caller = fixture.caller(Fixture::reference(ACCOUNT, caller_kind::ROOT, "ROOT"), NOW);
    let result =
        get_session_token(&fixture.view, &caller, 900, None, early, &mut |b| b.fill(3), &key());
    // This node's clock lags that of the node that created the account.
    let session = result.unwrap().session;
    assert_eq!(session.issued, NOW.0);
    let issued = |issued| CallerRef { issued, ..caller_ref_from_session(session.clone()) };
    let check_status = |issued_at| {
        check_caller_status(&fixture.view, &caller.state, &issued(issued_at), &caller.resolved, NOW)
    };
    assert!(check_status(NOW.0).is_ok());
    assert_eq!(check_status(NOW.0 - 1).unwrap_err().reason, Reason::InvalidClientTokenId);
}
