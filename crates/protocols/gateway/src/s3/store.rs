//! Decides whether a registered bucket is the one that a store has under its name (ADR 30).
//!
//! A store is identified by a *marker*: an empty bucket with a random name. Unlike a URL or a key,
//! it is the same for all of the store's gateways, and differs between stores.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{Method, Request, Response};

use super::{
    bucket::{document, request},
    forward::unexpected_response,
    profile::{MARKER_PREFIX, Profile, is_marker},
};
use crate::{Error, ErrorKind};

/// The ID of every mock. A mock would lose its marker at each restart.
pub const MOCK_ID: &str = "mock";

/// Returns the request that creates a marker. `random` is a string of hexadecimal digits.
pub fn marker_request(random: &str) -> Result<Request<Bytes>, Error> {
    request(Method::PUT, Some(&format!("{MARKER_PREFIX}{random:.16}")), None, &[])
}

/// The registry's record of where a bucket is.
#[derive(Clone, Copy, Debug)]
pub struct Binding<'a> {
    /// The bucket's name.
    pub name: &'a str,
    /// The store's ID, or empty if the bucket was registered without a store.
    pub store_id: &'a str,
    /// The bucket's [`Inventory::creation_date`], or empty if it is unknown.
    pub creation_date: &'a str,
    /// True if the record comes from a backup, so that the name may have changed hands since.
    pub is_restored: bool,
}

/// The result of comparing a [`Binding`] with a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The bucket belongs to this store.
    Bound,
    /// The bucket belongs to another store, or to none.
    OtherStore,
    /// The record was restored, and the store's bucket may be another one with the same name.
    Unconfirmed,
    /// The record was restored, and the store does not list the name.
    Unlisted,
}

/// The buckets of a store, with their creation dates.
#[derive(Clone, Debug)]
pub struct Inventory {
    profile: Profile,
    buckets: BTreeMap<String, String>,
}

impl Inventory {
    /// Returns an inventory without buckets.
    pub fn new(profile: Profile) -> Self {
        Self { profile, buckets: BTreeMap::new() }
    }

    /// Adds the buckets in a `ListBuckets` response.
    pub fn add(&mut self, response: &Response<Bytes>) -> Result<(), Error> {
        let listing = document(response, "ListAllMyBucketsResult")?;
        let has_milliseconds = matches!(self.profile, Profile::Garage | Profile::Minio);
        for bucket in listing.all("Buckets").flat_map(|buckets| buckets.all("Bucket")) {
            let name = bucket.field("Name").ok_or_else(unexpected_response)?;
            let date = bucket.field("CreationDate").unwrap_or_default();
            let date = if has_milliseconds { date.to_owned() } else { date.replace(".000Z", "Z") };
            self.buckets.insert(name.to_owned(), date);
        }
        Ok(())
    }

    /// Returns the sorted names of the buckets, without markers.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.buckets.keys().map(String::as_str).filter(|name| !is_marker(name))
    }

    /// Returns whether the store has this bucket or marker.
    pub fn has(&self, name: &str) -> bool {
        self.buckets.contains_key(name)
    }

    /// Returns the ID to bind new buckets to, or `None` if the store needs a marker. Gateways that
    /// race can each create one, and all of them identify the store.
    pub fn store_id(&self) -> Option<&str> {
        if self.profile == Profile::Moto {
            return Some(MOCK_ID);
        }
        self.buckets.keys().map(String::as_str).find(|name| is_marker(name))
    }

    /// Returns a bucket's creation date, or an empty string. It has a fraction of a second only if
    /// the store records one.
    pub fn creation_date(&self, name: &str) -> &str {
        self.buckets.get(name).map_or("", String::as_str)
    }

    /// Compares a binding with the store.
    pub fn status(&self, binding: Binding<'_>) -> Status {
        let Binding { name, store_id, creation_date, is_restored } = binding;
        let is_listed = self.buckets.contains_key(name);
        let is_same = !creation_date.is_empty() && self.creation_date(name) == creation_date;
        let is_own = match store_id {
            // Any real store could have a bucket with this name. All mocks count as one store.
            "" => self.profile == Profile::Moto && is_listed,
            _ if self.profile == Profile::Moto => store_id == MOCK_ID,
            // If the marker is lost, a date in milliseconds still identifies the bucket.
            _ => {
                (is_marker(store_id) && self.buckets.contains_key(store_id))
                    || (is_same && creation_date.contains('.'))
            }
        };
        match (is_own, is_restored && !is_same, is_listed) {
            (false, ..) => Status::OtherStore,
            (true, false, _) => Status::Bound,
            (true, true, true) => Status::Unconfirmed,
            (true, true, false) => Status::Unlisted,
        }
    }
}

/// Returns the error for a bucket with the status [`Status::OtherStore`].
pub fn in_other_store(name: &str, is_creation: bool) -> Error {
    let kind = if is_creation {
        ErrorKind::Service(409, "BucketAlreadyExists")
    } else {
        ErrorKind::Service(404, "NoSuchBucket")
    };
    let message = format!(
        "The bucket {name} belongs to another store or to none, or this gateway's upstream key \
         cannot see it. If it is in this store, an operator must run: {}",
        confirm_command(name)
    );
    Error::new(kind, message)
}

/// Returns the error for a bucket with the status [`Status::Unconfirmed`].
pub fn unconfirmed(name: &str) -> Error {
    let message = format!(
        "The owner of the bucket {name} was restored from a backup, and the name may have changed \
         hands since. If the bucket's data belongs to that owner, an operator must run: {}",
        confirm_command(name)
    );
    Error::new(ErrorKind::AccessDenied, message)
}

fn confirm_command(name: &str) -> String {
    format!("tidegate gateway adopt {name} --confirm --account ID --upstream URL")
}

#[cfg(test)]
mod tests {
    use super::{Status::*, *};

    const OWN: &str = "tidegate-store-b";
    const OTHER: &str = "tidegate-store-c";

    fn inventory(profile: Profile) -> Inventory {
        let buckets = [
            ("tidegate-store-a", "0Z"),
            (OWN, "0Z"),
            ("exact", "1.250Z"),
            ("coarse", "2.000Z"),
            (MOCK_ID, ""),
        ];
        let buckets = buckets.map(|(name, date)| {
            format!("<Bucket><Name>{name}</Name><CreationDate>{date}</CreationDate></Bucket>")
        });
        let root = "ListAllMyBucketsResult";
        let body = format!("<{root}><Buckets>{}</Buckets></{root}>", buckets.concat());
        let mut inventory = Inventory::new(profile);
        inventory.add(&Response::new(body.into())).unwrap();
        inventory
    }

    #[test]
    fn binding_is_compared_with_the_store() {
        let (real, mock) = (inventory(Profile::UNPROBED), inventory(Profile::Moto));
        for (store, name, store_id, creation_date, is_restored, expected) in [
            (&real, "exact", OWN, "9Z", false, Bound),
            (&real, "lost", OWN, "9Z", false, Bound),
            (&real, "exact", OTHER, "9Z", false, OtherStore),
            (&real, "exact", OTHER, "1.250Z", false, Bound),
            (&real, "coarse", OTHER, "2Z", false, OtherStore),
            (&real, "exact", MOCK_ID, "9Z", false, OtherStore),
            (&real, "exact", "", "", false, OtherStore),
            (&real, "lost", "", "", false, OtherStore),
            (&real, "coarse", OWN, "2Z", true, Bound),
            (&real, "exact", OWN, "1.249Z", true, Unconfirmed),
            (&real, MOCK_ID, OWN, "", true, Unconfirmed),
            (&real, "lost", OWN, "9Z", true, Unlisted),
            (&mock, "exact", "", "", false, Bound),
            (&mock, "exact", "", "", true, Unconfirmed),
            (&mock, "lost", MOCK_ID, "9Z", false, Bound),
            (&mock, "exact", OWN, "1.250Z", false, OtherStore),
        ] {
            let binding = Binding { name, store_id, creation_date, is_restored };
            assert_eq!(store.status(binding), expected, "{binding:?}");
        }
    }
}
