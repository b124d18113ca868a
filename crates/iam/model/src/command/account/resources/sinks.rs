//! Commands that create, suspend and delete an account's audit sinks.

use core::cmp::Reverse;

use super::already_exists;
use crate::{
    Reply, ResourceKind,
    command::{
        ResourceChange,
        account::{ApplyContext, ApplyResult, kind_mismatch},
    },
    no_such_resource,
    record::{
        node_local::Quarantine,
        resource::{
            Resource, ResourceBody,
            sink::{AuditSink, DELETED_SINKS_MAX, SinkDeletion, deleted_sink_name},
        },
    },
    state::node_local::status::QuarantineSubject,
};

const KIND: ResourceKind = ResourceKind::AuditSink;

impl ApplyContext<'_> {
    pub(super) fn change_sink(&mut self, name: &str, change: &ResourceChange) -> ApplyResult {
        match change {
            ResourceChange::Create(new) => self.create_sink(name, new),
            ResourceChange::Delete(_) => self.delete_sink(name),
            _ => Err(kind_mismatch()),
        }
    }

    fn create_sink(&mut self, name: &str, new: &Resource) -> ApplyResult {
        let Some(ResourceBody::AuditSink(sink)) = &new.body else { return Err(kind_mismatch()) };
        let is_valid_name = !name.is_empty() && !name.contains(['\0', '/']) && name == new.name;
        if !is_valid_name || sink.deletion.is_some() {
            return Err(kind_mismatch());
        }
        if self.account.resource(KIND, name).is_some() {
            return Err(already_exists(KIND, name));
        }
        self.check_resource_quota(KIND, self.account.sinks().count())?;
        self.prune_deleted_sinks(DELETED_SINKS_MAX);
        let creators = self.account.trace_creators(self.creators.clone());
        let suspended_by = self.suspending_quarantine(&creators, &[], &[]).unwrap_or_default();
        let body = Some(ResourceBody::AuditSink(AuditSink { suspended_by, ..sink.clone() }));
        Ok(self.put_resource(KIND, Resource { created: self.time, creators, body, ..new.clone() }))
    }

    /// Suspends the sinks whose creators the `imported` quarantines cover, and resumes those that
    /// only the `released` ones suspend.
    pub(crate) fn update_sink_suspensions(&mut self, imported: &[&Quarantine], released: &[&str]) {
        let account = self.account;
        for (stored, sink) in account.sinks() {
            let current = Some(&sink.suspended_by).filter(|id| !released.contains(&id.as_str()));
            let found = self.suspending_quarantine(&stored.creators, imported, released);
            let suspended_by = found.or_else(|| current.cloned()).unwrap_or_default();
            if suspended_by != sink.suspended_by {
                let body = ResourceBody::AuditSink(AuditSink { suspended_by, ..sink.clone() });
                self.put_resource(KIND, Resource { body: Some(body), ..stored.clone() });
            }
        }
    }

    /// Returns the ID of a quarantine that covers one of `creators` after this command.
    fn suspending_quarantine(
        &self,
        creators: &[String],
        imported: &[&Quarantine],
        released: &[&str],
    ) -> Option<String> {
        let subject = QuarantineSubject {
            account: self.account_id,
            is_root: false,
            entity: "",
            access_key: "",
            lineage: creators,
        };
        let earlier = self.account.imported.values().map(|q| &**q);
        let earlier = earlier.filter(|q| q.is_active(self.time) && !released.contains(&&*q.id));
        imported.iter().copied().chain(earlier).find(|q| q.covers(&subject)).map(|q| q.id.clone())
    }

    fn delete_sink(&mut self, name: &str) -> ApplyResult {
        let account = self.account;
        let found = account.sinks().find(|(stored, _)| stored.name.eq_ignore_ascii_case(name));
        let (stored, sink) = found.ok_or_else(|| no_such_resource(account, KIND, name))?;
        let caller = self.caller_arn();
        let sink =
            AuditSink { deletion: Some(SinkDeletion { time: self.time, caller }), ..sink.clone() };
        self.prune_deleted_sinks(DELETED_SINKS_MAX - 1);
        self.delete_named(KIND, name);
        let (name, body) = (deleted_sink_name(&stored.id), Some(ResourceBody::AuditSink(sink)));
        self.put_resource(KIND, Resource { name, body, ..stored.clone() });
        Ok(Reply::Done(true))
    }

    /// Removes the deleted sinks that have expired, and all but `keep` of the others. The ones that
    /// existed longest are kept, so a burst of new sinks cannot displace an established one.
    fn prune_deleted_sinks(&mut self, keep: usize) {
        let (account, now) = (self.account, self.time);
        let mut deleted: Vec<_> = account
            .all_sinks()
            .filter_map(|(stored, sink)| Some((stored, sink.deletion.as_ref()?)))
            .collect();
        deleted.sort_by_key(|(stored, deletion)| {
            (deletion.has_expired(now), Reverse(deletion.time.saturating_sub(stored.created)))
        });
        for (index, (stored, deletion)) in deleted.into_iter().enumerate() {
            if index >= keep || deletion.has_expired(now) {
                self.delete_named(KIND, &stored.name);
            }
        }
    }
}
