//! The response to a form that was submitted successfully.

use crate::{frame::Page, visit::Visit};

/// The end of a change that has succeeded.
pub(crate) enum Outcome {
    Redirect(String),
    /// A page that can be shown only once: a secret or a receipt.
    Show(Page),
}

impl Outcome {
    /// Goes back to the form's page, which waits until it shows the change of this token.
    pub(crate) fn back(visit: &Visit<'_>, token: &str) -> Self {
        Self::Redirect(visit.request.with("saved", token))
    }
}
