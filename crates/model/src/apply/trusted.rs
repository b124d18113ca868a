//! The principals of a trust policy that is written: each must be there, and is kept by its unique id.

use tidegate_policy::PolicyDocument;

use super::Step;
use crate::{
    record::TrustedPrincipal,
    rejection::{Rejection, RejectionKind},
    trusted::{account_of, is_entity},
};

impl Step<'_> {
    /// Whom a trust policy means. `found`: those of other accounts, as the serving node saw them; those of this one are looked up here.
    ///
    /// # Errors
    /// One is not there. What the cluster itself plants may name somebody who is still to come: he is trusted by name.
    pub(super) fn trusted(
        &self,
        policy: &PolicyDocument,
        found: &[TrustedPrincipal],
    ) -> Result<Vec<TrustedPrincipal>, Rejection> {
        let mut trusted: Vec<TrustedPrincipal> = Vec::new();
        for name in policy.aws_principals().filter(|name| is_entity(name)) {
            if trusted.iter().any(|known| known.name == name) {
                continue;
            }
            let own = account_of(name) == Some(self.account.id());
            let elsewhere = found.iter().find(|other| !own && other.name == name);
            let elsewhere = || elsewhere.map(|other| other.id.clone()).filter(|id| is_entity(id));
            match self.account.id_of_principal(name).or_else(elsewhere) {
                Some(id) => trusted.push(TrustedPrincipal { name: name.to_owned(), id }),
                None if self.is_planting => {}
                None => {
                    let message = format!("Invalid principal in policy: \"AWS\":\"{name}\"");
                    return Err(Rejection::new(RejectionKind::MalformedPolicyDocument, message));
                }
            }
        }
        Ok(trusted)
    }
}
