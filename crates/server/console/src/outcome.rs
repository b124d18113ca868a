//! The response to a form that was submitted successfully.

use tidegate_proto::common::v1::ResponseMetadata;

use crate::{context::PageContext, layout::Page, request::link};

/// The result of a successful form submission.
pub(crate) enum Outcome {
    Redirect(String),
    /// A page that can be shown only once, such as a secret or a receipt.
    Show(Page),
}

impl Outcome {
    /// Redirects to `url`, which waits until the change covered by `token` is visible.
    pub(crate) fn redirect(url: &str, token: &str) -> Self {
        Self::Redirect(link(url, &[("saved", token)]))
    }

    /// Redirects to the form's page, which waits until the change covered by `token` is visible.
    pub(crate) fn back(ctx: &PageContext<'_>, token: &str) -> Self {
        Self::Redirect(ctx.request.url_with("saved", token))
    }

    /// Like [`Self::back`], for the response to a gRPC write.
    pub(crate) fn saved(ctx: &PageContext<'_>, metadata: Option<ResponseMetadata>) -> Self {
        Self::back(ctx, &write_token(metadata))
    }
}

/// Returns the consistency token of a write. A missing token is not an error, because the write has
/// succeeded. The result is then empty, and the next page does not wait for the change.
pub(crate) fn write_token(metadata: Option<ResponseMetadata>) -> String {
    metadata.unwrap_or_default().token
}
