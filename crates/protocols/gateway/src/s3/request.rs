//! A complete request, and the application of decisions to it.

use bytes::Bytes;
use tidegate_base::UnixMillis;

use super::{
    bucket::DEFAULT_REGION,
    document::{Document, object_error},
    encryption,
    forward::{Forward, UploadCheck},
    head::Head,
    notifications,
    operation::{Handling, Operation, Target},
    permissions::Mapper,
    profile::Profile,
    xml::Element,
};
use crate::{Error, ErrorKind, Permission};

/// A request that is ready for authorization.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub(super) head: Head,
    pub(super) document: Document,
    required: Vec<Permission>,
    /// The permissions for each key of `DeleteObjects`.
    per_object: Vec<Vec<Permission>>,
    /// An `Error` element for each invalid key that was removed from `DeleteObjects`.
    pub(super) invalid_objects: Vec<Element>,
    existence: Option<Permission>,
}

/// The next step after authorization.
#[derive(Debug)]
pub enum Outcome {
    /// Respond with `AccessDenied`, because this permission is missing.
    Denied(Permission),
    /// Execute the operation in Tidegate.
    Local {
        /// The request.
        head: Head,
        /// The bucket policy or XML configuration. It is empty if the operation has no body.
        body: Bytes,
    },
    /// Respond with status 200 and this XML body: every key of `DeleteObjects` has failed, or no
    /// key can have the prefix of a listing.
    Respond(Bytes),
    /// Ask the upstream whether the upload ID belongs to the key.
    CheckUpload(UploadCheck),
    /// Send the request to the upstream.
    Forward(Forward),
}

impl Head {
    /// Completes the request and derives its permissions. `body` is ignored unless
    /// [`Head::body_kind`] is `Document`.
    pub fn into_request(
        self,
        body: &Bytes,
        partition: &str,
        now: UnixMillis,
    ) -> Result<Request, Error> {
        let mut document = Document::parse(&self, body)?;
        let invalid_objects = document.take_invalid_objects(&self);
        let mapper = Mapper { head: &self, document: &document, partition, now };
        let (required, per_object) = (mapper.required()?, mapper.per_object());
        let existence = mapper.existence();
        Ok(Request { head: self, document, required, per_object, invalid_objects, existence })
    }
}

impl Request {
    /// Returns the head.
    pub fn head(&self) -> &Head {
        &self.head
    }

    /// Returns the permissions that the request needs to succeed completely. There is at least one,
    /// unless every key of `DeleteObjects` is invalid.
    pub fn permissions(&self) -> impl Iterator<Item = &Permission> {
        self.required.iter().chain(self.per_object.iter().flatten())
    }

    /// Sets `s3:locationconstraint` to the region that a new bucket will be in, instead of the one
    /// that the client asks for. Only moto has several; any other store is in `store_region`.
    pub fn locate(&mut self, partition: &str, signed_region: &str, store_region: &str) {
        if self.head.operation != Operation::CreateBucket {
            return;
        }
        let region = match self.head.profile {
            Profile::Moto => notifications::new_region(&self.document, partition, signed_region),
            _ => store_region,
        };
        // As in AWS, a request for the default region needs no constraint, and then has no key.
        if region != DEFAULT_REGION || self.document.field("LocationConstraint").is_some() {
            for permission in &mut self.required {
                permission.context.insert("s3:locationconstraint".into(), vec![region.into()]);
            }
        }
    }

    /// Returns the XML body of a request that changes a bucket's configuration, without padding.
    pub fn configuration(&self) -> Option<String> {
        let operation = self.head.operation;
        let is_for_bucket = operation.definition().target == Target::Bucket
            && operation != Operation::DeleteObjects;
        let root = self.document.root().filter(|_| is_for_bucket)?;
        Some(String::from_utf8_lossy(&root.to_document()).into_owned())
    }

    /// Returns the optional `s3:ListBucket` permission. Without it, a missing object is reported as
    /// `AccessDenied` instead of `NoSuchKey`.
    pub fn existence_permission(&self) -> Option<&Permission> {
        self.existence.as_ref()
    }

    /// Applies decisions. `is_allowed` must return false for a permission that was not decided.
    pub fn authorize(mut self, is_allowed: impl Fn(&Permission) -> bool) -> Outcome {
        if let Some(denied) = self.required.into_iter().find(|p| !is_allowed(p)) {
            return Outcome::Denied(denied);
        }
        if self.head.operation.handling() == Handling::Local {
            return Outcome::Local { head: self.head, body: self.document.to_bytes() };
        }
        if self.head.lists_nothing() {
            return Outcome::Respond(self.head.empty_listing());
        }
        let mut denied_objects = self.invalid_objects;
        if let Document::Xml(root) = &mut self.document
            && self.head.operation == Operation::DeleteObjects
        {
            let mut decisions = self.per_object.iter().map(|all| all.iter().all(&is_allowed));
            let is_denied = |e: &mut Element| e.name == "Object" && decisions.next() != Some(true);
            let denial = Error::new(ErrorKind::AccessDenied, "Access Denied");
            let denied = root.children.extract_if(.., is_denied);
            denied_objects.extend(denied.map(|object| object_error(&object, &denial)));
            if root.all("Object").next().is_none() {
                let result = Element::with_children("DeleteResult", denied_objects);
                return Outcome::Respond(result.to_document());
            }
        }
        encryption::protect_parts(&mut self.head);
        let needs_check = self.head.value("uploadId").is_some()
            && !self.head.profile.verifies_upload_id(self.head.operation);
        let forward = Forward {
            head: self.head,
            document: self.document,
            denied_objects,
            hides_missing_key: self.existence.is_some_and(|p| !is_allowed(&p)),
        };
        if needs_check {
            Outcome::CheckUpload(UploadCheck(forward))
        } else {
            Outcome::Forward(forward)
        }
    }
}
