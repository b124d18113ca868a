"""A user with every kind of credential, for tests of the user's status."""

from support.authzen import Client, bearer_token
from support.callers import Caller, Key, Response, policy_document, trust_policy
from support.sign_in import PASSWORD, Browser

EVERYTHING = policy_document({"Action": ["*", "tidegate:*"]})


def change(caller: Caller, operation: str, user: str, **fields) -> Response:
    return caller.call(f"UserStatusService/{operation}", {"user_name": user} | fields)


def status_of(caller: Caller, user: str) -> dict:
    return caller.call_ok("UserStatusService/GetUserStatus", user_name=user)["status"]


def disable(caller: Caller, user: str) -> None:
    caller.call_ok("UserStatusService/DisableUser", user_name=user, reason="Left the company")


def enable(caller: Caller, user: str) -> None:
    caller.call_ok("UserStatusService/EnableUser", user_name=user)


def create_user(root: Caller, name: str, policy: str = EVERYTHING, password=False) -> Caller:
    arn = root.call_ok("iam CreateUser", UserName=name)["User"]["Arn"]
    root.call_ok("iam PutUserPolicy", UserName=name, PolicyName="own", PolicyDocument=policy)
    if password:
        root.call_ok("iam CreateLoginProfile", UserName=name, Password=PASSWORD)
    key = Key.of(root.call_ok("iam CreateAccessKey", UserName=name)["AccessKey"])
    root.connection.sync()
    return root.connection.caller(key, name, arn)


def create_role(root: Caller, name: str, trusted_account: str) -> str:
    trust = trust_policy({"AWS": trusted_account}, "sts:AssumeRole")
    role = root.call_ok("iam CreateRole", RoleName=name, AssumeRolePolicyDocument=trust)["Role"]
    root.call_ok("iam PutRolePolicy", RoleName=name, PolicyName="own", PolicyDocument=EVERYTHING)
    return role["Arn"]


def start_session(caller: Caller, operation: str, **parameters) -> Caller:
    credentials = caller.call_ok(f"sts {operation}", **parameters)["Credentials"]
    return caller.connection.caller(Key.of(credentials), operation)


def assume(caller: Caller, role: str) -> Caller:
    return start_session(caller, "AssumeRole", RoleArn=role, RoleSessionName="work")


def start_instance(owner: Caller, role: str, deregister=False) -> Caller:
    """Registers an instance with a new role that allows everything, and returns its session."""
    trust = trust_policy({"Service": "ec2.amazonaws.com"}, "sts:AssumeRole")
    owner.call_ok("iam CreateRole", RoleName=role, AssumeRolePolicyDocument=trust)
    owner.call_ok("iam PutRolePolicy", RoleName=role, PolicyName="own", PolicyDocument=EVERYTHING)
    registered = owner.call_ok("InstanceService/RegisterInstance", role_name=role)
    owner.connection.sync()
    issued = owner.connection.caller(None).call_ok(
        "WorkloadService/GetRoleCredentials", instance_secret=registered["instance_secret"]
    )["credentials"]
    if deregister:
        instance_id = registered["instance"]["instance_id"]
        owner.call_ok("InstanceService/DeregisterInstance", instance_id=instance_id)
    key = Key(issued["access_key_id"], issued["secret_access_key"], issued["session_token"])
    return owner.connection.caller(key)


def works(caller: Caller) -> bool:
    """Whether the credentials are accepted by a node that has all earlier writes."""
    caller.connection.sync()
    response = caller.call("StsService/GetCallerIdentity")
    assert response.code in ("ok", "INVALID_CLIENT_TOKEN_ID"), response
    return response.ok


def bearer_client(caller: Caller) -> Client:
    return Client(caller.connection.cluster, bearer_token(caller.client("sts")))


def can_sign_in(user: Caller) -> bool:
    user.connection.sync()
    account = user.arn.split(":")[4]
    return Browser(user.connection.cluster).can_sign_in(user.name, account=account)
