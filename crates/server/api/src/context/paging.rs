//! Pagination with signed page tokens.

use tidegate_authn::Mac;
use tidegate_service::{Reason, ServiceError};

use super::Context;

/// The page size if the request has none.
const PAGE_DEFAULT: u32 = 100;
/// The largest page size.
const PAGE_MAX: u32 = 1_000;
const MAC_PURPOSE: &str = "page v1";

impl Context {
    /// Returns the key of the last item before the page that `token` selects, or an empty string
    /// for the first page. A handler of a large collection starts its iterator there.
    pub fn page_start(&self, token: &str) -> String {
        // `page` rejects an invalid token.
        self.read_page_token(token).unwrap_or_default()
    }

    fn read_page_token(&self, token: &str) -> Option<String> {
        let text = Mac::new(self.cluster_key(), MAC_PURPOSE).decode(token).ok()?;
        let text = String::from_utf8(text).ok()?;
        let key = text.strip_prefix(self.operation().name)?.strip_prefix('\0')?;
        Some(key.trim_end_matches('\0').to_owned())
    }

    /// Returns one page of `items`, which must be sorted by key, and the token of the next page
    /// (empty after the last). A `size` of 0 selects the default; an empty `token` the first page.
    /// Items up to [`Self::page_start`] are skipped.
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
        let invalid_token =
            || invalid("the page token was not issued by this operation on this cluster".into());
        let after = match token {
            "" => None,
            _ => Some(self.read_page_token(token).ok_or_else(invalid_token)?),
        };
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
        let (mac, operation) = (Mac::new(self.cluster_key(), MAC_PURPOSE), self.operation().name);
        let padded = |zeros| format!("{operation}\0{last}{}", "\0".repeat(zeros as usize));
        Ok((page, mac.encode_without_leading_hyphen(|zeros| padded(zeros).into_bytes())))
    }
}
