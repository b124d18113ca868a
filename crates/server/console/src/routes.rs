//! Routes a request to its page, after handling any submitted form.

use futures::future::BoxFuture;

use crate::{
    Reply, Request,
    context::PageContext,
    kind::Kind,
    layout::{self, Page},
    node::{ConsoleError, Node},
    outcome::Outcome,
    pages::{
        accounts, attention, audit, cluster, compliance, controls, create, deletion, development,
        editor, entity, home, instance_profiles, list, organization, password_policy, policy,
        propagation, providers, report, resources, reviews, search, services, simulator, storage,
        suggestions, who_can,
    },
    submit,
};

type PageHandler = for<'a> fn(&'a PageContext<'a>) -> BoxFuture<'a, Result<Page, ConsoleError>>;

/// Each page's path, menu entry and handler.
const ROUTES: &[(&str, &str, PageHandler)] = &[
    ("/", "/", |v| Box::pin(home::page(v))),
    ("/attention", "", |v| Box::pin(attention::page(v))),
    ("/search", "", |v| Box::pin(search::page(v))),
    ("/propagation", "/propagation", |v| Box::pin(propagation::page(v))),
    ("/users", "/users", |v| Box::pin(list::page(v, Kind::User))),
    ("/groups", "/groups", |v| Box::pin(list::page(v, Kind::Group))),
    ("/roles", "/roles", |v| Box::pin(list::page(v, Kind::Role))),
    ("/policies", "/policies", |v| Box::pin(list::page(v, Kind::Policy))),
    ("/user", "/users", |v| Box::pin(entity::user(v))),
    ("/users/new", "/users", |v| Box::pin(async { create::user::page(v) })),
    ("/roles/new", "/roles", |v| Box::pin(create::role::page(v))),
    ("/roles/usage", "/roles", |v| Box::pin(create::usage::page(v))),
    ("/group", "/groups", |v| Box::pin(entity::group(v))),
    ("/role", "/roles", |v| Box::pin(entity::role(v))),
    ("/policy", "/policies", |v| Box::pin(policy::page(v))),
    ("/user/delete", "/users", |v| Box::pin(deletion::page(v, Kind::User))),
    ("/group/delete", "/groups", |v| Box::pin(deletion::page(v, Kind::Group))),
    ("/role/delete", "/roles", |v| Box::pin(deletion::page(v, Kind::Role))),
    ("/policy/delete", "/policies", |v| Box::pin(deletion::page(v, Kind::Policy))),
    ("/versions", "/policies", |v| Box::pin(policy::versions(v))),
    ("/edit", "/policies", |v| Box::pin(editor::page(v))),
    ("/password-policy", "/password-policy", |v| Box::pin(password_policy::page(v))),
    ("/providers", "/providers", |v| Box::pin(providers::list(v))),
    ("/provider", "/providers", |v| Box::pin(providers::page(v))),
    ("/instance-profiles", "/instance-profiles", |v| Box::pin(instance_profiles::list(v))),
    ("/instance-profile", "/instance-profiles", |v| Box::pin(instance_profiles::page(v))),
    ("/storage", "/storage", |v| Box::pin(storage::page(v))),
    ("/storage/policy", "/storage", |v| Box::pin(editor::page(v))),
    ("/resources", "/resources", |v| Box::pin(resources::list(v))),
    ("/resource", "/resources", |v| Box::pin(resources::page(v))),
    ("/services", "/resources", |v| Box::pin(services::list(v))),
    ("/service", "/resources", |v| Box::pin(services::page(v))),
    ("/simulator", "/simulator", |v| Box::pin(simulator::page(v))),
    ("/who-can", "/who-can", |v| Box::pin(who_can::page(v))),
    ("/audit", "/audit", |v| Box::pin(audit::search(v))),
    ("/audit/export", "/audit", |v| Box::pin(audit::export::download(v))),
    ("/event", "/audit", |v| Box::pin(audit::event(v))),
    ("/compliance/controls", "/compliance", |v| Box::pin(controls::page(v))),
    ("/compliance/reviews", "/compliance", |v| Box::pin(reviews::list::page(v))),
    ("/compliance/reviews/campaign", "/compliance", |v| Box::pin(reviews::campaign::page(v))),
    ("/compliance/reviews/confirm", "/compliance", |v| Box::pin(reviews::confirm::page(v))),
    ("/compliance/reviews/download", "/compliance", |v| Box::pin(reviews::campaign::download(v))),
    ("/compliance", "/compliance", |v| Box::pin(async { Ok(compliance::page(v)) })),
    ("/compliance/report", "/compliance", |v| Box::pin(report::page(v))),
    ("/accounts", "/accounts", |v| Box::pin(accounts::list::page(v))),
    ("/account", "/accounts", |v| Box::pin(accounts::detail::page(v))),
    ("/organization", "/organization", |v| Box::pin(organization::page(v))),
    ("/cluster", "/cluster", |v| Box::pin(cluster::page(v))),
    ("/development", "", |v| Box::pin(development::page(v))),
    ("/suggestions", "", |v| Box::pin(suggestions::page(v))),
    ("/live", "", |v| Box::pin(async { Ok(layout::live(v)) })),
];

/// Handles a request on behalf of the user that `node` acts for.
///
/// Forms post to the page that contains them. A successful submission redirects. A failed one
/// renders the page again with the error and the submitted values.
pub fn handle<'a>(node: &'a dyn Node, request: &'a Request) -> BoxFuture<'a, Reply> {
    Box::pin(async move {
        let mut ctx = PageContext::new(node, request).await;
        let Some((_, menu, handler)) = ROUTES.iter().find(|(path, ..)| *path == request.path)
        else {
            return layout::render_page(
                &ctx,
                "",
                Err(ConsoleError::new("NoSuchEntity", "There is no page at this URL.")),
            );
        };
        if let Err(error) = layout::check_form_identity(&ctx) {
            return layout::render_page(&ctx, menu, Err(error));
        }
        if request.form.has("Action") {
            match submit::handle_form(&ctx).await {
                Ok(Outcome::Redirect(url)) => return Reply::SeeOther(url),
                Ok(Outcome::Show(page)) => return layout::render_page(&ctx, menu, Ok(page)),
                Err(error) => ctx.failure = Some(error.into_user_facing()),
            }
        }
        layout::render_page(&ctx, menu, handler(&ctx).await)
    })
}
