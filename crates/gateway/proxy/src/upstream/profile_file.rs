//! Applies a profile file, if it describes this store.

use std::path::Path;

use http::header::SERVER;
use tidegate_gateway_protocol::s3::{
    Profile, bucket,
    probed::{Capabilities, ProfileFile},
    store::Inventory,
};

use super::Upstream;
use crate::StartError;

impl Upstream {
    /// Returns a profile without features that identifies the store, and the store's buckets.
    pub(crate) async fn identify(&self) -> Result<(ProfileFile, Inventory), StartError> {
        let mut inventory = Inventory::new(Profile::UNPROBED);
        let listing = async { inventory.add(&self.fetch(bucket::list_request()?).await?) };
        listing.await.map_err(|error| {
            StartError::Upstream(format!("failed to list the upstream's buckets: {error}"))
        })?;
        let root = self.get_unsigned("/").await?;
        let server = root.headers().get(SERVER).map(http::HeaderValue::as_bytes);
        let identity = ProfileFile {
            url: format!("{}://{}", self.scheme, self.authority),
            server: String::from_utf8_lossy(server.unwrap_or_default()).into_owned(),
            store_id: inventory.store_id().unwrap_or_default().to_owned(),
            features: Vec::new(),
        };
        Ok((identity, inventory))
    }

    /// Turns on the features in a profile file, unless the store has a built-in profile.
    pub(super) async fn apply_profile(&mut self, path: &Path) -> Result<(), StartError> {
        let name = path.display();
        let text = tidegate_files::read_text(path)
            .map_err(|source| StartError::Io { action: format!("read {name}"), source })?;
        let file: ProfileFile = serde_json::from_str(&text).map_err(|error| {
            StartError::Config(format!("{name} is not a valid upstream profile: {error}"))
        })?;
        if !self.profile.is_unrecognized() {
            return Ok(());
        }
        let (actual, inventory) = self.identify().await?;
        let difference = if file.url != actual.url {
            format!("its URL is {:?}, not {:?}", actual.url, file.url)
        } else if file.server != actual.server {
            format!("its Server header is {:?}, not {:?}", actual.server, file.server)
        } else if !file.store_id.is_empty() && !inventory.has(&file.store_id) {
            format!("it lacks the bucket {:?}", file.store_id)
        } else {
            self.profile = Profile::Conservative(Capabilities::of(&file.features));
            return Ok(());
        };
        Err(StartError::Config(format!(
            "the upstream is not the store that {name} describes: {difference}. Run `tidegate \
             gateway probe` again"
        )))
    }
}
