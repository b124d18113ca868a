//! Binds the principals in a trust policy to their unique IDs when the policy is written.

use tidegate_policy::PolicyDocument;

use super::ApplyContext;
use crate::{
    record::TrustedPrincipal,
    rejection::Rejection,
    trusted::{account_of, is_entity},
};

impl ApplyContext<'_> {
    /// Resolves the principals named in a trust policy to unique IDs.
    ///
    /// Principals in this account are looked up here. `external` contains those in other accounts,
    /// as resolved by the serving node.
    ///
    /// # Errors
    ///
    /// Fails if a principal does not exist. Seeded policies are exempt: they can name a principal
    /// that is created later, which is then trusted by name.
    pub(super) fn resolve_trusted_principals(
        &self,
        policy: &PolicyDocument,
        external: &[TrustedPrincipal],
    ) -> Result<Vec<TrustedPrincipal>, Rejection> {
        let mut trusted: Vec<TrustedPrincipal> = Vec::new();
        for name in policy.aws_principals().filter(|name| is_entity(name)) {
            if trusted.iter().any(|known| known.name == name) {
                continue;
            }
            let is_own_account = account_of(name) == Some(self.account.id());
            let external_id = external.iter().find(|other| !is_own_account && other.name == name);
            let external_id =
                || external_id.map(|other| other.id.clone()).filter(|id| is_entity(id));
            match self.account.id_of_principal(name).or_else(external_id) {
                Some(id) => {
                    trusted.push(TrustedPrincipal { name: name.to_owned(), id });
                }
                None if self.is_seeding => {}
                None => return Err(Rejection::invalid_principal("AWS", name)),
            }
        }
        Ok(trusted)
    }
}
