"""What AWS answers word for word, asked of a cluster with boto3 as it is.

Usage: answers.py PROGRAM. It starts a development cluster of its own. Each row has a call, and the code, the status
and the sentence that the real service gives; where we have more to say, that follows after a space. All rows are
tried, and those that differ are printed.
"""

import json
import ssl
import sys
import tempfile
import urllib.error
import urllib.request

import botocore.exceptions
from answers_limits import more_rows, presigned, raised_quotas
from answers_tokens import hardware_tokens
from aws_clients import READS, TRUST, Cluster
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from permissions import started

TWICE = "Duplicate tag keys found. Please note that Tag keys are case insensitive."
SESSION = r"Member must satisfy regular expression pattern: [\w+=,.@-]*"


def tags(*keys: str) -> list[dict]:
    return [{"Key": key, "Value": "v"} for key in keys]


def prepare(iam) -> dict[str, str]:
    """What the rows speak of."""
    iam.create_user(UserName="ada")
    iam.create_group(GroupName="devs")
    iam.create_role(RoleName="reader", AssumeRolePolicyDocument=TRUST)
    iam.create_instance_profile(InstanceProfileName="web")
    iam.add_role_to_instance_profile(InstanceProfileName="web", RoleName="reader")
    policy = iam.create_policy(PolicyName="reads", PolicyDocument=READS)["Policy"]["Arn"]
    for _ in range(4):
        iam.create_policy_version(PolicyArn=policy, PolicyDocument=READS)
    iam.create_virtual_mfa_device(VirtualMFADeviceName="phone")
    for user, step in {
        "keys": lambda name: iam.create_access_key(UserName=name),
        "password": lambda name: iam.create_login_profile(UserName=name, Password="correct horse 9 Battery"),
        "member": lambda name: iam.add_user_to_group(UserName=name, GroupName="devs"),
        "attached": lambda name: iam.attach_user_policy(UserName=name, PolicyArn=policy),
        "inline": lambda name: iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=READS),
        "codecommit": lambda name: iam.create_service_specific_credential(UserName=name, ServiceName="codecommit.amazonaws.com"),
    }.items():
        iam.create_user(UserName=user)
        step(user)
    # Roles are assumed by users, not by the root user.
    iam.create_user(UserName="caller")
    iam.attach_user_policy(UserName="caller", PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess")
    key = iam.create_access_key(UserName="caller")["AccessKey"]
    return {"policy": policy, "account": policy.split(":")[4], "keys": (key["AccessKeyId"], key["SecretAccessKey"])}


def rows(iam, sts, of: dict[str, str]) -> list[tuple]:
    """Call, parameters, code, status, sentence."""
    policy, account = of["policy"], of["account"]
    none = f"arn:aws:iam::{account}:policy/none"
    first = "Cannot delete entity, must"
    return [
        (iam.create_user, {"UserName": "x", "Tags": tags("a", "A")}, "InvalidInput", 400, TWICE),
        (iam.tag_user, {"UserName": "ada", "Tags": tags("a", "A")}, "InvalidInput", 400, TWICE),
        (iam.create_open_id_connect_provider, {"Url": "https:///"}, "ValidationError", 400, "Invalid Open ID Connect Provider URL"),
        (iam.get_user, {"UserName": "none"}, "NoSuchEntity", 404, "The user with name none cannot be found."),
        (iam.get_group, {"GroupName": "none"}, "NoSuchEntity", 404, "The group with name none cannot be found."),
        (iam.get_role, {"RoleName": "none"}, "NoSuchEntity", 404, "The role with name none cannot be found."),
        (iam.delete_role, {"RoleName": "none"}, "NoSuchEntity", 404, "The role with name none cannot be found."),
        (iam.get_user_policy, {"UserName": "ada", "PolicyName": "none"}, "NoSuchEntity", 404, "The user policy with name none cannot be found."),
        (iam.delete_user_policy, {"UserName": "ada", "PolicyName": "none"}, "NoSuchEntity", 404, "The user policy with name none cannot be found."),
        (iam.get_group_policy, {"GroupName": "devs", "PolicyName": "none"}, "NoSuchEntity", 404, "The group policy with name none cannot be found."),
        (iam.get_role_policy, {"RoleName": "reader", "PolicyName": "none"}, "NoSuchEntity", 404, "The role policy with name none cannot be found."),
        (iam.attach_user_policy, {"UserName": "ada", "PolicyArn": none}, "NoSuchEntity", 404, f"Policy {none} does not exist or is not attachable."),
        (iam.attach_role_policy, {"RoleName": "reader", "PolicyArn": none}, "NoSuchEntity", 404, f"Policy {none} does not exist or is not attachable."),
        (iam.get_policy, {"PolicyArn": none}, "NoSuchEntity", 404, f"Policy {none} was not found."),
        (iam.delete_policy, {"PolicyArn": none}, "NoSuchEntity", 404, f"Policy {none} was not found."),
        (iam.detach_user_policy, {"UserName": "ada", "PolicyArn": policy}, "NoSuchEntity", 404, f"Policy {policy} was not found."),
        (iam.get_policy_version, {"PolicyArn": policy, "VersionId": "v9"}, "NoSuchEntity", 404, f"Policy {policy} version v9 does not exist or is not attachable."),
        (iam.get_policy, {"PolicyArn": "twenty-characters-no-arn"}, "ValidationError", 400, "Invalid ARN:  Could not be parsed!"),
        (iam.attach_user_policy, {"UserName": "ada", "PolicyArn": "twenty-characters-no-arn"}, "ValidationError", 400, "Invalid ARN:  Could not be parsed!"),
        (iam.create_role, {"RoleName": "x", "AssumeRolePolicyDocument": "no json"}, "MalformedPolicyDocument", 400, "This policy contains invalid Json"),
        (iam.create_user, {"UserName": "ada"}, "EntityAlreadyExists", 409, "User with name ada already exists."),
        (iam.create_role, {"RoleName": "reader", "AssumeRolePolicyDocument": TRUST}, "EntityAlreadyExists", 409, "Role with name reader already exists."),
        (iam.create_group, {"GroupName": "devs"}, "EntityAlreadyExists", 409, "Group with name devs already exists."),
        (iam.create_instance_profile, {"InstanceProfileName": "web"}, "EntityAlreadyExists", 409, "Instance Profile web already exists."),
        (iam.create_policy, {"PolicyName": "reads", "PolicyDocument": READS}, "EntityAlreadyExists", 409, "A policy called reads already exists. Duplicate names are not allowed."),
        (iam.create_virtual_mfa_device, {"VirtualMFADeviceName": "phone"}, "EntityAlreadyExists", 409, "MFADevice entity at the same path and name already exists."),
        (iam.delete_user, {"UserName": "codecommit"}, "DeleteConflict", 409, f"{first} remove referenced objects first."),
        (iam.delete_user, {"UserName": "keys"}, "DeleteConflict", 409, f"{first} delete access keys first."),
        (iam.delete_user, {"UserName": "password"}, "DeleteConflict", 409, f"{first} delete login profile first."),
        (iam.delete_user, {"UserName": "member"}, "DeleteConflict", 409, f"{first} remove users from group first."),
        (iam.delete_user, {"UserName": "attached"}, "DeleteConflict", 409, f"{first} detach all policies first."),
        (iam.delete_user, {"UserName": "inline"}, "DeleteConflict", 409, f"{first} delete policies first."),
        (iam.delete_role, {"RoleName": "reader"}, "DeleteConflict", 409, f"{first} remove roles from instance profile first."),
        (iam.delete_policy_version, {"PolicyArn": policy, "VersionId": "v1"}, "DeleteConflict", 409, "Cannot delete the default version of a policy."),
        (iam.create_policy_version, {"PolicyArn": policy, "PolicyDocument": READS}, "LimitExceeded", 409, "A managed policy can have up to 5 versions. Before you create a new version, you must delete an existing version."),
        (iam.get_server_certificate, {"ServerCertificateName": "none"}, "NoSuchEntity", 404, "The Server Certificate with name none cannot be found."),
        (iam.delete_signing_certificate, {"UserName": "ada", "CertificateId": "A" * 24}, "NoSuchEntity", 404, f"The Certificate with id {'A' * 24} cannot be found."),
        (iam.update_access_key, {"UserName": "ada", "AccessKeyId": "AKIA" + "A" * 16, "Status": "Inactive"}, "NoSuchEntity", 404, f"The Access Key with id AKIA{'A' * 16} cannot be found"),
        (iam.delete_access_key, {"UserName": "ada", "AccessKeyId": "AKIA" + "A" * 16}, "NoSuchEntity", 404, f"The Access Key with id AKIA{'A' * 16} cannot be found"),
        (iam.create_service_specific_credential, {"UserName": "ada", "ServiceName": "none.amazonaws.com"}, "NoSuchEntity", 404, "No such service none.amazonaws.com is supported for Service Specific Credentials"),
        (iam.delete_service_specific_credential, {"UserName": "ada", "ServiceSpecificCredentialId": "ACCA" + "A" * 16}, "NoSuchEntity", 404, f"No such credential ACCA{'A' * 16} exists"),
        (iam.delete_virtual_mfa_device, {"SerialNumber": f"arn:aws:iam::{account}:mfa/none"}, "NoSuchEntity", 404, f"VirtualMFADevice with serial number arn:aws:iam::{account}:mfa/none doesn't exist."),
        (iam.create_user, {"UserName": "x", "PermissionsBoundary": "twenty-characters-no-arn"}, "InvalidParameterValue", 400, "Value (twenty-characters-no-arn) for parameter PermissionsBoundary is invalid."),
        (iam.put_user_permissions_boundary, {"UserName": "ada", "PermissionsBoundary": "twenty-characters-no-arn"}, "InvalidParameterValue", 400, "Value (twenty-characters-no-arn) for parameter PermissionsBoundary is invalid."),
        (iam.get_account_password_policy, {}, "NoSuchEntity", 404, f"The Password Policy with domain name {account} cannot be found."),
        (iam.create_service_linked_role, {"AWSServiceName": "elasticbeanstalk.amazonaws.com", "CustomSuffix": "x"}, "InvalidInput", 400, "Custom suffix is not allowed for elasticbeanstalk.amazonaws.com"),
        (iam.list_users, {"Marker": "none"}, "ValidationError", 400, "Invalid Marker."),
        (iam.create_open_id_connect_provider, {"Url": "http://example.com", "ThumbprintList": ["0" * 40]}, "ValidationError", 400, "Invalid Open ID Connect Provider URL"),
        (iam.create_open_id_connect_provider, {"Url": "https://example.com", "ThumbprintList": ["0" * 40] * 6}, "InvalidInput", 400, "Thumbprint list must contain fewer than 5 entries."),
        (iam.get_credential_report, {}, "ReportNotPresent", 410, "Credential report not present"),
        (iam.create_user, {}, "ValidationError", 400, "1 validation error detected: Value null at 'userName' failed to satisfy constraint: Member must not be null"),
        (iam.update_access_key, {"UserName": "ada", "AccessKeyId": "A" * 16, "Status": "Perhaps"}, "ValidationError", 400, "1 validation error detected: Value 'Perhaps' at 'status' failed to satisfy constraint: Member must satisfy enum value set: [Active, Inactive, Expired]"),
        (sts.assume_role, {"RoleArn": f"arn:aws:iam::{account}:role/reader", "RoleSessionName": "a b"}, "ValidationError", 400, f"1 validation error detected: Value 'a b' at 'roleSessionName' failed to satisfy constraint: {SESSION}"),
        (sts.assume_role, {"RoleArn": "twenty-characters-no-arn", "RoleSessionName": "ab"}, "ValidationError", 400, "twenty-characters-no-arn is invalid"),
        (sts.assume_role, {"RoleArn": f"arn:aws:iam::{account}:role/reader", "RoleSessionName": "ab", "Tags": tags("a", "A")}, "InvalidParameterValue", 400, TWICE),
        (sts.assume_role, {"RoleArn": f"arn:aws:iam::{account}:role/reader", "RoleSessionName": "ab", "TransitiveTagKeys": ["a"]}, "InvalidParameterValue", 400, "The specified transitive tag key must be included in the requested tags."),
    ]


def answered(call, parameters: dict) -> tuple[str, int, str]:
    try:
        call(**parameters)
    except botocore.exceptions.ClientError as error:
        found = error.response["Error"]
        return found["Code"], error.response["ResponseMetadata"]["HTTPStatusCode"], found.get("Message", "")
    return "", 200, "it succeeds"


def members(iam, of: dict[str, str]) -> list[str]:
    """What successful answers have and do not have."""
    wrong = []

    def check(name: str, holds: bool, found) -> None:
        if not holds:
            wrong.append(f"{name}: {found}")

    role = iam.create_role(RoleName="fresh", AssumeRolePolicyDocument=TRUST)["Role"]
    check("CreateRole has too much", not {"MaxSessionDuration", "RoleLastUsed", "Description"} & role.keys(), role)
    role = iam.get_role(RoleName="fresh")["Role"]
    check("GetRole", role.get("MaxSessionDuration") == 3600 and role.get("RoleLastUsed") == {}, role)
    iam.put_role_permissions_boundary(RoleName="fresh", PermissionsBoundary=of["policy"])
    boundary = iam.get_role(RoleName="fresh")["Role"]["PermissionsBoundary"]
    check("a boundary", boundary == {"PermissionsBoundaryType": "Policy", "PermissionsBoundaryArn": of["policy"]}, boundary)
    listed = iam.list_service_specific_credentials(UserName="codecommit")
    check("ListServiceSpecificCredentials", "IsTruncated" not in listed, listed)
    one = listed["ServiceSpecificCredentials"][0]["ServiceSpecificCredentialId"]
    iam.update_service_specific_credential(UserName="codecommit", ServiceSpecificCredentialId=one, Status="Inactive")
    status = iam.list_service_specific_credentials(UserName="codecommit")["ServiceSpecificCredentials"][0]["Status"]
    check("the status of a credential", status == "Inactive", status)
    made = iam.create_policy(PolicyName="bare", PolicyDocument=READS, Description="said once")["Policy"]
    check("CreatePolicy has too much", not {"Description", "Tags"} & made.keys(), made)
    found = iam.get_policy(PolicyArn=made["Arn"])["Policy"]
    check("GetPolicy", found.get("Tags") == [] and found.get("Description") == "said once", found)
    device = iam.create_virtual_mfa_device(VirtualMFADeviceName="phone", Path="/office/")["VirtualMFADevice"]["SerialNumber"]
    check("a device under another path", device.endswith(":mfa/office/phone"), device)
    iam.delete_virtual_mfa_device(SerialNumber=device)
    left = [one["SerialNumber"].split(":")[-1] for one in iam.list_virtual_mfa_devices(AssignmentStatus="Unassigned")["VirtualMFADevices"]]
    check("the device of the same name", left == ["mfa/phone"], left)
    url = "https://example.eu.auth0.com/"
    provider = iam.create_open_id_connect_provider(Url=url, ClientIDList=["a"])["OpenIDConnectProviderArn"]
    kept = iam.get_open_id_connect_provider(OpenIDConnectProviderArn=provider)["Url"]
    check("the last slash of an issuer", provider.endswith(".com/") and kept == "example.eu.auth0.com/", (provider, kept))
    for _ in range(2):
        iam.delete_open_id_connect_provider(OpenIDConnectProviderArn=provider)
    names = {policy["PolicyName"] for policy in iam.list_policies(MaxItems=1000)["Policies"]}
    check("ListPolicies without a scope", {"reads", "AdministratorAccess"} <= names, len(names))
    while iam.generate_credential_report()["State"] != "COMPLETE":
        pass
    report = iam.get_credential_report()["Content"].decode()
    check("the credential report", "true" in report and "TRUE" not in report and "True" not in report, report[:300])
    return wrong


def forms_of_sts(cluster: Cluster, of: dict) -> list[str]:
    """STS answers as JSON where it is asked to, for pages of other origins, and to signatures for `us-east-1`."""
    endpoint, context = cluster.endpoint("n1")["aws"], ssl.create_default_context(cafile=cluster.profile["ca"])
    body = "Action=GetCallerIdentity&Version=2011-06-15"
    wrong = []

    def ask(method: str, headers: dict, keys=of["keys"], data=body):
        request = AWSRequest(method, f"{endpoint}/", headers | {"Content-Type": "application/x-www-form-urlencoded"}, data)
        if keys:
            SigV4Auth(Credentials(*keys), "sts", "us-east-1").add_auth(request)
        sent = urllib.request.Request(request.url, data and data.encode(), dict(request.headers), method=method)
        try:
            return urllib.request.urlopen(sent, context=context)
        except urllib.error.HTTPError as error:
            return error

    answer = ask("POST", {"Accept": "application/json"})
    said = json.loads(answer.read())["GetCallerIdentityResponse"]
    if said["GetCallerIdentityResult"]["Arn"] != f"arn:aws:iam::{of['account']}:user/caller" or not said["ResponseMetadata"]["RequestId"]:
        wrong.append(f"JSON of STS: {said}")
    if answer.headers["Content-Type"] != "application/json" or answer.headers["Access-Control-Allow-Origin"] != "*":
        wrong.append(f"headers of STS: {answer.headers}")
    refusal = json.loads(ask("POST", {"Accept": "application/json"}, keys=(of["keys"][0], "wrong")).read())
    if refusal["Error"]["Code"] != "SignatureDoesNotMatch":
        wrong.append(f"a refusal of STS: {refusal}")
    asked = ask("OPTIONS", {"Origin": "https://example.com", "Access-Control-Request-Method": "POST"}, keys=None, data=None)
    if asked.status != 200 or "authorization" not in asked.headers["Access-Control-Allow-Headers"]:
        wrong.append(f"what a browser asks first: {asked.status} {asked.headers}")
    return wrong


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        process = started(sys.argv[1], folder)
        try:
            cluster = Cluster(f"{folder}/profile.toml")
            iam = cluster.client("iam", path="/read-your-writes")
            of = prepare(iam)
            sts = cluster.client("sts", keys=of["keys"])
            wrong, tried = [], rows(iam, sts, of) + more_rows(cluster, iam, sts)
            for call, parameters, *expected in tried:
                code, status, sentence = answered(call, parameters)
                same = sentence == expected[2] or sentence.startswith(f"{expected[2]} ")
                if [code, status] != expected[:2] or not same:
                    wrong.append(f"{call.__name__} {parameters}\n  AWS: {expected}\n  we:  {[code, status, sentence]}")
            wrong += members(iam, of) + forms_of_sts(cluster, of)
            presigned(cluster, sts)
            raised_quotas(sys.argv[1], folder)
            hardware_tokens(sys.argv[1], f"{folder}/profile.toml")
        finally:
            process.terminate()
            process.wait(60)
    print("\n".join(wrong))
    print(f"{len(tried)} answers of AWS, {len(wrong)} differ")
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
