//! The list of accounts, with a search by name, ID and email address.

use askama::Template;
use tidegate_proto::iam::v1::{Account, ListAccountsRequest, ListAccountsResponse};

use super::{
    access::{SERVICE, page_url},
    create,
};
use crate::{
    command::Command, context::PageContext, html::Html, layout::Page, node::ConsoleError,
    request::link,
};

/// Rows per page.
const ROWS_MAX: u32 = 50;
/// `ListAccounts` has no filter, so a search reads pages of this size.
const SEARCH_PAGE_SIZE: u32 = 1_000;
/// The number of such pages after which the user must ask to continue.
const SEARCH_PAGES_MAX: usize = 10;

#[derive(Template)]
#[template(path = "accounts/list.html")]
struct AccountList<'a> {
    text: &'a str,
    /// Each account with the URL of its page, if the user may view it.
    rows: Vec<(Account, Option<String>)>,
    /// The URL of the next page, unless all accounts have been read.
    next: Option<String>,
    is_first_page: bool,
    create_button: Html,
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let (accounts, next) = find(ctx).await?;
    let rows = accounts.into_iter().map(|account| {
        let arn = format!("arn:{}:iam::{}:root", account.partition, account.id);
        let url = ctx.may("tidegate:GetAccount", &arn).then(|| page_url(&account.id));
        (account, url)
    });
    let list = AccountList {
        text: ctx.query("q"),
        rows: rows.collect(),
        next,
        is_first_page: ctx.query("after").is_empty() && ctx.query("from").is_empty(),
        create_button: create::form(ctx),
    };
    Ok(Page::new("Accounts", &list))
}

/// Returns a page of matches and the URL of the next one. The URL has the API's page token, and the
/// first account to show if that is in the middle of the API's page.
async fn find(ctx: &PageContext<'_>) -> Result<(Vec<Account>, Option<String>), ConsoleError> {
    let text = ctx.query("q").to_lowercase();
    let is_match = |account: &Account| {
        let fields = [&account.id, &account.name, &account.email];
        *account.id >= *ctx.query("from") && fields.iter().any(|f| f.to_lowercase().contains(&text))
    };
    let url = |token: &str, from: &str| {
        Some(link("/accounts", &[("q", ctx.query("q")), ("after", token), ("from", from)]))
    };
    let mut request = ListAccountsRequest {
        page_size: if text.is_empty() { ROWS_MAX } else { SEARCH_PAGE_SIZE },
        page_token: ctx.query("after").to_owned(),
        consistency: None,
    };
    let mut found = Vec::new();
    for _ in 0..SEARCH_PAGES_MAX {
        let response: ListAccountsResponse =
            ctx.grpc(&format!("{SERVICE}/ListAccounts"), &request).await?;
        for account in response.accounts.into_iter().filter(is_match) {
            if found.len() == ROWS_MAX as usize {
                return Ok((found, url(&request.page_token, &account.id)));
            }
            found.push(account);
        }
        request.page_token = response.next_page_token;
        if request.page_token.is_empty() {
            return Ok((found, None));
        }
        if found.len() == ROWS_MAX as usize {
            break;
        }
    }
    Ok((found, url(&request.page_token, "")))
}
