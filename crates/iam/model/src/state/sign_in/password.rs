//! Password requirements and expiry.

use crate::{
    AccountState, ResourceKind,
    record::{resource::PasswordPolicy, sign_in::DAY_MILLIS},
};

/// The most common passwords in lowercase, one per line. See `NOTICE` for the source.
const COMMON_PASSWORDS: &str = include_str!("common-passwords.txt");
/// Length from which a password needs no mix of character classes (OWASP ASVS 6.2.1 and 6.2.5).
const PASSPHRASE_CHARS: usize = 15;
/// Maximum password length, as in AWS.
const PASSWORD_CHARS_MAX: usize = 128;

/// Characters that count as symbols, as AWS lists them.
const SYMBOLS: &str = "!@#$%^&*()_+-=[]{}|'";
/// Minimum length if the account has no password policy.
const LENGTH_DEFAULT: usize = 8;
/// Minimum length under the `pci` rules.
const LENGTH_PCI: usize = 12;
/// Required number of the four character classes if the account has no password policy.
const CLASSES_DEFAULT: usize = 3;

/// Returns whether the password contains lowercase letters, uppercase letters, digits and symbols,
/// in that order.
fn character_classes(password: &str) -> [bool; 4] {
    let has = |predicate: fn(char) -> bool| password.chars().any(predicate);
    [
        has(|c| c.is_ascii_lowercase()),
        has(|c| c.is_ascii_uppercase()),
        has(|c| c.is_ascii_digit()),
        has(|c| SYMBOLS.contains(c)),
    ]
}

/// Returns AWS's error message if the password violates `policy`, or the default rules if `policy`
/// is `None`.
fn violation(policy: Option<&PasswordPolicy>, password: &str) -> Option<String> {
    let length = password.chars().count();
    let character_classes = character_classes(password);
    let too_short = |min: usize| {
        (length < min).then(|| format!("Password should have a minimum length of {min}"))
    };
    let Some(policy) = policy else {
        let too_few_classes = || {
            let message = "Password should have at least three of: lowercase letters, uppercase \
                 letters, numbers, symbols";
            (character_classes.into_iter().filter(|c| *c).count() < CLASSES_DEFAULT
                && length < PASSPHRASE_CHARS)
                .then(|| message.to_owned())
        };
        return too_short(LENGTH_DEFAULT).or_else(too_few_classes);
    };
    let required = [policy.lowercase, policy.uppercase, policy.numbers, policy.symbols];
    let names = ["lowercase letter", "uppercase letter", "number", "symbol"];
    let missing = required
        .into_iter()
        .zip(character_classes)
        .zip(names)
        .find(|((is_required, has), _)| *is_required && !has);
    too_short(policy.length_min as usize)
        .or_else(|| missing.map(|(_, name)| format!("Password should have at least one {name}")))
}

/// Describes a kind of password that satisfies `policy`, or the default rules if it is `None`.
fn requirements(policy: Option<&PasswordPolicy>, is_pci: bool) -> String {
    let floor = if is_pci { LENGTH_PCI } else { 0 };
    let length = policy.map_or(PASSPHRASE_CHARS, |policy| floor.max(policy.length_min as usize));
    let requires = |class: fn(&PasswordPolicy) -> bool| policy.is_some_and(class);
    let (lowercase, uppercase) = (requires(|p| p.lowercase), requires(|p| p.uppercase));
    let symbol = format!("one of the symbols {SYMBOLS}");
    let classes = [
        (is_pci && !lowercase && !uppercase, "a letter"),
        (lowercase, "a lowercase letter"),
        (uppercase, "an uppercase letter"),
        (is_pci || requires(|p| p.numbers), "a number"),
        (requires(|p| p.symbols), symbol.as_str()),
    ];
    let classes: Vec<&str> =
        classes.into_iter().filter_map(|(is_required, name)| is_required.then_some(name)).collect();
    let detail = match classes.as_slice() {
        [] => "such as a passphrase".to_owned(),
        [only] => format!("including {only}"),
        [rest @ .., last] => format!("including {} and {last}", rest.join(", ")),
    };
    format!("Use at least {length} characters, {detail}.")
}

/// The result of signing in with a correct password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordState {
    /// The password can be used.
    Valid,
    /// The user must choose a new password first.
    MustChange,
    /// An administrator must reset the password.
    Expired,
}

/// An empty user name means the root user, to whom no password policy applies.
impl AccountState {
    fn policy_for(&self, user: &str) -> Option<&PasswordPolicy> {
        self.password_policy().filter(|_| !user.is_empty())
    }

    /// Returns the reason that `password` is not acceptable for the user, if any.
    pub fn password_violation(&self, user: &str, password: &str) -> Option<String> {
        let (length, lower) = (password.chars().count(), password.to_lowercase());
        let is_mixed =
            password.contains(char::is_alphabetic) && password.contains(char::is_numeric);
        violation(self.policy_for(user), password).or_else(|| {
            Some(if length > PASSWORD_CHARS_MAX {
                format!("Password should have a maximum length of {PASSWORD_CHARS_MAX}")
            } else if self.is_pci() && (length < LENGTH_PCI || !is_mixed) {
                // PCI DSS 8.3.6.
                "Password should have at least 12 characters, with a letter and a number".to_owned()
            } else if COMMON_PASSWORDS.lines().any(|common| common == lower) {
                "Password should not be a commonly used password".to_owned()
            } else {
                return None;
            })
        })
    }

    /// Describes the rules of [`Self::password_violation`], for a user who is choosing a password.
    pub fn password_requirements(&self, user: &str) -> String {
        requirements(self.policy_for(user), self.is_pci())
    }

    /// Returns the number of recent passwords that the user cannot reuse (PCI DSS 8.3.7).
    pub fn password_history_len(&self, user: &str) -> usize {
        let own = self.policy_for(user).map_or(0, |policy| policy.reuse_prevention as usize);
        own.max(if self.is_pci() { 4 } else { 0 })
    }

    /// Returns the state of a user's password at `now`, in milliseconds since the Unix epoch.
    pub fn password_state(&self, user: &str, now: u64) -> PasswordState {
        let Some(login) = self.password(user) else { return PasswordState::Expired };
        let is_older = |days: u32| days > 0 && now >= login.changed + u64::from(days) * DAY_MILLIS;
        let expired = self.policy_for(user).filter(|policy| is_older(policy.age_days_max));
        let is_own = |creator: &String| self.user_id(user) == Some(creator);
        let is_set_by_other = self
            .resource(ResourceKind::LoginProfile, user)
            .is_some_and(|r| !r.value.creators.iter().any(is_own));
        // PCI DSS 8.3.5 and 8.3.9.
        let breaks_pci =
            self.is_pci() && (is_set_by_other || is_older(90) && self.factor_count(user) == 0);
        if expired.is_some_and(PasswordPolicy::hard_expiry) {
            PasswordState::Expired
        } else if expired.is_some() || login.reset_required() || breaks_pci {
            PasswordState::MustChange
        } else {
            PasswordState::Valid
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_the_requirements_in_effect() {
        let policy = PasswordPolicy { length_min: 6, uppercase: true, ..PasswordPolicy::default() };
        for (policy, is_pci, expected) in [
            (None, false, "15 characters, such as a passphrase."),
            (None, true, "15 characters, including a letter and a number."),
            (Some(&policy), false, "6 characters, including an uppercase letter."),
            (Some(&policy), true, "12 characters, including an uppercase letter and a number."),
        ] {
            assert_eq!(requirements(policy, is_pci), format!("Use at least {expected}"));
        }
    }

    #[test]
    fn uses_account_policy_or_aws_default() {
        let check = |policy: Option<&PasswordPolicy>, password: &str, expected: Option<&str>| {
            let found = violation(policy, password);
            match (expected, &found) {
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
