//! Access reviews: the list of campaigns, one campaign, and the confirmation of decisions.

mod api;
pub(crate) mod campaign;
pub(crate) mod confirm;
mod filter;
pub(crate) mod list;
mod table;
