//! Pagination with signed page tokens.

use tidegate_authn::Mac;
use tidegate_service::{Reason, ServiceError};

use super::Context;

/// The page size if the request has none.
const PAGE_DEFAULT: u32 = 100;
/// The largest page size.
const PAGE_MAX: u32 = 1_000;

impl Context {
    /// Returns one page of `items`, which must be sorted by key, and the token of the next page
    /// (empty after the last). A `size` of 0 selects the default; an empty `token` the first page.
    ///
    /// # Errors
    /// `ValidationError` if the size is too large or this operation did not issue the token.
    pub fn page<T>(
        &self,
        size: u32,
        token: &str,
        items: impl Iterator<Item = (String, T)>,
    ) -> Result<(Vec<T>, String), ServiceError> {
        let invalid = |message: String| ServiceError::new(Reason::ValidationError, message);
        let mac = Mac::new(self.cluster_key(), "page v1");
        let prefix = format!("{}\0", self.operation().name);
        let read_token = || {
            let text = String::from_utf8(mac.decode(token).ok()?).ok()?;
            text.strip_prefix(&prefix).map(str::to_owned)
        };
        let invalid_token =
            || invalid("the page token was not issued by this operation on this cluster".into());
        let after =
            if token.is_empty() { None } else { Some(read_token().ok_or_else(invalid_token)?) };
        let size = match size {
            0 => PAGE_DEFAULT,
            1..=PAGE_MAX => size,
            _ => {
                return Err(invalid(format!("page size {size} is not between 1 and {PAGE_MAX}")));
            }
        };
        let is_earlier = |key: &String| after.as_ref().is_some_and(|after| key <= after);
        let mut rest = items.skip_while(|(key, _)| is_earlier(key)).peekable();
        let (mut page, mut last) = (Vec::new(), String::new());
        while let Some((key, item)) = rest.next_if(|_| page.len() < size as usize) {
            last = key;
            page.push(item);
        }
        if rest.peek().is_none() {
            return Ok((page, String::new()));
        }
        // Padding with NUL bytes is harmless: no key sorts between `last` and the padded key.
        let padded = |zeros| format!("{prefix}{last}{}", "\0".repeat(zeros as usize));
        Ok((page, mac.encode_without_leading_hyphen(|zeros| padded(zeros).into_bytes())))
    }
}
