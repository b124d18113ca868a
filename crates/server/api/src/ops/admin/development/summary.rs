//! Summarizes a replicated record in one line, such as `role/job created`.

use bytes::Bytes;
use prost::Message;
use tidegate_base::AccountId;
use tidegate_model::{AccountState, Key, record};
use tidegate_replica::Record;
use tidegate_service::View;

/// Returns an entity's name in its original case. Keys are lowercase.
fn name_of<T: Message + Default>(
    value: Option<&Bytes>,
    name: fn(T) -> String,
    key: &str,
) -> String {
    let decoded = value.and_then(|bytes| T::decode(bytes.clone()).ok()).map(name);
    decoded.filter(|n| !n.is_empty()).unwrap_or_else(|| key.to_owned())
}

fn contains(account: &AccountState, key: &Key) -> bool {
    match key {
        Key::Account(_) => true,
        Key::User(_, name) => account.user(name).is_some(),
        Key::Group(_, name) => account.group(name).is_some(),
        Key::Role(_, name) => account.role(name).is_some(),
        Key::Policy(_, name) => account.policies().any(|p| p.meta.name.eq_ignore_ascii_case(name)),
        Key::AccessKey(_, id) => account.access_key(id).is_some(),
        Key::Resource(_, kind, name) => account.resource(*kind, name).is_some(),
        _ => false,
    }
}

/// Returns false for a record that only repeats another one's ARN for `Watch`.
pub(super) fn is_listed(record: &Record) -> bool {
    !matches!(Key::decode_at(&record.key), Some((_, Key::Touched(..) | Key::Unregistered(..))))
}

/// Summarizes the effect of `record` on `view`. `exists` overrides whether the view has the key, if
/// an earlier pending record changes that.
pub(super) fn summarize(view: &View, exists: Option<bool>, record: &Record) -> String {
    let Some((_, key)) = Key::decode_at(&record.key) else { return "unknown record".to_owned() };
    let account = Key::account(&record.key).and_then(|a| AccountId::from_u64(a).ok());
    let account = account.and_then(|a| view.account(a).ok());
    let value = record.value.as_ref();
    let existed = exists.unwrap_or_else(|| account.is_some_and(|a| contains(a, &key)));
    let verb = |created, changed, deleted| match (value, existed) {
        (None, _) => deleted,
        (Some(_), true) => changed,
        (Some(_), false) => created,
    };
    let entity_verb = verb("created", "changed", "deleted");
    let document_verb = verb("written", "written", "deleted");
    match &key {
        Key::Account(number) => format!("account/{number:012} {entity_verb}"),
        Key::User(_, n) => {
            format!("user/{} {entity_verb}", name_of(value, |u: record::User| u.name, n))
        }
        Key::Group(_, n) => {
            format!("group/{} {entity_verb}", name_of(value, |g: record::Group| g.name, n))
        }
        Key::Role(_, n) => {
            format!("role/{} {entity_verb}", name_of(value, |r: record::Role| r.name, n))
        }
        Key::Policy(_, n) => {
            format!("policy/{} {entity_verb}", name_of(value, |p: record::Policy| p.name, n))
        }
        Key::PolicyVersion(_, name, version) => {
            format!("policy/{name} version v{version} {document_verb}")
        }
        Key::Inline(_, kind, entity, name) => {
            format!("{}/{entity} inline policy {name} {document_verb}", kind.as_str())
        }
        Key::Attachment(_, kind, entity, arn) => {
            format!("{}/{entity} {} {arn}", kind.as_str(), verb("attached", "attached", "detached"))
        }
        Key::Member(_, group, user) => {
            format!("group/{group} {} user/{user}", verb("added", "added", "removed"))
        }
        Key::AccessKey(_, id) => format!("access-key/{id} {entity_verb}"),
        Key::Resource(_, kind, name) => format!("{} {name} {entity_verb}", kind.title()),
        Key::ImportedQuarantine(..) | Key::Lift(..) | Key::SessionRevocation(..) => {
            format!("quarantine {entity_verb}")
        }
        _ => "cluster directory changed".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use tidegate_model::EntityKind;
    use tidegate_replica::{Dot, GroupId, Origin, Stamp};

    use super::*;

    fn record(key: &Key, value: Option<Vec<u8>>) -> Record {
        let origin = Origin::Group { group: GroupId(1), generation: 0 };
        let dot = Dot { origin, sequence: 3 };
        Record { key: key.encode(), value: value.map(Bytes::from), stamp: Stamp::default(), dot }
    }

    #[test]
    fn entities_keep_the_case_of_their_names() {
        let view = View::default();
        let value = record::Role { name: "Job".to_owned(), ..record::Role::default() };
        let created = record(&Key::Role(7, "job".to_owned()), Some(value.encode_to_vec()));
        assert_eq!(summarize(&view, None, &created), "role/Job created");
        assert_eq!(summarize(&view, Some(true), &created), "role/Job changed");
        let deleted = record(&Key::Role(7, "job".to_owned()), None);
        assert_eq!(summarize(&view, Some(true), &deleted), "role/job deleted");
    }

    #[test]
    fn relations_begin_with_their_owner() {
        let name = str::to_owned;
        let arn = "arn:aws:iam::aws:policy/X";
        let attached = Key::Attachment(7, EntityKind::Role, name("job"), name(arn));
        let (view, value) = (View::default(), Some(Vec::new()));
        let summary = |key: &Key, value| summarize(&view, None, &record(key, value));
        assert_eq!(summary(&attached, value.clone()), format!("role/job attached {arn}"));
        assert_eq!(summary(&attached, None), format!("role/job detached {arn}"));
        let member = Key::Member(7, name("dev"), name("ada"));
        assert_eq!(summary(&member, value), "group/dev added user/ada");
    }
}
