"""A client of the AuthZEN API, and the policies of its certification scenario."""

import json

import requests
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from support.cluster import ACCOUNT, Profile

AUDIENCE = "tidegate-authzen"
BASE = "/authzen/records"
RECORDS = f"arn:aws:records::{ACCOUNT}:record/*"


def policy(*statements: dict) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


def grant(action, resource: str = RECORDS, **conditions) -> dict:
    statement = {"Effect": "Allow", "Action": action, "Resource": resource}
    return statement | ({"Condition": conditions} if conditions else {})


def evaluation(subject="alice", action="read", kind="user", **members) -> dict:
    """Returns a request about `record-1`. `members` are added to it, or replace its own."""
    return {
        "subject": {"type": kind, "id": subject},
        "action": {"name": action},
        "resource": {"type": "record", "id": "record-1"},
    } | members


def bearer_token(sts, audience=AUDIENCE, algorithm="ES384", seconds=900) -> str:
    response = sts.get_web_identity_token(
        Audience=[audience], SigningAlgorithm=algorithm, DurationSeconds=seconds
    )
    return response["WebIdentityToken"]


class Client:
    """Sends requests with a bearer token, with a signature by `keys`, or with neither."""

    def __init__(self, cluster: Profile, token=None, keys=None, node="n1"):
        endpoint = cluster.endpoint(node)
        self.url, self.region = endpoint["aws"], endpoint["region"]
        self.token, self.keys = token, keys
        self.http = requests.Session()
        self.http.verify, self.http.trust_env = cluster.profile["ca"], False

    def send(self, method: str, path: str, data=b"", headers=None) -> requests.Response:
        headers = {"Content-Type": "application/json"} | (headers or {})
        if self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        if self.keys:
            request = AWSRequest(method, self.url + path, headers, data)
            SigV4Auth(Credentials(*self.keys), "tidegate", self.region).add_auth(request)
            headers = dict(request.headers)
        return self.http.request(method, self.url + path, data=data, headers=headers)

    def post(self, body: dict, base=BASE, headers=None) -> requests.Response:
        endpoint = "evaluations" if "evaluations" in body else "evaluation"
        return self.send("POST", f"{base}/access/v1/{endpoint}", json.dumps(body).encode(), headers)

    def decide(self, body: dict, **options) -> bool | list[bool]:
        """Returns the decision, or those of a batch. Fails if any of them is an error."""
        response = self.post(body, **options)
        assert response.status_code == 200 and '"error"' not in response.text, response.text
        result = response.json()
        if "evaluations" in result:
            return [item["decision"] for item in result["evaluations"]]
        return result["decision"]


def create_user(iam, name: str, *statements: dict, **parameters) -> None:
    iam.create_user(UserName=name, **parameters)
    iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=policy(*statements))


def create_caller(cluster: Profile, name: str, managed="TidegateApplication") -> tuple[str, str]:
    """Creates a user that can get tokens and has a managed policy, and returns its access key."""
    iam = cluster.client("iam")
    create_user(iam, name, grant("sts:GetWebIdentityToken", "*"))
    iam.attach_user_policy(UserName=name, PolicyArn=f"arn:aws:iam::aws:policy/{managed}")
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return key["AccessKeyId"], key["SecretAccessKey"]


def create_scenario(iam) -> None:
    """Creates the two users of the certification scenario."""
    archived = {"aws:ResourceTag/status": "archived"}
    common = (
        grant("records:read"),
        grant("records:write", StringEquals=archived | {"aws:PrincipalTag/role": "admin"}),
    )
    create_user(
        iam,
        "alice",
        *common,
        grant("records:write", StringNotEquals=archived),
        grant("records:delete", Bool={"records:action/soft": "true"}),
        Path="/staff/",
    )
    create_user(iam, "bob", *common)
