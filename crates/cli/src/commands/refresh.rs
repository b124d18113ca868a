//! Keeps a profile's remembered members, and the `admin` directory, up to date with the cluster.
//!
//! Only a node that the profile already trusts is asked. It receives the credentials anyway, and a
//! voter or standby can decrypt every access key, so it gains nothing by naming other nodes.

use std::path::Path;

use futures::{StreamExt as _, stream::FuturesUnordered};
use tidegate_base::Timeout;
use tidegate_client::{Client, Credentials, Listing, Retries};

use super::{BoxError, GlobalOptions, output::notice};
use crate::{
    init::Layout,
    profile::{self, Endpoint, Profile, ProfileError, Source},
};

/// How long a command waits for the trusted nodes, which may be unreachable.
const QUERY_TIMEOUT: Timeout = Timeout::from_secs(3);

/// Reads a profile, and updates it from whichever trusted node responds. It stays as it is if none
/// does.
pub(super) async fn read_profile(path: &Path) -> Result<Profile, ProfileError> {
    let mut profile = profile::read(path)?;
    if let Some(listing) = Box::pin(ask_all(&profile)).await {
        remember(&mut profile, path, &listing);
    }
    Ok(profile)
}

/// Connects to the nodes that `--at` selects, and remembers the members that the first one lists.
pub(super) async fn connect(
    mut profile: Profile,
    globals: &GlobalOptions,
) -> Result<Client, BoxError> {
    // The node may have joined, or become a voter, since the profile was last used.
    let is_known = profile::selects_trusted(&profile, &globals.at);
    if !is_known && let Some(listing) = Box::pin(ask_all(&profile)).await {
        let _best_effort = profile.learn(&listing);
    }
    let client = profile::connect_with_retries(&profile, &globals.at, globals.retries()).await?;
    if is_known && let Some(listing) = ask(&profile, &client).await {
        // An ordinary command stays quiet about a read-only directory.
        let _best_effort = profile.learn(&listing);
    }
    Ok(client)
}

/// Remembers the members after a command that may have changed them, and has already succeeded.
pub(super) async fn after_change(client: &Client, path: &Path) {
    let Ok(mut profile) = profile::read(path) else { return };
    let listing = match ask(&profile, client).await {
        None => Box::pin(ask_all(&profile)).await,
        listing => listing,
    };
    if let Some(listing) = listing {
        remember(&mut profile, path, &listing);
    }
}

/// Returns the listing of the client's current node, if the profile may learn from it.
async fn ask(profile: &Profile, client: &Client) -> Option<Listing> {
    profile.memory.as_ref()?;
    let address = client.address(client.current());
    profile.endpoints.iter().find(|e| e.address == address && !e.untrusted)?;
    let listing = Listing::fetch(client).await?;
    if !listing.is_from(profile.cluster_id()) {
        return Box::pin(ask_all(profile)).await;
    }
    (!listing.response.endpoints.is_empty()).then_some(listing)
}

/// Asks all trusted nodes at once, and returns the first listing of the remembered cluster.
async fn ask_all(profile: &Profile) -> Option<Listing> {
    profile.memory.as_ref()?;
    // This can renew a login, which must not be interrupted by the timeout.
    let credentials = profile::credentials(profile).await.ok()?;
    let trusted = profile.endpoints.iter().filter(|endpoint| !endpoint.untrusted);
    let queries = trusted.map(|endpoint| ask_endpoint(profile, endpoint, credentials.clone()));
    let mut queries: FuturesUnordered<_> = queries.collect();
    let mut other_cluster = None;
    while let Some(result) = queries.next().await {
        let Some((source, listing)) = result else { continue };
        if listing.is_from(profile.cluster_id()) {
            return Some(listing);
        }
        if source == Source::Configured {
            other_cluster = Some(listing);
        }
    }
    // The cluster is gone, and a restored one has taken over a configured address.
    other_cluster
}

async fn ask_endpoint(
    profile: &Profile,
    endpoint: &Endpoint,
    credentials: Credentials,
) -> Option<(Source, Listing)> {
    let query = async {
        let endpoints = [endpoint];
        let client = profile::connect_with(profile, &endpoints, credentials, Retries::default());
        Listing::fetch(&client.await.ok()?).await
    };
    let listing = tokio::time::timeout(QUERY_TIMEOUT.get(), query).await.ok()??;
    (!listing.response.endpoints.is_empty()).then_some((endpoint.source, listing))
}

/// Saves a listing with the profile, and in the `admin` directory that the profile belongs to.
fn remember(profile: &mut Profile, path: &Path, listing: &Listing) {
    if let Some(layout) = Layout::of_profile(path, profile) {
        match layout.follow(&listing.response) {
            Ok(false) => {}
            Ok(true) => {
                let admin = layout.path("admin");
                notice!("Updated the nodes in `{}`, including targets.json.", admin.display());
                if let Ok(updated) = profile::read(path) {
                    *profile = updated;
                }
            }
            Err(error) => notice!("warning: failed to update the list of nodes: {error}"),
        }
    }
    if let Err(ProfileError::Write { path, source }) = profile.learn(listing) {
        notice!("warning: failed to save the cluster's members to `{}`: {source}", path.display());
    }
}
