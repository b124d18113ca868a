//! Replaces an account's sealed secrets after key rotation.

use super::{Apply, ApplyContext, ApplyResult};
use crate::{
    AccountState, Key, Rejection, Reply, RequiredPermission, ResourceKind,
    record::{AccessKey, resource::ResourceBody},
    state::resources::secret_kind,
};

messages! {
    /// Replaces sealed secrets with re-encrypted ones. A secret that has changed in the meantime is
    /// skipped. Only the cluster itself can propose this.
    Reseal {
        /// The secrets of one account, each at most once.
        secrets: Vec<ResealedSecret> = (message, repeated, tag = "1");
    }

    /// A re-encrypted secret.
    ResealedSecret {
        /// See [`secret_kind`].
        kind: u32 = (uint32, tag = "1");
        /// See `SealedSecret::id`.
        id: String = (string, tag = "2");
        /// The expected current ciphertext.
        from: Vec<u8> = (bytes = "vec", tag = "3");
        /// The new ciphertext.
        sealed: Vec<u8> = (bytes = "vec", tag = "4");
    }
}

impl Apply for Reseal {
    fn permissions(&self, _: &AccountState) -> Vec<RequiredPermission> {
        Vec::new()
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let mut outbound = cx.account.outbound().cloned().unwrap_or_default();
        let mut outbound_changed = false;
        for secret in &self.secrets {
            if secret.sealed.is_empty() {
                return Err(Rejection::invalid("A resealed secret cannot be empty."));
            }
            match secret.kind {
                secret_kind::ACCESS_KEY => cx.reseal_access_key(secret),
                secret_kind::MFA_DEVICE => cx.reseal_resource(ResourceKind::MfaDevice, secret),
                secret_kind::AUDIT_SINK => cx.reseal_resource(ResourceKind::AuditSink, secret),
                secret_kind::SIGN_IN_PROVIDER => {
                    cx.reseal_resource(ResourceKind::SignInProvider, secret);
                }
                secret_kind::OUTBOUND_KEY => {
                    let mut keys = outbound.keys.iter_mut();
                    let found = keys.find(|k| k.id == secret.id && k.sealed == secret.from);
                    if let Some(key) = found {
                        key.sealed.clone_from(&secret.sealed);
                        outbound_changed = true;
                    }
                }
                other => {
                    let message = format!("Unknown secret kind {other}.");
                    return Err(Rejection::invalid(message));
                }
            }
        }
        if outbound_changed {
            cx.changes.put(Key::Outbound(cx.account_id), &outbound);
        }
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

impl ApplyContext<'_> {
    fn reseal_access_key(&mut self, secret: &ResealedSecret) {
        let existing = self.account.access_key(&secret.id);
        if let Some(key) = existing.filter(|key| key.sealed_secret == secret.from) {
            let key = AccessKey { sealed_secret: secret.sealed.clone(), ..(**key).clone() };
            self.changes.put(Key::AccessKey(self.account_id, secret.id.clone()), &key);
        }
    }

    fn reseal_resource(&mut self, kind: ResourceKind, secret: &ResealedSecret) {
        let Some(entity) = self.account.resource(kind, &secret.id) else { return };
        let mut resource = entity.value.clone();
        let sealed = match &mut resource.body {
            Some(ResourceBody::MfaDevice(device)) => &mut device.sealed_seed,
            Some(ResourceBody::AuditSink(sink)) => &mut sink.sealed,
            Some(ResourceBody::SignInProvider(provider)) => &mut provider.sealed_secret,
            _ => return,
        };
        if *sealed == secret.from {
            sealed.clone_from(&secret.sealed);
            self.put_resource(kind, resource);
        }
    }
}
