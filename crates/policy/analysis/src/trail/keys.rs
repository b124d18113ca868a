//! Derives condition keys from an event. A key that the event does not determine is unknown.

use std::net::IpAddr;

use tidegate_base::UnixMillis;
use tidegate_policy::{Context, global_keys};

use super::event::Event;

/// A key whose value is a field of the event.
struct FieldKey {
    key: &'static str,
    path: &'static [&'static str],
}

const FIELD_KEYS: &[FieldKey] = &[
    FieldKey { key: global_keys::CURRENT_TIME, path: &["eventTime"] },
    FieldKey { key: global_keys::REQUESTED_REGION, path: &["awsRegion"] },
    FieldKey {
        key: global_keys::MULTI_FACTOR_AUTH_PRESENT,
        path: &["userIdentity", "sessionContext", "attributes", "mfaAuthenticated"],
    },
    FieldKey {
        key: global_keys::TOKEN_ISSUE_TIME,
        path: &["userIdentity", "sessionContext", "attributes", "creationDate"],
    },
    FieldKey {
        key: global_keys::SOURCE_IDENTITY,
        path: &["userIdentity", "sessionContext", "sourceIdentity"],
    },
    FieldKey {
        key: global_keys::EC2_ROLE_DELIVERY,
        path: &["userIdentity", "sessionContext", "ec2RoleDelivery"],
    },
];

/// A key whose value is the request parameter of the same name, without the service prefix.
struct ParameterKey {
    /// The start of the names of the actions that have the key.
    action_prefix: &'static str,
    key: &'static str,
}

const PARAMETER_KEYS: &[ParameterKey] = &[
    ParameterKey { action_prefix: "iam:Attach", key: "iam:PolicyARN" },
    ParameterKey { action_prefix: "iam:Create", key: "iam:PermissionsBoundary" },
    ParameterKey { action_prefix: "iam:Detach", key: "iam:PolicyARN" },
    ParameterKey { action_prefix: "s3:ListBucket", key: "s3:prefix" },
    ParameterKey { action_prefix: "s3:Put", key: "s3:x-amz-acl" },
    ParameterKey { action_prefix: "s3:PutObject", key: "s3:x-amz-server-side-encryption" },
    ParameterKey { action_prefix: "sts:", key: "sts:ExternalId" },
    ParameterKey { action_prefix: "sts:", key: "sts:RoleSessionName" },
    ParameterKey { action_prefix: "sts:", key: "sts:SourceIdentity" },
];

/// The keys that a request is known to have had or lacked.
#[derive(Default)]
pub(super) struct KnownKeys {
    pub(super) context: Context,
    absent: Vec<&'static str>,
}

impl KnownKeys {
    pub(super) fn new(event: Event<'_>, action: &str) -> Self {
        let mut keys = Self::default();
        for FieldKey { key, path } in FIELD_KEYS {
            keys.set(key, event.text(path));
        }
        for ParameterKey { action_prefix, key } in PARAMETER_KEYS {
            if action.starts_with(action_prefix)
                && let Some((_service, parameter)) = key.split_once(':')
            {
                keys.set(key, event.parameter(parameter));
            }
        }
        if let Some(time) = event.text(&["eventTime"]).and_then(UnixMillis::parse) {
            keys.context.insert(global_keys::EPOCH_TIME, (time.0 / 1_000).to_string());
        }

        keys.add_transport(event, action);
        keys.add_credentials(event);
        match event.identity("invokedBy") {
            Some(service) => keys.add_calling_service(event, service),
            None => keys.add_network(event),
        }
        keys
    }

    fn add_transport(&mut self, event: Event<'_>, action: &str) {
        // Not every service logs these details, so their absence does not imply plain HTTP.
        let Some(version) = event.text(&["tlsDetails", "tlsVersion"]) else { return };
        self.context.insert(global_keys::SECURE_TRANSPORT, true);
        if action.starts_with("s3:") {
            self.set("s3:TlsVersion", version.strip_prefix("TLSv"));
        }
    }

    fn add_credentials(&mut self, event: Event<'_>) {
        let is_long_term = event.identity("accessKeyId").is_some_and(|id| id.starts_with("AKIA"));
        if is_long_term {
            self.absent.extend([
                global_keys::MULTI_FACTOR_AUTH_PRESENT,
                global_keys::MULTI_FACTOR_AUTH_AGE,
                global_keys::TOKEN_ISSUE_TIME,
            ]);
        }

        if event.identity("type") == Some("WebIdentityUser")
            && let Some(provider) = event.identity("identityProvider")
        {
            let host = provider.split_once(":oidc-provider/").map_or(provider, |(_, host)| host);
            self.set(&format!("{host}:sub"), event.identity("userName"));
        }
    }

    /// Adds the keys of a request that `service` made.
    fn add_calling_service(&mut self, event: Event<'_>, service: &str) {
        // For a role, the service may instead have assumed the role and called directly.
        if event.identity("type") == Some("IAMUser") && service.contains('.') {
            self.context.insert(global_keys::VIA_AWS_SERVICE, true);
            self.context.insert(global_keys::CALLED_VIA_LAST, service);
        }
    }

    /// Adds the keys of a request that a client made directly.
    fn add_network(&mut self, event: Event<'_>) {
        // The field has a name instead of an address if a service made the request.
        let Some(address) = event.text(&["sourceIPAddress"]) else { return };
        let Ok(parsed) = address.parse::<IpAddr>() else { return };
        self.context.insert(global_keys::VIA_AWS_SERVICE, false);
        self.absent.extend([
            global_keys::CALLED_VIA,
            global_keys::CALLED_VIA_FIRST,
            global_keys::CALLED_VIA_LAST,
        ]);

        let is_public = matches!(parsed, IpAddr::V4(ip) if !ip.is_private());
        let Some(endpoint) = event.text(&["vpcEndpointId"]) else {
            self.context.insert(global_keys::SOURCE_IP, address);
            // Not every service logs the endpoint, so only a public address rules one out.
            if is_public {
                self.absent.extend([
                    global_keys::SOURCE_VPC,
                    global_keys::SOURCE_VPCE,
                    global_keys::VPC_SOURCE_IP,
                ]);
            }
            return;
        };

        // The console's calls have the user's public address and one of AWS's own endpoints.
        if !is_public {
            self.context.insert(global_keys::SOURCE_VPCE, endpoint);
            self.context.insert(global_keys::VPC_SOURCE_IP, address);
            self.absent.push(global_keys::SOURCE_IP);
        }
    }

    /// Sets a key. Without a value, the key remains unknown.
    pub(super) fn set(&mut self, key: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.context.insert(key, value);
        }
    }

    pub(super) fn value(&self, key: &str) -> Option<&str> {
        self.context.get(key)?.as_slice().first().map(String::as_str)
    }

    /// Returns `true` if the key's value, or its absence, is known.
    pub(super) fn is_known(&self, key: &str) -> bool {
        self.context.get(key).is_some()
            || self.absent.iter().any(|absent| absent.eq_ignore_ascii_case(key))
    }
}
