//! Tells in words what a change does: `role/job created`.

use bytes::Bytes;
use prost::Message;
use tidegate_model::{AccountState, Key, record};
use tidegate_policy::AccountId;
use tidegate_replica::Record;
use tidegate_service::View;

/// The name as it was typed: keys have it in lower case.
fn typed<T: Message + Default>(value: Option<&Bytes>, name: fn(T) -> String, key: &str) -> String {
    let read = value.and_then(|bytes| T::decode(bytes.clone()).ok()).map(name);
    read.filter(|n| !n.is_empty()).unwrap_or_else(|| key.to_owned())
}

/// True where a key is there already.
fn is_in(account: &AccountState, key: &Key) -> bool {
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

/// Tells what one record does to `view`. `is_there`: whether its key is there, where a record said
/// so that came after the view.
pub(super) fn words(view: &View, is_there: Option<bool>, record: &Record) -> String {
    let Some((_, key)) = Key::decode_at(&record.key) else { return "something".to_owned() };
    let account = Key::account(&record.key).and_then(|a| AccountId::from_u64(a).ok());
    let account = account.and_then(|a| view.account(a).ok());
    let value = record.value.as_ref();
    let known = is_there.unwrap_or_else(|| account.is_some_and(|a| is_in(a, &key)));
    let done = |created, changed, deleted| match (value, known) {
        (None, _) => deleted,
        (Some(_), true) => changed,
        (Some(_), false) => created,
    };
    let made = done("created", "changed", "deleted");
    let put = done("written", "written", "deleted");
    match &key {
        Key::Account(number) => format!("account/{number:012} {made}"),
        Key::User(_, n) => format!("user/{} {made}", typed(value, |u: record::User| u.name, n)),
        Key::Group(_, n) => format!("group/{} {made}", typed(value, |g: record::Group| g.name, n)),
        Key::Role(_, n) => format!("role/{} {made}", typed(value, |r: record::Role| r.name, n)),
        Key::Policy(_, n) => {
            format!("policy/{} {made}", typed(value, |p: record::Policy| p.name, n))
        }
        Key::PolicyVersion(_, name, version) => format!("policy/{name} version v{version} {put}"),
        Key::Inline(_, kind, entity, name) => {
            format!("{}/{entity} inline policy {name} {put}", kind.word())
        }
        Key::Attachment(_, kind, entity, arn) => {
            format!("{}/{entity} {} {arn}", kind.word(), done("given", "given", "without"))
        }
        Key::Member(_, group, user) => {
            format!("group/{group} {} user/{user}", done("with", "with", "without"))
        }
        Key::AccessKey(_, id) => format!("access-key/{id} {made}"),
        Key::Resource(_, kind, name) => format!("{} {name} {made}", kind.title()),
        Key::Imported(..) | Key::Lift(..) | Key::Void(..) => format!("quarantine {made}"),
        _ => format!("the cluster's directory {}", done("changed", "changed", "changed")),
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
    fn a_change_is_told_with_the_names_that_people_gave() {
        let view = View::default();
        let value = record::Role { name: "Job".to_owned(), ..record::Role::default() };
        let created = record(&Key::Role(7, "job".to_owned()), Some(value.encode_to_vec()));
        assert_eq!(words(&view, None, &created), "role/Job created");
        assert_eq!(words(&view, Some(true), &created), "role/Job changed");
        let deleted = record(&Key::Role(7, "job".to_owned()), None);
        assert_eq!(words(&view, Some(true), &deleted), "role/job deleted");
    }

    #[test]
    fn edges_are_told_from_their_holder() {
        let name = str::to_owned;
        let arn = "arn:aws:iam::aws:policy/X";
        let attached = Key::Attachment(7, EntityKind::Role, name("job"), name(arn));
        let (view, value) = (View::default(), Some(Vec::new()));
        let told = |key: &Key, value| words(&view, None, &record(key, value));
        assert_eq!(told(&attached, value.clone()), format!("role/job given {arn}"));
        assert_eq!(told(&attached, None), format!("role/job without {arn}"));
        let member = Key::Member(7, name("dev"), name("ada"));
        assert_eq!(told(&member, value), "group/dev with user/ada");
    }
}
