//! The table of global condition keys (AWS, "AWS global condition context keys").

use super::{
    GlobalKey, Origin, Presence,
    Source::{
        self, CallingService, Client, Clock, McpServer, Network, Parameter, Principal, Resource,
        ServiceSource, Session,
    },
    names,
};
use crate::catalog::ValueType::{self, Arn, Bool, Date, IpAddress, Numeric, String};

/// All global keys, in AWS's order.
pub(super) static KEYS: &[GlobalKey] = &[
    // Properties of the principal.
    key(names::PRINCIPAL_ARN, Arn, Principal).always().origin(Origin::Arn).identifies_caller(),
    key(names::PRINCIPAL_ACCOUNT, String, Principal).always().origin(Origin::Account),
    key(names::PRINCIPAL_ORG_PATHS, String, Principal).multivalued().origin(Origin::Organization),
    key(names::PRINCIPAL_ORG_ID, String, Principal).origin(Origin::Organization),
    key(names::PRINCIPAL_TAG, String, Principal)
        .tag("aws:PrincipalTag/${TagKey}")
        .identifies_caller(),
    key(names::PRINCIPAL_IS_AWS_SERVICE, Bool, Principal).always(),
    key(names::PRINCIPAL_SERVICE_NAME, String, Principal).names_service(),
    key(names::PRINCIPAL_SERVICE_NAMES_LIST, String, Principal).multivalued().names_service(),
    key(names::PRINCIPAL_TYPE, String, Principal).always(),
    key(names::USER_ID, String, Principal).always().origin(Origin::UniqueId).identifies_caller(),
    key(names::USERNAME, String, Principal).identifies_caller(),
    key(names::PRINCIPAL_ORG_MASTER_ACCOUNT_ID, String, Principal),
    // Properties of the session.
    key(names::ASSUMED_ROOT, String, Session),
    key(names::FEDERATED_PROVIDER, String, Session),
    key(names::TOKEN_ISSUE_TIME, Date, Session),
    key(names::SIGN_IN_SESSION_ARN, Arn, Session),
    key(names::MULTI_FACTOR_AUTH_AGE, Numeric, Session),
    key(names::MULTI_FACTOR_AUTH_PRESENT, Bool, Session),
    key(names::CHATBOT_SOURCE_ARN, Arn, Session),
    key(names::EC2_INSTANCE_SOURCE_VPC, String, Session),
    key(names::EC2_INSTANCE_SOURCE_PRIVATE_IPV4, IpAddress, Session),
    key(names::SOURCE_IDENTITY, String, Session),
    key(names::EC2_ROLE_DELIVERY, Numeric, Session),
    key(names::EC2_SOURCE_INSTANCE_ARN, Arn, Session),
    key(names::GLUE_ROLE_ASSUMED_BY, String, Session),
    key(names::GLUE_CREDENTIAL_ISSUING_SERVICE, String, Session),
    key(names::LAMBDA_SOURCE_FUNCTION_ARN, Arn, Session),
    key(names::SSM_SOURCE_INSTANCE_ARN, Arn, Session),
    key(names::IDENTITY_STORE_USER_ID, String, Session),
    key(names::TIDEGATE_SUBJECT, String, Session),
    // Properties of the network.
    key(names::SOURCE_IP, IpAddress, Network).origin(Origin::PublicAddress),
    key(names::SOURCE_VPC, String, Network).origin(Origin::Vpc),
    key(names::SOURCE_VPC_ARN, Arn, Network).origin(Origin::Arn),
    key(names::SOURCE_VPCE, String, Network).origin(Origin::Vpc),
    key(names::VPCE_ACCOUNT, String, Network).origin(Origin::Account),
    key(names::VPCE_ORG_ID, String, Network).origin(Origin::Organization),
    key(names::VPCE_ORG_PATHS, String, Network).multivalued().origin(Origin::Organization),
    key(names::VPC_SOURCE_IP, IpAddress, Network),
    // Properties of the resource.
    key(names::RESOURCE_ACCOUNT, String, Resource).always(),
    key(names::RESOURCE_ORG_ID, String, Resource),
    key(names::RESOURCE_ORG_PATHS, String, Resource).multivalued(),
    key(names::RESOURCE_TAG, String, Resource).tag("aws:ResourceTag/${TagKey}").per_action(),
    // Properties of the request.
    key(names::CALLED_VIA, String, CallingService).multivalued().names_service(),
    key(names::CALLED_VIA_FIRST, String, CallingService).names_service(),
    key(names::CALLED_VIA_LAST, String, CallingService).names_service(),
    key(names::CALLED_VIA_AWS_MCP, String, McpServer),
    key(names::VIA_AWS_SERVICE, Bool, CallingService).always(),
    key(names::VIA_AWS_MCP_SERVICE, Bool, McpServer),
    key(names::CURRENT_TIME, Date, Clock).always(),
    key(names::EPOCH_TIME, Date, Clock).always(),
    key(names::REFERER, String, Client),
    key(names::REQUESTED_REGION, String, Client).always(),
    key(names::REQUEST_TAG, String, Parameter).tag("aws:RequestTag/${TagKey}").per_action(),
    key(names::TAG_KEYS, String, Parameter).multivalued().per_action(),
    key(names::SECURE_TRANSPORT, Bool, Client).always(),
    key(names::SOURCE_ACCOUNT, String, ServiceSource).origin(Origin::Account),
    key(names::SOURCE_ARN, Arn, ServiceSource).origin(Origin::Arn),
    key(names::SOURCE_ORG_ID, String, ServiceSource).origin(Origin::Organization),
    key(names::SOURCE_ORG_PATHS, String, ServiceSource).multivalued().origin(Origin::Organization),
    key(names::SOURCE_OWNER, String, ServiceSource).origin(Origin::Account).deprecated(),
    key(names::USER_AGENT, String, Client).always(),
    key(names::IS_MCP_SERVICE_ACTION, Bool, McpServer),
];

/// Starts the row of a key that is single-valued and that a request may lack.
const fn key(name: &'static str, value_type: ValueType, source: Source) -> GlobalKey {
    GlobalKey {
        name,
        catalog_name: name,
        value_type,
        multivalued: false,
        presence: Presence::Sometimes,
        source,
        origin: None,
        identifies_caller: false,
        names_service: false,
        is_per_action: false,
        is_deprecated: false,
    }
}

// Each method sets one column of a row.
impl GlobalKey {
    const fn tag(self, catalog_name: &'static str) -> Self {
        Self { catalog_name, ..self }
    }

    const fn multivalued(self) -> Self {
        Self { multivalued: true, ..self }
    }

    const fn always(self) -> Self {
        Self { presence: Presence::Always, ..self }
    }

    const fn origin(self, origin: Origin) -> Self {
        Self { origin: Some(origin), ..self }
    }

    const fn identifies_caller(self) -> Self {
        Self { identifies_caller: true, ..self }
    }

    const fn names_service(self) -> Self {
        Self { names_service: true, ..self }
    }

    const fn per_action(self) -> Self {
        Self { is_per_action: true, ..self }
    }

    const fn deprecated(self) -> Self {
        Self { is_deprecated: true, ..self }
    }
}
