"""Attempts to replay or preempt the idempotency keys of other callers."""

import time

from support.callers import policy_document
from support.escalation import EVERYTHING, grpc_only


@grpc_only
def test_replay_does_not_disclose_another_callers_response(env):
    """Reusing another caller's request ID does not return the stored response."""
    boss, eve = env.user(EVERYTHING), env.user()
    request = {"user_name": boss.name, "request_id": env.unique("once")}
    first = env.assert_allowed(boss, "CreateAccessKey", **request)
    env.assert_denied(eve, "CreateAccessKey", **request)
    env.set_policy(eve, {"Action": "iam:CreateAccessKey", "Resource": eve.arn})
    env.assert_denied(eve, "CreateAccessKey", **request)
    response = env.call(eve, "CreateAccessKey", **{**request, "user_name": eve.name})
    disclosed = str(response.body)
    assert boss.name not in disclosed and str(first.get("secret_access_key")) not in disclosed, (
        response
    )


@grpc_only
def test_request_id_cannot_be_preempted_in_an_account(env):
    """A user cannot use up the request ID that another user is about to send."""
    eve, boss, request_id = env.user(), env.user(EVERYTHING), env.unique("deploy")
    env.set_policy(eve, {"Action": "iam:CreateAccessKey", "Resource": eve.arn})
    env.assert_allowed(eve, "CreateAccessKey", user_name=eve.name, request_id=request_id)
    env.assert_allowed(boss, "CreateUser", user_name=env.unique("New"), request_id=request_id)


@grpc_only
def test_request_id_cannot_be_preempted_between_operators(env):
    """An operator cannot use up the request ID that another is about to send."""
    eve = env.user({"Action": "tidegate:CreateAccount"})
    boss = env.user(EVERYTHING)
    request_id = env.unique("deploy")
    create = "AccountService/CreateAccount"

    def described(prefix):
        return {
            "name": f"{prefix}-{time.time_ns()}",
            "email": f"{prefix}-{time.time_ns()}@example.com",
        }

    env.assert_allowed(eve, create, **described("one"), request_id=request_id)
    env.assert_allowed(boss, create, **described("two"), request_id=request_id)


@grpc_only
def test_federated_user_cannot_preempt_root_request_id(env):
    """A federated user does not share request IDs with the root user."""
    eve = env.user({"Action": ["sts:GetFederationToken", "tidegate:DrainNode"]})
    request_id = f"deploy-{time.time_ns()}"
    policy = policy_document({"Action": "tidegate:DrainNode"})
    guest = env.session(env.assert_allowed(eve, "GetFederationToken", Name="guest", Policy=policy))
    env.call(guest, "MembershipService/DrainNode", id=5, end=True, request_id=request_id)
    name = f"spare-{time.time_ns()}"
    created = env.call(
        env.root,
        "AccountService/CreateAccount",
        name=name,
        email=f"{name}@example.com",
        request_id=request_id,
    )
    assert created.ok, created
