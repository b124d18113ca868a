//! Finds the page of a path, after it has carried out a posted form.

use futures::future::BoxFuture;

use crate::{
    Reply, Request, changes,
    frame::{self, Page},
    kind::Kind,
    node::{Node, Refusal},
    outcome::Outcome,
    pages::{
        audit, cluster, development, editor, entity, home, list, map, policy, suggestions, why,
    },
    visit::Visit,
};

type Draw = for<'a> fn(&'a Visit<'a>) -> BoxFuture<'a, Result<Page, Refusal>>;

/// Each page's path, the entry of the menu that it belongs to, and its function.
const ROUTES: &[(&str, &str, Draw)] = &[
    ("/", "/", |v| Box::pin(home::page(v))),
    ("/map", "/map", |v| Box::pin(map::page(v))),
    ("/users", "/users", |v| Box::pin(list::page(v, Kind::User))),
    ("/groups", "/groups", |v| Box::pin(list::page(v, Kind::Group))),
    ("/roles", "/roles", |v| Box::pin(list::page(v, Kind::Role))),
    ("/policies", "/policies", |v| Box::pin(list::page(v, Kind::Policy))),
    ("/user", "/users", |v| Box::pin(entity::user(v))),
    ("/group", "/groups", |v| Box::pin(entity::group(v))),
    ("/role", "/roles", |v| Box::pin(entity::role(v))),
    ("/policy", "/policies", |v| Box::pin(policy::page(v))),
    ("/versions", "/policies", |v| Box::pin(policy::versions(v))),
    ("/edit", "/policies", |v| Box::pin(editor::page(v))),
    ("/why", "/why", |v| Box::pin(why::page(v))),
    ("/audit", "/audit", |v| Box::pin(audit::search(v))),
    ("/event", "/audit", |v| Box::pin(audit::event(v))),
    ("/cluster", "/cluster", |v| Box::pin(cluster::page(v))),
    ("/development", "", |v| Box::pin(development::page(v))),
    ("/suggestions", "", |v| Box::pin(suggestions::page(v))),
    ("/live", "", |v| Box::pin(async { Ok(frame::live(v)) })),
];

/// Answers a request of the person whom `node` acts for.
///
/// A form posts to the page that shows it. A change that succeeds ends in a redirect. One that fails
/// draws the page again, with the reason and with the values that were typed.
pub fn answer<'a>(node: &'a dyn Node, request: &'a Request) -> BoxFuture<'a, Reply> {
    Box::pin(async move {
        let mut visit = Visit::begin(node, request).await;
        let Some((_, menu, draw)) = ROUTES.iter().find(|(path, ..)| *path == request.path) else {
            return frame::around(
                &visit,
                "",
                Err(Refusal::new("NoSuchEntity", "The console has no page at this address.")),
            );
        };
        if request.form.has("Action") {
            match changes::carry_out(&visit).await {
                Ok(Outcome::Redirect(address)) => return Reply::SeeOther(address),
                Ok(Outcome::Show(page)) => return frame::around(&visit, menu, Ok(page)),
                Err(refusal) => visit.failure = Some(refusal.for_people()),
            }
        }
        frame::around(&visit, menu, draw(&visit).await)
    })
}
