"""More rows of `answers.py`: sizes, quotas, constraints of parameters, and recorded data."""

import json
import pathlib
import ssl
import subprocess
import time
import urllib.request

from aws_clients import READ, READS, TRUST, Cluster, one_time_code, refused
from entities import Pki

CRATES = pathlib.Path(__file__).parents[2] / "crates"
MUST = "failed to satisfy constraint: Member must"
# AWS's published policies have this one under its older name.
RENAMED = {"aws-service-role/AmazonLexBotPolicy": "aws-service-role/LexBotPolicy"}
TRUSTS = json.loads(TRUST)["Statement"]


def padded(statement: dict, size: int) -> str:
    """A policy that is a little longer than `size`."""
    return json.dumps({"Version": "2012-10-17", "Statement": {"Sid": "a" * size, **statement}})


def size_rows(iam):
    over = ("LimitExceeded", 409)
    reads = READ["Statement"][0]
    for kind, name, size in (("user", "ada", 2048), ("group", "devs", 5120), ("role", "reader", 10240)):
        given = {f"{kind.title()}Name": name, "PolicyName": "x", "PolicyDocument": padded(reads, size)}
        sentence = f"Maximum policy size of {size} bytes exceeded for {kind} {name}"
        yield getattr(iam, f"put_{kind}_policy"), given, *over, sentence
    pki = Pki()
    for certificate in (pki.own_pem, pki.leaf_pem):
        iam.upload_signing_certificate(UserName="caller", CertificateBody=certificate)
    iam.create_access_key(UserName="keys")
    iam.create_role(RoleName="second", AssumeRolePolicyDocument=TRUST)
    clients = [str(number) for number in range(101)]
    for call, given, quota in (
        (iam.create_policy, {"PolicyName": "x", "PolicyDocument": padded(reads, 6144)}, "PolicySize: 6144"),
        # AWS looks at the size first.
        (iam.create_policy, {"PolicyName": "x", "PolicyDocument": padded({}, 6144)}, "PolicySize: 6144"),
        (iam.create_role, {"RoleName": "x", "AssumeRolePolicyDocument": padded(TRUSTS, 2048)}, "ACLSizePerRole: 2048"),
        (iam.create_access_key, {"UserName": "keys"}, "AccessKeysPerUser: 2"),
        (iam.upload_signing_certificate, {"UserName": "caller", "CertificateBody": pki.ca_pem}, "CertificatesPerUser: 2"),
        (iam.add_role_to_instance_profile, {"InstanceProfileName": "web", "RoleName": "second"}, "InstanceSessionsPerInstanceProfile: 1"),
        (iam.create_open_id_connect_provider, {"Url": "https://example.com", "ClientIDList": clients}, "ClientIdsPerOpenIdConnectProvider: 100"),
    ):
        yield call, given, *over, f"Cannot exceed quota for {quota}"


def constraint_rows(iam):
    invalid, one = ("ValidationError", 400), "1 validation error detected: Value"
    longer, long = f"{MUST} have length less than or equal to", "k" * 129
    yield iam.create_user, {"UserName": long, "Tags": [{"Key": long, "Value": ""}]}, *invalid, (
        f"2 validation errors detected: Value '{long}' at 'userName' {longer} 64; "
        f"Value '{long}' at 'tags.1.member.key' {longer} 128"
    )
    given = {"UserName": "ada", "Password": long}
    yield iam.create_login_profile, given, *invalid, f"{one} at 'password' {longer} 128"
    sentence = f"{one} at 'url' {MUST} have length greater than or equal to 1"
    yield iam.create_open_id_connect_provider, {"Url": ""}, *invalid, sentence
    given = {"ServiceSpecificCredentialId": "A" * 20, "Status": "Perhaps"}
    sentence = f"{one} at 'status' {MUST} satisfy enum value set"
    yield iam.update_service_specific_credential, given, *invalid, sentence


def session_rows(cluster: Cluster, iam, sts):
    trust = padded(TRUSTS | {"Action": ["sts:AssumeRole", "sts:TagSession"]}, 1)
    role = iam.create_role(RoleName="pod", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    administrator = "arn:aws:iam::aws:policy/AdministratorAccess"
    iam.attach_role_policy(RoleName="pod", PolicyArn=administrator)
    # EKS Pod Identity sends these tags beside a policy of 1,848 characters.
    of_eks = {
        "eks-cluster-arn": "arn:aws:eks:eu-central-1:000000000001:cluster/production",
        "eks-cluster-name": "production",
        "kubernetes-namespace": "payments",
        "kubernetes-service-account": "ledger",
        "kubernetes-pod-name": "ledger-7c9d8f6b54-x2k4q",
        "kubernetes-pod-uid": "3f2b8c1e-9a47-4d05-b6e3-71c0d5a9e842",
    }
    tags = [{"Key": key, "Value": value} for key, value in of_eks.items()]
    given = {"RoleArn": role, "RoleSessionName": "ab", "Tags": tags}
    buckets = READ["Statement"][0] | {"Resource": [f"arn:aws:s3:::b{n}/*" for n in range(75)]}
    sts.assume_role(**given, Policy=padded(buckets, 1848 - len(padded(buckets, 0))))
    made = sts.assume_role(**given, TransitiveTagKeys=list(of_eks))["Credentials"]
    keys = (made["AccessKeyId"], made["SecretAccessKey"])
    chained = cluster.client("sts", keys=keys, token=made["SessionToken"])
    yield chained.assume_role, given, "InvalidParameterValue", 400, (
        "One of the specified transitive tag keys can't be set because it conflicts with a "
        "transitive tag key from the calling session."
    )
    yield sts.assume_role, given | {"PolicyArns": [{"arn": administrator}] * 11}, "ValidationError", 400, (
        "The limit of ARNs for the PolicyArns parameter was exceeded. "
        "10 ARNs can be requested at most in an API request."
    )


def service_rows(iam):
    """Makes the role of every recorded service."""
    create, invalid = iam.create_service_linked_role, ("InvalidInput", 400)
    for row in json.loads((CRATES / "model/testdata/service-linked-roles.json").read_text()):
        service, name = row["service"], row["role"]
        role = create(AWSServiceName=service)["Role"]
        assert role["Arn"].endswith(f":role/aws-service-role/{service}/{name}"), role
        attached = iam.list_attached_role_policies(RoleName=name)["AttachedPolicies"]
        found = {policy["PolicyArn"].split("/", 1)[1] for policy in attached}
        assert found == {RENAMED.get(policy, policy) for policy in row["policies"]}, attached
        given = {"AWSServiceName": service, "CustomSuffix": "x"}
        if row["suffix_allowed"]:
            create(**given)
            taken = "has been taken in this account, please try a different suffix."
            yield create, given, *invalid, f"Service role name {name}_x {taken}"
        else:
            yield create, given, *invalid, f"Custom suffix is not allowed for {service}"


def device_rows(iam):
    iam.create_user(UserName="token")
    device = iam.create_virtual_mfa_device(VirtualMFADeviceName="token")["VirtualMFADevice"]
    step, seed = int(time.time()) // 30, device["Base32StringSeed"]
    codes = {f"AuthenticationCode{n + 1}": one_time_code(seed, step + n) for n in range(2)}
    iam.enable_mfa_device(UserName="token", SerialNumber=device["SerialNumber"], **codes)
    sentence = "Cannot delete entity, must remove tokens from principal first."
    yield iam.delete_user, {"UserName": "token"}, "DeleteConflict", 409, sentence


def more_rows(cluster: Cluster, iam, sts) -> list[tuple]:
    of_iam = [row for rows in (size_rows, constraint_rows, service_rows, device_rows) for row in rows(iam)]
    return [*of_iam, *session_rows(cluster, iam, sts)]


def presigned(cluster: Cluster, sts) -> None:
    """STS ignores how long a presigned call says that it is good."""
    context = ssl.create_default_context(cafile=cluster.profile["ca"])
    for seconds in (0, 10**9):
        url = sts.generate_presigned_url("get_caller_identity", ExpiresIn=seconds, HttpMethod="GET")
        assert urllib.request.urlopen(url, context=context).status == 200


def raised_quotas(program: str, folder: str) -> None:
    """The operator raises quotas of a member account. The account can read them but not set them."""
    number, operator, member = "111122223333", f"{folder}/profile.toml", f"{folder}/member.toml"

    def account(profile: str, words: str, status: int = 0) -> str:
        command = [program, "--profile", profile, "account", *words.split()]
        done = subprocess.run(command, capture_output=True, text=True)
        assert done.returncode == status, done
        return done.stdout + done.stderr

    account(operator, f"create big big@example.com --account-id {number} --save-profile {member} --wait=all")
    assert "ACCESS_DENIED" in account(member, f"set-quota {number} PoliciesPerRole 11", 1)
    assert "ACCESS_DENIED" in account(member, "quotas 000000000001", 1)
    assert "between 10 and 25" in account(operator, f"set-quota {number} PoliciesPerRole 26", 1)
    for quota in ("PoliciesPerRole 11", "ACLSizePerRole 4096", "ServerCertificatesPerAccount 21"):
        account(operator, f"set-quota {number} {quota} --at n4 --wait=all")
        assert quota in " ".join(account(member, f"quotas {number}").split())
    iam = Cluster(member).client("iam", path="/read-your-writes")
    for client, value in ((iam, 11), (Cluster(operator).client("iam"), 10)):
        assert client.get_account_summary()["SummaryMap"]["AttachedPoliciesPerRoleQuota"] == value
    iam.create_role(RoleName="big", AssumeRolePolicyDocument=padded(TRUSTS, 3000))
    pki = Pki()

    def attach(name: str) -> None:
        arn = iam.create_policy(PolicyName=name, PolicyDocument=READS)["Policy"]["Arn"]
        iam.attach_role_policy(RoleName="big", PolicyArn=arn)

    def upload(name: str) -> None:
        iam.upload_server_certificate(ServerCertificateName=name, CertificateBody=pki.ec_pem, PrivateKey=pki.ec_key)

    for add, most in ((attach, 11), (upload, 21)):
        for count in range(most):
            add(f"n{count}")
        assert refused("LimitExceeded", 409, add, name="more").endswith(f": {most}")
