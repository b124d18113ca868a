"""Requests that provoke the errors documented in the service models.

A case generator yields `(operation, error code, part of the message, parameters)`, optionally
followed by the name of the `Account` attribute that holds the client to use. Its setup function
prepares a fresh account. Rejected requests change nothing, so cases are independent.
"""

import collections

from support.error_cases import conflicts, quotas, sessions, validation

Case = collections.namedtuple("Case", "operation code message parameters client", defaults=[None])

# Each case generator with its setup function.
SCENARIOS = {
    validation.missing_entities: None,
    validation.invalid_input: None,
    validation.root_access: validation.set_up_organizations,
    conflicts.invalid_credentials: conflicts.set_up_credentials,
    conflicts.duplicate_names: conflicts.set_up_duplicates,
    conflicts.entities_in_use: conflicts.set_up_dependents,
    conflicts.mfa_devices: conflicts.set_up_mfa,
    sessions.sessions: sessions.set_up_sessions,
    sessions.web_identity: sessions.set_up_web_identity,
    sessions.saml: sessions.set_up_saml,
    sessions.outbound: sessions.set_up_outbound,
    quotas.entity_quotas: quotas.fill_entities,
    quotas.account_quotas: quotas.fill_account,
}
CASES = [(scenario, Case(*case)) for scenario in SCENARIOS for case in scenario()]
