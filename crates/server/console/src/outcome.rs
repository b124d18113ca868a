//! The response to a form that was submitted successfully.

use crate::{context::PageContext, layout::Page};

/// The result of a successful form submission.
pub(crate) enum Outcome {
    Redirect(String),
    /// A page that can be shown only once, such as a secret or a receipt.
    Show(Page),
}

impl Outcome {
    /// Redirects to the form's page, which waits until the change covered by `token` is visible.
    pub(crate) fn back(ctx: &PageContext<'_>, token: &str) -> Self {
        Self::Redirect(ctx.request.url_with("saved", token))
    }
}
