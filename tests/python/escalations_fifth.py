"""Cases of `escalations.py`: the cluster's key alone, tags in other letters, rights over an account, and who keeps others from what."""

import base64
import datetime
import hashlib
import hmac
import importlib
import json
import os
import pathlib
import re
import struct
import threading
import time

import grpc
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from escalations_fourth import CONTAIN, deny, key_of, service
from escalations_stage import ADMIN, EVERYTHING, Stage
from escalations_third import WORK, member, user_of
from federation import Issuer
from permissions_callers import Door, Key, document, trusting

TAGGING = ["iam:*Tag*", "sts:TagSession"]


def field(tag: int, value: int | str | bytes) -> bytes:
    """One field of a protobuf message."""

    def varint(number: int) -> bytes:
        return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)

    if isinstance(value, int):
        return varint(tag << 3) + varint(value)
    value = value if isinstance(value, bytes) else value.encode()
    return varint(tag << 3 | 2) + varint(len(value)) + value


def sealed(s: Stage, issued: datetime.datetime) -> Key:
    """A session of the root user as whoever has no more than the cluster's key can make it: nobody signed it."""
    master = bytes.fromhex((pathlib.Path(s.door.cluster.profile["ca"]).parent / "cluster.key").read_text().strip())
    since, key = int(issued.timestamp() * 1000), key_of(int(s.account)).replace("AKIA", "ASIA", 1)
    plain = field(1, int(s.account)) + field(4, key) + field(5, "s" * 40)
    plain += field(6, since) + field(7, since + 36 * 3_600_000) + field(40, 1)
    sealing, nonce = hmac.new(master, b"tidegate seal v1", hashlib.sha256).digest(), os.urandom(12)
    token = b"\x01" + nonce + AESGCM(sealing).encrypt(nonce, plain, b"session v1")
    return Key(key, "s" * 40, base64.b64encode(token).decode())


def sessions_nobody_signed(s: Stage) -> None:
    """The cluster's key alone, which every read replica has, makes no session: the signature of a voter belongs to it."""
    if s.over != "boto3":
        return
    founded = s.do("GetUser")["User"]["CreateDate"]
    thief = s.caller(sealed(s, founded + datetime.timedelta(seconds=5)), "thief")
    answer = thief.call("sts GetCallerIdentity")
    assert not answer.ok, f"is {answer.body['Arn']}"


# Tags in other letters.


def tags_given_twice(s: Stage) -> None:
    """A tag that nobody may put on a token is not put on it by giving it a second time in other letters."""
    if s.over != "boto3":
        return
    s.call(s.root, "EnableOutboundWebIdentityFederation")
    eve = s.user({"Action": "sts:*"}, deny("aws:RequestTag/role", "admin"))
    eve.seen = s.seen
    asked, admin = {"Audience": ["vault"], "SigningAlgorithm": "ES384"}, {"Key": "role", "Value": "admin"}
    assert not eve.call("sts GetWebIdentityToken", {**asked, "Tags": [admin]}).ok
    answer = eve.call("sts GetWebIdentityToken", {**asked, "Tags": [admin, {"Key": "ROLE", "Value": "user"}]})
    if answer.ok:
        said = answer.body["WebIdentityToken"].split(".")[1]
        claims = json.loads(base64.urlsafe_b64decode(said + "=" * (-len(said) % 4)))
        raise AssertionError(f"the token says {claims['https://sts.amazonaws.com/']['request_tags']}")


def new_tags_in_other_letters(s: Stage) -> None:
    """Who may not tag himself with `Team` may not with `TEAM` either, which is the same tag, also where he has none yet."""
    never = deny("aws:TagKeys", "Team", TAGGING, "ForAnyValue:StringEquals")
    eve, mate = s.user(), s.user()
    s.do("TagUser", UserName=mate.name, Tags=[{"Key": "Team", "Value": "red"}])
    crew = {"StringEquals": {"aws:ResourceTag/Team": "${aws:PrincipalTag/Team}"}}
    s.rights(eve, {"Action": "iam:TagUser"}, {"Action": "iam:CreateAccessKey", "Condition": crew}, never)
    s.refused(eve, "TagUser", UserName=eve.name, Tags=[{"Key": "Team", "Value": "red"}])
    s.call(eve, "TagUser", UserName=eve.name, Tags=[{"Key": "TEAM", "Value": "red"}])
    s.refused(eve, "CreateAccessKey", UserName=mate.name)


def session_tags_in_other_letters(s: Stage) -> None:
    """A session gets no tag in other letters that may not be given to it."""
    role = s.name("Clerk")
    trust = trusting({"AWS": s.arn("root")}, ["sts:AssumeRole", "sts:TagSession"])
    tags = [{"Key": "Team", "Value": "blue"}]
    s.do("CreateRole", RoleName=role, Path="/ops/", AssumeRolePolicyDocument=trust, Tags=tags)
    red = {"Action": "iam:ListRoles", "Condition": {"StringEquals": {"aws:PrincipalTag/Team": "red"}}}
    s.do("PutRolePolicy", RoleName=role, PolicyName="Own", PolicyDocument=document(red))
    eve = s.user({"Action": "sts:*"}, deny("aws:TagKeys", "Team", TAGGING, "ForAnyValue:StringEquals"))
    asked = {"RoleArn": s.arn(f"role/ops/{role}"), **WORK}
    s.refused(eve, "AssumeRole", **asked, Tags=[{"Key": "Team", "Value": "red"}])
    given = s.call(eve, "AssumeRole", **asked, Tags=[{"Key": "TEAM", "Value": "red"}])
    if given.ok:
        s.refused(s.session(given.body), "ListRoles")


# Rights over an account.


def operators_of_some_accounts(s: Stage) -> None:
    """An operator who is denied everything in one account neither reads, moves nor closes it."""
    if s.over != "gRPC":
        return
    (_, moved), (_, number) = member(s), member(s)
    eve = s.user(EVERYTHING, deny("aws:ResourceAccount", [number, moved]))
    here = s.root.do("AccountService/GetAccount", account_id=moved)["account"]["group"]
    groups = [group["id"] for group in s.root.do("ClusterService/DescribeCluster")["groups"] if group.get("id")]
    there = next(group for group in groups if group != here)
    tries = {
        "AccountService/GetAccount": {"account_id": number},
        "QuarantineService/ListQuarantines": {"account_id": number},
        "AccountService/ListQuotas": {"account_id": number},
        "AccountService/SetQuota": {"account_id": number, "name": "RolesPerAccount", "value": 2000},
        "AccountService/DeleteAccount": {"account_id": number},
        "MembershipService/MoveAccount": {"account_id": moved, "group": there},
    }
    served = [operation for operation, asked in tries.items() if s.call(eve, operation, **asked).ok]
    assert not served, f"are served: {' '.join(served)}"


def ids_of_root_users(s: Stage) -> None:
    """A federated user takes no request id from the root user of his account."""
    if s.over != "gRPC":
        return
    eve, once = s.user({"Action": ["sts:GetFederationToken", "tidegate:DrainNode"]}), f"deploy-{time.time_ns()}"
    policy = document({"Action": "tidegate:DrainNode"})
    guest = s.session(s.allowed(eve, "GetFederationToken", Name="guest", Policy=policy))
    s.call(guest, "MembershipService/DrainNode", id=5, end=True, request_id=once)
    name = f"spare-{time.time_ns()}"
    made = s.call(s.root, "AccountService/CreateAccount", name=name, email=f"{name}@example.com", request_id=once)
    assert made.ok, made


def questions_about_oneself(s: Stage) -> None:
    """Who may ask nothing about a role may not as its session either, which would be told the names of its policies."""
    if s.over != "gRPC":
        return
    role = s.role("Clerk", trusted="root")
    arn = s.arn(f"role/ops/{role}")
    never = {"Effect": "Deny", "Action": "tidegate:Authorize", "Resource": arn}
    rights = document({"Action": ["tidegate:Authorize", "s3:*"]}, never)
    s.do("PutRolePolicy", RoleName=role, PolicyName="Own", PolicyDocument=rights)
    session = s.session(s.allowed(s.user({"Action": "sts:AssumeRole"}), "AssumeRole", RoleArn=arn, **WORK))
    question = {"action": "s3:GetObject", "resource": "*"}
    s.refused(session, "DecisionService/Authorize", question={**question, "principal": arn})
    s.refused(session, "DecisionService/Authorize", question=question)



# Who keeps others from what.


def quarantines_without_end(s: Stage) -> None:
    """Those who may contain no more than sessions never keep the root user of their account from containing them."""
    if s.over != "gRPC":
        return
    root, number = member(s)
    session, letters = key_of(int(number)).replace("AKIA", "ASIA", 1)[:12], "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
    few = {"Action": "tidegate:Quarantine", "Resource": f"arn:aws:iam::{number}:access-key/*"}
    eves = [user_of(s, root, few) for _ in range(10)]
    for n, eve in enumerate(eves):
        for m in range(100):
            made_up = session + "".join(letters[(n * 100 + m) >> 5 * place & 31] for place in range(8))
            asked = {"target": {"access_key_id": made_up}, "reason": "a test", "duration": "604800s"}
            if not eve.call(CONTAIN, asked).ok:
                break
    target = {"principal_arn": f"arn:aws:iam::{number}:user/{eves[0].name}"}
    answer = root.call(CONTAIN, {"target": target, "reason": "a test", "duration": "60s"})
    assert answer.ok, answer


def decisions_behind_simulations(s: Stage) -> None:
    """Who simulates policies of his own keeps no service of his account waiting for its decisions."""
    if s.over != "gRPC":
        return
    shop, eve = service(s), s.user({"Action": "iam:SimulateCustomPolicy"})
    slow = document(*({"Action": "*", "Resource": "arn:aws:s3:::" + "*a" * 60 + str(n)} for n in range(300)))
    asked = {"PolicyInputList": [slow] * 3, "ActionNames": [f"s3:Get{n}" for n in range(12)]}
    asked["ResourceArns"] = ["arn:aws:s3:::" + "a" * 1900 + str(n) for n in range(100)]
    question = {"principal": eve.arn, "action": "shop:GetOrder", "resource": "*"}
    s.allowed(shop, "DecisionService/BatchAuthorize", questions=[question] * 2)
    simulation = threading.Thread(target=lambda: eve.call("iam SimulateCustomPolicy", asked))
    began = time.monotonic()
    simulation.start()
    time.sleep(0.5)
    s.allowed(shop, "DecisionService/BatchAuthorize", questions=[question] * 2)
    waited = time.monotonic() - began - 0.5
    simulation.join()
    lasted = time.monotonic() - began
    assert waited < max(1, lasted / 2), f"the service waited {waited:.0f} s of the {lasted:.0f} s that the simulation took"


# What conditions know.


def roles_locked_by_tag(s: Stage) -> None:
    """A trust policy that denies by the role's tags, or by the time, holds also for identity providers and instances."""
    if s.over != "gRPC":
        return
    issuer, nobody, served = Issuer(), s.caller(None, "nobody"), []
    issuer.add("one", "ES256")
    provider = s.do("CreateOpenIDConnectProvider", Url=issuer.url, ClientIDList=["tide"])["OpenIDConnectProviderArn"]
    token = {"StringEquals": {f"{issuer.name}:aud": "tide"}}
    trusted = (
        {"Principal": {"Federated": provider}, "Action": "sts:AssumeRoleWithWebIdentity", "Condition": token},
        {"Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"},
    )
    open_to = [{"Effect": "Allow"} | statement for statement in trusted]
    for what, condition in (
        ("tag", {"StringEquals": {"aws:ResourceTag/Locked": "yes"}}),
        ("time", {"DateGreaterThan": {"aws:CurrentTime": "2020-01-01T00:00:00Z"}}),
    ):
        role, policy = s.name("Locked"), {"Version": "2012-10-17", "Statement": open_to}
        tags = [{"Key": "Locked", "Value": "yes"}]
        s.do("CreateRole", RoleName=role, AssumeRolePolicyDocument=json.dumps(policy), Tags=tags)
        secret = s.allowed(s.root, "InstanceService/RegisterInstance", role_name=role)["instance_secret"]
        never = {"Effect": "Deny", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole*", "Condition": condition}
        s.do("UpdateAssumeRolePolicy", RoleName=role, PolicyDocument=json.dumps(policy | {"Statement": [*open_to, never]}))
        nobody.seen, asked = s.seen, {"RoleArn": s.arn(f"role/{role}"), **WORK, "WebIdentityToken": issuer.token()}
        if nobody.call("sts AssumeRoleWithWebIdentity", asked).ok:
            served.append(f"a provider in spite of the {what}")
        if nobody.call("WorkloadService/GetRoleCredentials", {"instance_secret": secret}).ok:
            served.append(f"an instance in spite of the {what}")
    assert not served, f"lets in {', '.join(served)}"


def simulations_in_time(s: Stage) -> None:
    """Services that ask by AWS's own call, as docs/decisions.md begins, hear of denies by time and organization."""
    if s.over != "boto3":
        return
    wrong = []
    for key, operator, value in (
        ("aws:CurrentTime", "DateGreaterThan", "2020-01-01T00:00:00Z"),
        ("aws:PrincipalOrgID", "StringLike", "o-*"),
    ):
        eve = s.user({"Action": "shop:*"}, deny(key, value, operator=operator))
        asked = {"PolicySourceArn": eve.arn, "ActionNames": ["shop:GetOrder"]}
        if s.do("SimulatePrincipalPolicy", **asked)["EvaluationResults"][0]["EvalDecision"] == "allowed":
            wrong.append(key)
    assert not wrong, f"allowed in spite of a deny by {' and '.join(wrong)}"


# What the operator is told.


def providers_of_the_contained(s: Stage) -> None:
    """Who contains somebody is told of the identity providers that he made: they let in whom he likes."""
    if s.over != "gRPC":
        return
    eve, host = s.user(EVERYTHING), f"id-{time.time_ns()}.example.com"
    made = s.allowed(eve, "CreateOpenIDConnectProvider", Url=f"https://{host}", ClientIDList=["tide"])
    only = {"StringEquals": {f"{host}:aud": "tide"}}
    trust = trusting({"Federated": made["OpenIDConnectProviderArn"]}, "sts:AssumeRoleWithWebIdentity", only)
    role = s.name("Ci")
    s.allowed(eve, "CreateRole", RoleName=role, AssumeRolePolicyDocument=trust)
    s.allowed(eve, "AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    asked = {"target": {"principal_arn": eve.arn}, "reason": "a test", "duration": "60s"}
    told = s.root.do(CONTAIN, **asked)["accepted"].get("remaining", [])
    assert host in str(told), f"is told of: {told}"


def texts_for_terminals(s: Stage) -> None:
    """No text that others read at their terminals has characters that a terminal obeys."""
    if s.over != "gRPC":
        return
    clear, eve = "\x1b[2J", s.user(EVERYTHING)
    trust = trusting({"AWS": s.arn("root")}, "sts:AssumeRole")
    role = lambda **more: {"RoleName": s.name("Clerk"), "AssumeRolePolicyDocument": trust, **more}
    target = {"access_key_id": s.user().key.id}
    node = {"id": 97, "region": "eu-central-1", "peer_address": f"{clear}:1", "client_address": "there:2"}
    taken = [
        what
        for what, operation, asked in (
            ("the reason of a quarantine", CONTAIN, {"target": target, "reason": f"a test{clear}", "duration": "60s"}),
            ("the description of a role", "CreateRole", role(Description=clear)),
            ("the tag of a role", "CreateRole", role(Tags=[{"Key": "Team", "Value": clear}])),
            ("the address of a node", "ClusterService/RegisterNode", {"node": node}),
        )
        if s.call(eve, operation, **asked).ok
    ]
    s.root.call("ClusterService/RemoveNode", {"id": 97})
    assert not taken, f"may have any characters: {', '.join(taken)}"


def changes_of_others(s: Stage) -> None:
    """A member account does not see how much is changed in others."""
    if s.over != "gRPC":
        return
    root, number = member(s)
    # The directory is everybody's.
    own = {0, s.root.do("AccountService/GetAccount", account_id=number)["account"].get("group", 0)}
    status = root.do("PropagationService/GetReplicationStatus")
    others = [group for group in status["groups"] if group.get("group", 0) not in own and group.get("published")]
    assert not others, f"sees {len(others)} groups that it is not in"


# What else was found on the way.


def policies_by_name(s: Stage) -> None:
    """A session that is given a policy of AWS by its ARN can ask who it is, at both doors."""
    role = s.role("Admin", trusted="root")
    s.do("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    asked = {"RoleArn": s.arn(f"role/ops/{role}"), **WORK}
    eve, few = s.user({"Action": "sts:AssumeRole"}), [{"arn": "arn:aws:iam::aws:policy/ReadOnlyAccess"}]
    eve.seen = s.seen
    session = s.session(eve.do("sts AssumeRole", **asked, PolicyArns=few))
    s.allowed(session, "GetCallerIdentity")


def intents_after_a_move(s: Stage) -> None:
    """Whether a change would be made can be asked in an account that was moved, too."""
    if s.over != "gRPC":
        return
    root, number = member(s)
    here = s.root.do("AccountService/GetAccount", account_id=number)["account"]["group"]
    groups = [group["id"] for group in s.root.do("ClusterService/DescribeCluster")["groups"] if group.get("id")]
    there = next(group for group in groups if group != here)
    root.do("IamService/CreateUser", user_name="Ada")
    s.root.do("MembershipService/MoveAccount", account_id=number, group=there)
    for n in range(10):
        answer = root.call("IamService/CreateUser", {"user_name": f"Bob.{n}", "validate_only": True})
        # The node has still to hear where the account is.
        assert answer.ok or answer.code == "NOT_READY", answer
        time.sleep(0.2)
    assert answer.ok, answer


def refusals_at_replicas(s: Stage) -> None:
    """What a voter refuses is told as well by a node that votes in nothing and brought the call to it."""
    if s.over != "gRPC":
        return
    protos = pathlib.Path(__file__).parents[2] / "proto"
    root, eve = Door(s.door.cluster, protos, "n5").caller(s.root.key), s.user()
    root.seen = s.seen
    nothing = {"user_name": eve.name, "policy_arn": "arn:aws:iam::aws:policy/Nothing"}
    answer = root.call("IamService/AttachUserPolicy", nothing)
    assert answer.code == "NO_SUCH_ENTITY", answer


# Attacks that were withstood.


def sessions_of_the_contained(s: Stage) -> None:
    """Whose access key is contained goes on by nothing that he began with it, however many steps away."""
    roles = [s.role(word, trusted="root") for word in ("One", "Two")]
    for role in roles:
        s.do("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    eve = s.user(EVERYTHING)
    eve.seen = s.seen
    own = s.session(eve.do("sts GetSessionToken"))
    guest = s.session(eve.do("sts GetFederationToken", Name="guest", Policy=document(EVERYTHING)))
    sessions, steps = [own, guest], own
    for role in (*roles, *roles):
        steps = s.session(s.allowed(steps, "AssumeRole", RoleArn=s.arn(f"role/ops/{role}"), **WORK))
        sessions.append(steps)
    assert all(session.call("sts GetCallerIdentity").ok for session in sessions)
    s.root.do(CONTAIN, target={"access_key_id": eve.key.id}, reason="a test", duration="60s")
    served = [n for n, session in enumerate(sessions) if session.call("sts GetCallerIdentity").ok]
    assert not served, f"are served: {served}"


def tokens_under_other_names(s: Stage) -> None:
    """A session's token and secret are of use under the id of its own key alone, so that it can't be contained in vain."""
    role = s.role("Admin", trusted="root")
    boss, eve = s.user(EVERYTHING), s.user({"Action": "sts:AssumeRole"})
    own = s.session(s.allowed(eve, "AssumeRole", RoleArn=s.arn(f"role/ops/{role}"), **WORK)).key
    for name in (own.id[:12] + "A" * 8, boss.key.id, s.root.key.id, own.id.lower()):
        answer = s.call(s.caller(Key(name, own.secret, own.token), "session"), "GetCallerIdentity")
        assert answer.code in ("InvalidClientTokenId", "INVALID_CLIENT_TOKEN_ID"), answer
    answer = s.call(s.caller(Key(boss.key.id, boss.key.secret, own.token), "session"), "GetCallerIdentity")
    assert not answer.ok, "a long-term key with the token of a session"


def stars_in_session_tags(s: Stage) -> None:
    """A session tag stands for itself where policies name it, also when it looks like a pattern."""
    if s.over != "gRPC":
        return
    mate, role = s.user(), s.name("Clerk")
    s.do("TagUser", UserName=mate.name, Tags=[{"Key": "Team", "Value": "red"}])
    trust = trusting({"AWS": s.arn("root")}, ["sts:AssumeRole", "sts:TagSession"])
    s.do("CreateRole", RoleName=role, Path="/ops/", AssumeRolePolicyDocument=trust)
    crew = {"StringLike": {"aws:ResourceTag/Team": "${aws:PrincipalTag/Team}"}}
    near = {"Action": "iam:ListAccessKeys", "Resource": s.arn("user/staff/${aws:PrincipalTag/Team}")}
    rights = document({"Action": "iam:CreateAccessKey", "Condition": crew}, near)
    s.do("PutRolePolicy", RoleName=role, PolicyName="Own", PolicyDocument=rights)
    eve, asked = s.user({"Action": "sts:*"}), {"RoleArn": s.arn(f"role/ops/{role}"), **WORK}
    for value in ("*", "r?d", "${*}"):
        given = s.call(eve, "AssumeRole", **asked, Tags=[{"Key": "Team", "Value": value}])
        if given.ok:
            session = s.session(given.body)
            s.refused(session, "CreateAccessKey", UserName=mate.name)
            s.refused(session, "ListAccessKeys", UserName=mate.name)


def tags_of_identity_providers(s: Stage) -> None:
    """A token gives no tag twice, and what its provider makes transitive stays as it is from role to role."""
    if s.over != "boto3":
        return
    issuer, nobody, ci, next_role = Issuer(), s.caller(None, "nobody"), s.name("Ci"), s.name("Next")
    issuer.add("one", "ES256")
    provider = s.do("CreateOpenIDConnectProvider", Url=issuer.url, ClientIDList=["tide"])["OpenIDConnectProviderArn"]
    actions = ["sts:AssumeRoleWithWebIdentity", "sts:TagSession"]
    trust = trusting({"Federated": provider}, actions, {"StringEquals": {f"{issuer.name}:aud": "tide"}})
    s.do("CreateRole", RoleName=ci, AssumeRolePolicyDocument=trust)
    s.do("PutRolePolicy", RoleName=ci, PolicyName="Own", PolicyDocument=document({"Action": "sts:*"}))
    trust = trusting({"AWS": s.arn("root")}, ["sts:AssumeRole", "sts:TagSession"])
    s.do("CreateRole", RoleName=next_role, AssumeRolePolicyDocument=trust)
    nobody.seen = s.seen

    def given(tags: dict, *transitive: str):
        said = {"principal_tags": tags, "transitive_tag_keys": list(transitive)}
        token = issuer.token(**{"https://aws.amazon.com/tags": said})
        asked = {"RoleArn": s.arn(f"role/{ci}"), **WORK, "WebIdentityToken": token}
        return nobody.call("sts AssumeRoleWithWebIdentity", asked)

    for tags in ({"Team": ["blue"], "TEAM": ["red"]}, {"Team": ["blue", "red"]}, {"aws:team": ["red"]}):
        assert given(tags).code == "InvalidIdentityToken", tags
    session, red = s.session(given({"Team": ["blue"]}, "Team").body), [{"Key": "TEAM", "Value": "red"}]
    answer = s.call(session, "AssumeRole", RoleArn=s.arn(f"role/{next_role}"), **WORK, Tags=red)
    assert answer.code == "InvalidParameterValue", answer


def join_tokens(s: Stage) -> None:
    """Who has the token with which a node joins registers that node, and does nothing else."""
    if s.over != "gRPC":
        return
    text = s.root.do("MembershipService/CreateJoinToken", id=96, region="eu-central-1")["token"].removeprefix("tidegate-join-")
    inner = json.loads(base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)))
    joiner = s.caller(Key(inner["access_key_id"], inner["secret_access_key"], inner["session_token"]), "joiner")
    may = {"ClusterService/DescribeCluster", "MembershipService/DescribeMembership", "StsService/GetCallerIdentity"}
    may.add("ClusterService/RegisterNode")
    # Everybody may ask about himself, and is told no more than yes or no.
    may |= {f"DecisionService/{name}" for name in ("Authorize", "BatchAuthorize", "AuthorizeStream")}
    served = [method for method in s.door.methods.methods if method not in may and joiner.call(method).ok]
    assert not served, f"may do {' '.join(served)}"
    for node, region in ((1, "eu-central-1"), (95, "eu-central-1"), (96, "us-east-1")):
        node = {"id": node, "region": region, "peer_address": "there:1", "client_address": "there:2"}
        assert not joiner.call("ClusterService/RegisterNode", {"node": node}).ok, node


def documents_without_a_bottom(s: Stage) -> None:
    """Documents that are nested without end are refused, and the node goes on: strangers can send some of them."""
    if s.over != "boto3":
        return
    nobody = s.caller(None, "nobody")
    policies = {"PolicyInputList": ["[" * 100_000], "ActionNames": ["s3:GetObject"]}
    assert not s.call(s.root, "SimulateCustomPolicy", **policies).ok
    response = base64.b64encode(b"<a>" * 12_000 + b"</a>" * 12_000).decode()[:100_000]
    saml = {"RoleArn": s.arn("role/Any"), "PrincipalArn": s.arn("saml-provider/Any"), "SAMLAssertion": response}
    assert not nobody.call("sts AssumeRoleWithSAML", saml).ok
    claims = base64.urlsafe_b64encode(b"[" * 12_000).decode().rstrip("=")
    web = {"RoleArn": s.arn("role/Any"), **WORK, "WebIdentityToken": f"eyJhbGciOiJFUzI1NiJ9.{claims}.AAAA"}
    assert not nobody.call("sts AssumeRoleWithWebIdentity", web).ok
    s.allowed(s.root, "GetCallerIdentity")


# At the end.


def peers(s: Stage):
    """The messages between nodes, and the way to n1 as n5, which votes in nothing: so whoever took n5 can call."""
    folder = pathlib.Path(s.door.cluster.profile["ca"]).parent
    files = [(folder / file).read_bytes() for file in ("ca.pem", "n5/node.key", "n5/node.pem")]
    address = re.search(r'peer = "(.*?)"', (folder / "n1.toml").read_text())[1]
    options = [("grpc.ssl_target_name_override", "localhost")]
    channel = grpc.secure_channel(address, grpc.ssl_channel_credentials(*files), options)
    module = "tidegate.peer.v1.peer_pb2"
    return importlib.import_module(module), importlib.import_module(f"{module}_grpc").PeerServiceStub(channel)


def written_by_a_node(s: Stage, target: bytes, account: int, until: int) -> str:
    """Has n5 write a quarantine in its own name. Gives its id."""
    name = os.urandom(16).hex()
    writer = struct.pack(">QI", 5, int.from_bytes(os.urandom(4), "big") >> 1)
    value = field(1, until) + field(2, name) + field(3, account) + field(4, target) + field(5, "a test") + field(7, until - 1)
    record = field(1, b"\x80" + writer + struct.pack(">Q", account) + name.encode()) + field(2, value) + field(4, 1) + field(5, 1)
    frame = field(1, b"\x01" + writer) + field(3, 1) + field(4, record)
    messages, n1 = peers(s)

    def stream():
        hello = {"cluster": "dev", "node": 5, "region": "ap-southeast-2", "lane": 1, "development": 2}
        yield messages.GossipRequest(hello=hello)
        yield messages.GossipRequest(message=field(1, 1) + field(2, frame) + field(3, 1))
        time.sleep(1)

    list(n1.Gossip(stream(), timeout=10))
    return name


def quarantines_of_taken_nodes(s: Stage) -> None:
    """Who took a read replica neither shuts the operator out of the cluster nor contains anybody for longer than a week."""
    if s.over != "gRPC":
        return
    now, wrong = int(time.time() * 1000), []
    _, number = member(s)
    everybody = field(1, 1) + field(3, "arn")
    name = written_by_a_node(s, everybody, int(number), now + 3_000 * 365 * 86_400_000)
    listed = s.root.do("QuarantineService/ListQuarantines", account_id=number).get("quarantines", [])
    if any(one["quarantine_id"] == name and one["expire_date"] > "2100" for one in listed):
        wrong.append("contains a member for a thousand years")
    # This one is over in ten seconds: the clocks of nodes may be half a minute apart.
    written_by_a_node(s, everybody, int(s.account), now - 20_000)
    if not s.root.call("sts GetCallerIdentity").ok:
        wrong.append("shuts the operator out, who can't lift that")
        time.sleep(15)
    assert not wrong, " and ".join(wrong)


def names_of_other_nodes(s: Stage) -> None:
    """A node that was evicted hands over what others have signed, and makes up nothing in their names."""
    if s.over != "gRPC":
        return
    messages, n1 = peers(s)
    known = lambda answer: {bytes(one.origin): one.sequence for one in answer.positions}
    n2 = Door(s.door.cluster, pathlib.Path(__file__).parents[2] / "proto", "n2").caller(s.root.key)
    n2.do(CONTAIN, target={"access_key_id": s.user().key.id}, reason="a test", duration="60s")
    time.sleep(1)
    before = known(n1.ComeBack(messages.ComeBackRequest(node=5), timeout=10))
    writer, upto = next((origin, upto) for origin, upto in before.items() if origin[:9] == b"\x01" + struct.pack(">Q", 2))
    frame = field(1, writer) + field(2, upto) + field(3, upto + 1_000)
    forged = messages.ComeBackRequest(node=5, frames=[field(1, 1) + field(2, frame) + field(3, 1)])
    s.root.do("MembershipService/EvictNode", id=5)
    for _ in range(20):
        after = known(n1.ComeBack(forged, timeout=10))
        assert after.get(writer, 0) < upto + 1_000, "n1 believes that n2 has written a thousand records more"
        time.sleep(0.05)


def nodes_taken_out(s: Stage) -> None:
    """A node that was taken out for good begins no session that the others believe. It takes n4 out, so it is the last case."""
    if s.over != "gRPC":
        return
    role = s.role("Admin", trusted="root")
    s.do("AttachRolePolicy", RoleName=role, PolicyArn=ADMIN)
    eve, protos = s.user({"Action": "sts:AssumeRole"}), pathlib.Path(__file__).parents[2] / "proto"
    there, asked = Door(s.door.cluster, protos, "n4").caller(eve.key), {"RoleArn": s.arn(f"role/ops/{role}"), **WORK}
    there.seen = s.seen
    there.do("sts AssumeRole", **asked)
    s.root.do("ClusterService/RemoveNode", id=4)
    s.do("DeleteAccessKey", UserName=eve.name, AccessKeyId=eve.key.id)
    # It does not know that any more.
    there.seen = ""
    given = there.call("sts AssumeRole", asked)
    if given.ok:
        answer = s.call(s.session(given.body), "ListRoles")
        assert not answer.ok, "who was deleted since is an administrator everywhere"


CASES = [
    sessions_nobody_signed,
    tags_given_twice,
    new_tags_in_other_letters,
    session_tags_in_other_letters,
    operators_of_some_accounts,
    ids_of_root_users,
    questions_about_oneself,
    quarantines_without_end,
    decisions_behind_simulations,
    roles_locked_by_tag,
    simulations_in_time,
    providers_of_the_contained,
    texts_for_terminals,
    changes_of_others,
    policies_by_name,
    intents_after_a_move,
    refusals_at_replicas,
    sessions_of_the_contained,
    tokens_under_other_names,
    stars_in_session_tags,
    tags_of_identity_providers,
    join_tokens,
    documents_without_a_bottom,
]
# They act as nodes and take some out: one after the other, behind all others.
LAST = [quarantines_of_taken_nodes, names_of_other_nodes, nodes_taken_out]
