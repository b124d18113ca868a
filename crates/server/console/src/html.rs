//! Rendered markup that other templates embed without escaping.

use core::fmt;

use askama::{Template, filters::HtmlSafe};
use tidegate_base::text::{escape, is_unprintable};

/// Returns true for the control characters and noncharacters that HTML cannot contain, even when
/// they are escaped (HTML Standard, "Preprocessing the input stream").
fn is_forbidden(c: char) -> bool {
    (c.is_control() && !c.is_ascii_whitespace())
        || matches!(c, '\u{fdd0}'..='\u{fdef}')
        || matches!(u32::from(c) & 0xffff, 0xfffe | 0xffff)
}

/// Escapes unprintable characters between tags, so that they cannot hide or reorder text. Attribute
/// values are left alone, because forms send them back.
fn escape_text(html: String) -> String {
    let is_escaped = |c: char| is_unprintable(c) && !c.is_ascii_whitespace();
    if !html.contains(is_escaped) {
        return html;
    }
    let (mut escaped, mut is_in_tag) = (String::with_capacity(html.len()), false);
    for c in html.chars() {
        // Templates escape `<` and `>` in all text, so these belong to their own tags.
        is_in_tag = c == '<' || (is_in_tag && c != '>');
        if is_escaped(c) && !is_in_tag {
            escaped.push_str(&escape(c.encode_utf8(&mut [0; 4])));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Renders a template. Unprintable characters in its text are escaped, and U+FFFD replaces any
/// others that HTML cannot contain.
///
/// # Errors
///
/// Fails if a value in the template cannot be formatted.
pub fn render(template: &impl Template) -> askama::Result<String> {
    let html = escape_text(template.render()?);
    Ok(if html.contains(is_forbidden) { html.replace(is_forbidden, "\u{fffd}") } else { html })
}

/// The form field that contains the ARN of the principal that the form was rendered for.
pub const IDENTITY_FIELD: &str = "acting_as";

#[derive(Template)]
#[template(source = r#"<input type="hidden" name="{{ name }}" value="{{ arn }}">"#, ext = "html")]
struct IdentityInput<'a> {
    name: &'a str,
    arn: &'a str,
}

/// Adds [`IDENTITY_FIELD`] to every form of a page that is posted, so that no template can forget
/// it. Templates escape `<` and `>` in all text, so only their own tags match.
pub(crate) fn bind_forms(html: &str, arn: &str) -> String {
    let input = Html::render(&IdentityInput { name: IDENTITY_FIELD, arn }).0;
    let mut bound = String::with_capacity(html.len());
    for piece in html.split_inclusive('>') {
        bound.push_str(piece);
        if piece.split_once("<form").is_some_and(|(_, tag)| tag.contains(r#"method="post""#)) {
            bound.push_str(&input);
        }
    }
    bound
}

/// The output of a template.
#[derive(Clone, Debug, Default)]
pub(crate) struct Html(String);

impl Html {
    pub(crate) fn render(template: &impl Template) -> Self {
        Self(render(template).unwrap_or_else(|_| "Failed to render this section.".to_owned()))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<Self> for Html {
    fn from_iter<I: IntoIterator<Item = Self>>(parts: I) -> Self {
        Self(parts.into_iter().map(|part| part.0).collect())
    }
}

impl fmt::Display for Html {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl HtmlSafe for Html {}

#[cfg(test)]
mod tests {
    use html5gum::{Token, Tokenizer};
    use proptest::prelude::*;

    use super::*;
    use crate::{
        code,
        sign_in::{NewPassword, Notice, SignInName},
    };

    /// Text in which markup and forbidden characters are frequent.
    const TEXT: &str = "x([\\x00-\\x09\\x0b\\x0c\\x0e-\\x20\\x7f-\\xa0<>&\"'=\u{fdd0}\u{fffe}\
         \u{ffff}\u{1fffe}\u{10ffff}]|</p>|<!--|&#1;|\\PC){0,16}";

    /// Renders `text` as element content, as an attribute value and in a nested template.
    fn pages(text: &str) -> [String; 3] {
        let name = SignInName { is_root: false, account: text, user: text, email: text };
        [
            render(&Notice { heading: text, text, secrets: &[text.to_owned()] }).unwrap(),
            render(&NewPassword { name, ticket: text, requirements: text, error: text }).unwrap(),
            code::listing(text, |_| true).to_string(),
        ]
    }

    /// Returns the tags, attribute names and parse errors of a page, except for syntax colors.
    fn structure(html: &str) -> Vec<String> {
        let describe = |token: Token| match token {
            Token::StartTag(tag) if tag.name.as_slice() == b"span" && tag.attributes.len() == 1 => {
                None
            }
            Token::EndTag(tag) if tag.name.as_slice() == b"span" => None,
            Token::StartTag(tag) => {
                Some(format!("{:?} {:?}", tag.name, tag.attributes.keys().collect::<Vec<_>>()))
            }
            Token::String(_) => None,
            Token::Error(error) => Some(format!("error: {error:?}")),
            Token::EndTag(tag) => Some(format!("/{:?}", tag.name)),
            _ => Some("comment or doctype".to_owned()),
        };
        Tokenizer::new(html).flatten().filter_map(describe).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn text_causes_no_markup_and_no_parse_errors(text in TEXT) {
            for (page, plain) in pages(&text).iter().zip(pages("x")) {
                prop_assert_eq!(structure(page), structure(&plain));
            }
        }
    }
}
