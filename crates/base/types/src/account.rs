//! AWS account IDs.

use core::{fmt, str::FromStr};

/// A 12-digit account ID. Stored as ASCII digits so that conditions can compare it without
/// formatting.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AccountId([u8; 12]);

/// Error returned for an invalid account ID.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid account ID `{0}`: expected 12 digits")]
pub struct AccountIdError(Box<str>);

impl AccountId {
    /// Converts a number to an account ID. Fails if it has more than 12 digits.
    pub fn from_u64(number: u64) -> Result<Self, AccountIdError> {
        let (mut digits, mut rest) = ([b'0'; 12], number);
        for digit in digits.iter_mut().rev() {
            *digit += (rest % 10) as u8;
            rest /= 10;
        }
        if rest == 0 { Ok(Self(digits)) } else { Err(AccountIdError(number.to_string().into())) }
    }

    /// Returns the ID as a number.
    pub fn as_u64(self) -> u64 {
        self.0.iter().fold(0, |number, digit| number * 10 + u64::from(digit - b'0'))
    }

    /// Extracts the account ID from an ARN. Runs on every request, so it does not validate the rest
    /// of the ARN.
    pub fn in_arn(arn: &str) -> Option<Self> {
        Self::digits_in_arn(arn)?.parse().ok()
    }

    /// Rejects an ARN whose account ID is damaged, as by the loss of a leading zero or a colon, or
    /// by a variable that was not filled in. It would name no owner, so the resource would count as
    /// the principal's own. AWS itself leaves that field empty, or has `*` or a word such as `aws`.
    pub fn check_in_arn(arn: &str) -> Result<(), AccountIdError> {
        let Some(fields) = arn.strip_prefix("arn:") else { return Ok(()) };
        let rest = fields.splitn(4, ':').last().unwrap_or_default();
        let Some((field, _resource)) = rest.split_once(':') else {
            return Err(AccountIdError(rest.chars().take(64).collect()));
        };
        let is_word = field.starts_with(|c: char| c.is_ascii_lowercase())
            && field.chars().all(|c| c.is_ascii_lowercase() || c == '-');
        if is_word || matches!(field, "" | "*") { Ok(()) } else { field.parse::<Self>().map(drop) }
    }

    /// Returns the account ID field of an ARN if it has 12 digits.
    pub fn digits_in_arn(arn: &str) -> Option<&str> {
        let mut colons = arn.bytes().enumerate().filter(|(_, byte)| *byte == b':');
        let (colon, _) = colons.nth(3)?;
        let digits = arn.get(colon + 1..colon + 13)?;
        let ends = matches!(arn.as_bytes().get(colon + 13), None | Some(b':'));
        (ends && digits.bytes().all(|byte| byte.is_ascii_digit())).then_some(digits)
    }

    /// Returns the 12 digits.
    pub fn as_str(&self) -> &str {
        // Only digits are ever stored, so the default is never used.
        core::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl fmt::Display for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for AccountId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AccountId({self})")
    }
}

impl FromStr for AccountId {
    type Err = AccountIdError;

    fn from_str(text: &str) -> Result<Self, AccountIdError> {
        let digits = <[u8; 12]>::try_from(text.as_bytes()).ok();
        match digits.filter(|d| d.iter().all(u8::is_ascii_digit)) {
            Some(digits) => Ok(Self(digits)),
            None => Err(AccountIdError(text.chars().take(64).collect())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extracts_account_from_fifth_arn_field() {
        for (arn, account) in [
            ("arn:aws:iam::123456789012:user/ada", Some("123456789012")),
            ("arn:aws:iam::123456789012", Some("123456789012")),
            ("arn:aws:iam::1234567890123:user/ada", None),
            ("arn:aws:iam::12345678901é:user/ada", None),
            ("arn:aws:iam::12345678901:user/ada", None),
            ("arn:aws:s3:::b/123456789012:x", None),
            ("arn:aws:iam::", None),
            ("*", None),
        ] {
            let found = AccountId::in_arn(arn);
            assert_eq!(found.as_ref().map(AccountId::as_str), account, "{arn}");
            let split = arn.split(':').nth(4).and_then(|text| text.parse().ok());
            assert_eq!(found, split, "{arn}");
        }
    }

    #[test]
    fn rejects_a_damaged_id_in_an_arn() {
        let is_accepted =
            |account| AccountId::check_in_arn(&format!("arn:aws:shop::{account}:order/17")).is_ok();
        for account in ["", "*", "aws", "aws-managed", "022222222222"] {
            assert!(is_accepted(account), "{account}");
        }
        for account in ["22222222222", " 222222222222", "2222-2222-2222", "2.2e+11", "２２２２"]
        {
            assert!(!is_accepted(account), "{account}");
        }
        for placeholder in ["${AccountId}", "None", " ", "-"] {
            assert!(!is_accepted(placeholder), "{placeholder}");
        }
        assert!(AccountId::check_in_arn("arn:aws:sqs:222222222222:jobs").is_err());
        assert!(AccountId::check_in_arn("arn:aws:s3:::photos/a:1").is_ok());
        assert!(AccountId::check_in_arn("*").is_ok());
    }

    #[test]
    fn requires_twelve_digits() {
        assert_eq!("000000000001".parse::<AccountId>().unwrap().to_string(), "000000000001");
        for text in
            ["", "1", "12345678901", "1234567890123", "12345678901a", "+12345678901", "１２３４"]
        {
            assert!(text.parse::<AccountId>().is_err(), "{text}");
        }
    }

    #[test]
    fn ordering_matches_numeric_value() {
        let (one, many) =
            (AccountId::from_u64(1).unwrap(), AccountId::from_u64(999_999_999_999).unwrap());
        assert!(one < many);
        assert_eq!((one.as_u64(), many.as_u64()), (1, 999_999_999_999));
        assert!(AccountId::from_u64(1_000_000_000_000).is_err());
    }
}
