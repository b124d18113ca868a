//! Adds the values that gRPC responses have but AWS's shapes lack, or that AWS omits from lists.
//!
//! They are [extensions](Fields::with_extension), which never reach an AWS client.

use tidegate_aws_protocol::Fields;
use tidegate_base::UnixMillis;
use tidegate_model::record;
use tidegate_service::inactivity::LastUse;

use super::shapes;

/// Adds the etag of an entity that last changed at `revision`.
pub(crate) fn etag(fields: Fields, revision: u64) -> Fields {
    fields.with_extension("Etag", revision.to_string())
}

/// Extends a `User`.
pub(crate) fn user(fields: Fields, user: &record::User, revision: u64) -> Fields {
    boundary_and_tags(etag(fields, revision), &user.boundary, &user.tags)
        .with_extension("CreatedBy", &*user.created_by)
}

/// Extends a `Role`.
pub(crate) fn role(fields: Fields, role: &record::Role, revision: u64) -> Fields {
    boundary_and_tags(etag(fields, revision), &role.boundary, &role.tags)
        .with_extension("Description", &*role.description)
        .with_extension("MaxSessionDuration", role.session_seconds_max)
}

/// Extends a customer managed `Policy`.
pub(crate) fn policy(fields: Fields, policy: &record::Policy, revision: u64) -> Fields {
    etag(fields, revision).with_extension("Description", &*policy.description)
}

/// Extends the `AccessKeyMetadata` of a service account.
pub(crate) fn service_account(fields: Fields, key: &record::AccessKey) -> Fields {
    let Some(found) = &key.service_account else { return fields };
    let fields = fields
        .with_extension("ServiceAccount", true)
        .with_extension("PolicyDocument", &*found.policy);
    match found.end_date {
        Some(date) => fields.with_extension("EndDate", UnixMillis(date)),
        None => fields,
    }
}

/// Adds the document of a `PolicyVersion`.
pub(crate) fn document(fields: Fields, document: &str) -> Fields {
    fields.with_extension("Document", document)
}

/// Adds the last use of a role or an access key, unless it has never been used.
pub(crate) fn last_used(fields: Fields, used: LastUse<'_>) -> Fields {
    let used = match used {
        LastUse::Recorded(used) => Fields::new()
            .with("Date", UnixMillis(used.minute.saturating_mul(60_000)))
            .with("Region", &*used.region)
            .with("Service", &*used.service),
        LastUse::Never => return fields,
        LastUse::Unknown => Fields::new().with("Region", LastUse::UNKNOWN),
    };
    fields.with_extension("LastUsed", used)
}

fn boundary_and_tags(fields: Fields, boundary: &str, tags: &[record::Tag]) -> Fields {
    let boundary = Fields::new().with("PermissionsBoundaryArn", boundary);
    fields
        .with_extension("PermissionsBoundary", boundary)
        .with_extension("Tags", shapes::tags(tags))
}
