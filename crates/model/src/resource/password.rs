//! What a password must be like.

use super::{PasswordPolicy, ResourceKind};
use crate::{AccountState, sign_in::DAY_MILLIS};

/// The commonest passwords in lower case, one in a line. `NOTICE` names the source.
const COMMON: &str = include_str!("common-passwords.txt");
/// A password of this length needs no mix of characters (OWASP ASVS 6.2.1 and 6.2.5).
const PHRASE_CHARS: usize = 15;
/// Characters of a password, as at AWS.
const PASSWORD_CHARS_MAX: usize = 128;

/// Characters that count as symbols, as AWS lists them.
const SYMBOLS: &str = "!@#$%^&*()_+-=[]{}|'";
/// Least length where the account says nothing.
const LENGTH_DEFAULT: usize = 8;
/// Kinds of characters, of four, where the account says nothing.
const CLASSES_DEFAULT: usize = 3;

/// Which of lower case, upper case, digits and symbols a password has.
fn classes(password: &str) -> [bool; 4] {
    let has = |of: fn(char) -> bool| password.chars().any(of);
    [
        has(|c| c.is_ascii_lowercase()),
        has(|c| c.is_ascii_uppercase()),
        has(|c| c.is_ascii_digit()),
        has(|c| SYMBOLS.contains(c)),
    ]
}

/// What is wrong with a password under an account's policy, in AWS's words; `policy` is `None` where the account has none.
fn violation(policy: Option<&PasswordPolicy>, password: &str) -> Option<String> {
    let length = password.chars().count();
    let classes = classes(password);
    let short = |min: usize| {
        (length < min).then(|| format!("Password should have a minimum length of {min}"))
    };
    let Some(policy) = policy else {
        let few = || {
            let message = "Password should have at least three of: lowercase letters, uppercase letters, numbers, symbols";
            (classes.into_iter().filter(|c| *c).count() < CLASSES_DEFAULT && length < PHRASE_CHARS)
                .then(|| message.to_owned())
        };
        return short(LENGTH_DEFAULT).or_else(few);
    };
    let wanted = [policy.lowercase, policy.uppercase, policy.numbers, policy.symbols];
    let names = ["lowercase letter", "uppercase letter", "number", "symbol"];
    let lacking =
        wanted.into_iter().zip(classes).zip(names).find(|((wants, has), _)| *wants && !has);
    short(policy.length_min as usize)
        .or_else(|| lacking.map(|(_, name)| format!("Password should have at least one {name}")))
}

/// Says if a right password lets its user in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordState {
    /// It does.
    Good,
    /// The user must choose another one first.
    MustChange,
    /// An administrator must set another one.
    Expired,
}

/// An empty user name means the root user, to whom no password policy applies.
impl AccountState {
    fn policy_for(&self, user: &str) -> Option<&PasswordPolicy> {
        self.password_policy().filter(|_| !user.is_empty())
    }

    /// The reason why a user can't have this password.
    pub fn password_violation(&self, user: &str, password: &str) -> Option<String> {
        let (length, lower) = (password.chars().count(), password.to_lowercase());
        let is_mixed =
            password.contains(char::is_alphabetic) && password.contains(char::is_numeric);
        violation(self.policy_for(user), password).or_else(|| {
            Some(if length > PASSWORD_CHARS_MAX {
                format!("Password should have a maximum length of {PASSWORD_CHARS_MAX}")
            } else if self.is_pci() && (length < 12 || !is_mixed) {
                // PCI DSS 8.3.6.
                "Password should have at least 12 characters, with a letter and a number".to_owned()
            } else if COMMON.lines().any(|common| common == lower) {
                "Password should not be one of the commonest passwords".to_owned()
            } else {
                return None;
            })
        })
    }

    /// The number of last passwords that a user can't choose again (PCI DSS 8.3.7).
    pub fn passwords_remembered(&self, user: &str) -> usize {
        let own = self.policy_for(user).map_or(0, |policy| policy.reuse_prevention as usize);
        own.max(if self.is_pci() { 4 } else { 0 })
    }

    /// The state of a user's password at `now`, in milliseconds since the Unix epoch.
    pub fn password_state(&self, user: &str, now: u64) -> PasswordState {
        let Some(login) = self.password(user) else { return PasswordState::Expired };
        let is_older = |days: u32| days > 0 && now >= login.changed + u64::from(days) * DAY_MILLIS;
        let expired = self.policy_for(user).filter(|policy| is_older(policy.age_days_max));
        let is_own = |maker: &String| self.entity_of(user) == Some(maker);
        let is_given = self
            .resource(ResourceKind::LoginProfile, user)
            .is_some_and(|r| !r.value.makers.iter().any(is_own));
        // PCI DSS 8.3.5 and 8.3.9.
        let breaks_pci = self.is_pci() && (is_given || is_older(90) && self.factors(user) == 0);
        if expired.is_some_and(PasswordPolicy::hard_expiry) {
            PasswordState::Expired
        } else if expired.is_some() || login.reset_required() || breaks_pci {
            PasswordState::MustChange
        } else {
            PasswordState::Good
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_accounts_policy_or_else_awss_default_decides() {
        let check = |policy: Option<&PasswordPolicy>, password: &str, wrong: Option<&str>| {
            let found = violation(policy, password);
            match (wrong, &found) {
                (None, None) => {}
                (Some(part), Some(message)) if message.contains(part) => {}
                _ => panic!("{password}: {found:?}"),
            }
        };
        check(None, "Passw0rd", None);
        check(None, "Pass-word", None);
        check(None, "Passw0r", Some("minimum length of 8"));
        check(None, "password1", Some("at least three of"));
        let policy = PasswordPolicy {
            length_min: 6,
            symbols: true,
            uppercase: true,
            ..PasswordPolicy::default()
        };
        check(Some(&policy), "ABC-DEF", None);
        check(Some(&policy), "abc-def", Some("one uppercase letter"));
        check(Some(&policy), "ABCDEF1", Some("one symbol"));
        check(Some(&policy), "A-b", Some("minimum length of 6"));
    }
}
