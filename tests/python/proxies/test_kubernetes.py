"""Token reviews, sent directly and by a real Kubernetes API server."""

import base64
import datetime
import json
import subprocess
from unittest import mock

import pytest
import requests
from botocore.auth import SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from support.cluster import ACCOUNT, HOME_REGION
from support.kubernetes import api_server, kubectl
from support.proxies import (
    REPLICA,
    create_role,
    create_user,
    deactivate,
    decision_record,
    policy,
)
from support.tools import require
from support.wait import wait_until

ACCESS = {"Action": "eks:AccessKubernetesApi", "Resource": f"arn:aws:eks:*:{ACCOUNT}:cluster/prod"}
STS = {"Action": "sts:*", "Resource": "*"}
PATH = f"/kubernetes/{ACCOUNT}/prod"
QUERY = "Action=GetCallerIdentity&Version=2011-06-15"
V1 = "authentication.k8s.io/v1"


def presign(key, name="prod", query=QUERY, service="sts", region=HOME_REGION, minutes_ago=0) -> str:
    """Returns the URL that `aws eks get-token` would create. Its host does not exist."""
    credentials = Credentials(key["AccessKeyId"], key["SecretAccessKey"], key.get("SessionToken"))
    headers = {"x-k8s-aws-id": name} if name else {}
    request = AWSRequest("GET", f"https://sts.invalid/?{query}", headers)
    signed_at = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=minutes_ago)
    with mock.patch("botocore.auth.get_current_datetime", return_value=signed_at):
        SigV4QueryAuth(credentials, service, region, expires=60).add_auth(request)
    return request.url


def encode(url: str) -> str:
    return "k8s-aws-v1." + base64.urlsafe_b64encode(url.encode()).decode().rstrip("=")


def token(key, **options) -> str:
    return encode(presign(key, **options))


def send(cluster, body, path=PATH, node=REPLICA, method="POST") -> requests.Response:
    url = cluster.endpoint(node)["aws"] + path
    return requests.request(method, url, data=body, verify=cluster.profile["ca"])


def message(token: str, version=V1, **spec) -> str:
    return json.dumps(
        {"apiVersion": version, "kind": "TokenReview", "spec": {"token": token} | spec}
    )


def review(cluster, token: str, **options) -> dict:
    response = send(cluster, message(token), **options)
    assert response.status_code == 200, response.text
    return response.json()["status"]


def rejection(cluster, token: str, **options) -> str:
    status = review(cluster, token, **options)
    assert status == {"authenticated": False, "error": mock.ANY}
    return status["error"]


@pytest.fixture(scope="module")
def ada(iam):
    key = create_user(iam, ACCESS, STS)
    group = iam.create_group(GroupName="Developers", Path="/team/")["Group"]
    iam.add_user_to_group(GroupName="Developers", UserName=key["UserName"])
    return key | {"Group": group["Arn"]}


@pytest.mark.parametrize("node", ["n1", REPLICA])
@pytest.mark.parametrize("version", [V1, V1 + "beta1"])
def test_user_gets_its_arn_and_groups_but_no_audience(cluster, ada, node, version):
    response = send(cluster, message(token(ada), version, audiences=["vault"]), node=node).json()
    assert (response["apiVersion"], response["kind"]) == (version, "TokenReview")
    assert response["status"] == {"authenticated": True, "user": mock.ANY}
    user = response["status"]["user"]
    assert (user["username"], user["groups"]) == (ada["Arn"], [ada["Group"]])
    assert user["extra"]["tidegate.dev/staleness-ms"][0].isdigit()


def test_decision_is_recorded(cluster, ada):
    user = review(cluster, token(ada), node="n1", path="/strong" + PATH)["user"]
    record = decision_record(cluster, user["extra"]["tidegate.dev/decision-id"][0])
    assert record["userIdentity"]["arn"] == ada["Arn"]
    assert record["requestParameters"]["resource"] == f"arn:aws:eks::{ACCOUNT}:cluster/prod"


def test_session_cannot_choose_its_groups(cluster, iam, ada):
    role, sts = create_role(iam, ACCESS), cluster.client_for("sts", ada)
    tags = [{"Key": "groups", "Value": "system:masters"}]
    session = sts.assume_role(RoleArn=role, RoleSessionName="a,system", Tags=tags)
    user = review(cluster, token(session["Credentials"]))["user"]
    assert (user["username"], user["groups"]) == (session["AssumedRoleUser"]["Arn"], [role])

    narrowed = sts.assume_role(RoleArn=role, RoleSessionName="narrow", Policy=policy(STS))
    assert "not authorized" in rejection(cluster, token(narrowed["Credentials"]))
    federated = sts.get_federation_token(Name="admin", Policy=policy(ACCESS))
    assert "federated users" in rejection(cluster, token(federated["Credentials"]))


def test_token_is_bound_to_the_cluster_and_its_account(cluster, ada):
    other = f"/kubernetes/{ACCOUNT}/staging"
    assert "signature" in rejection(cluster, token(ada), path=other)
    assert "not authorized" in rejection(cluster, token(ada, name="staging"), path=other)
    account, (key_id, secret) = cluster.create_account("tenant")
    tenant = token({"AccessKeyId": key_id, "SecretAccessKey": secret})
    assert review(cluster, tenant, path=f"/kubernetes/{account}/prod")["authenticated"]
    assert "not in the cluster's account" in rejection(cluster, tenant)


def test_invalid_tokens_are_rejected(cluster, ada):
    url = presign(ada)
    cases = [
        ("", "not created by"),
        ("k8s-aws-v1.!", "HTTPS URL"),
        (encode(url.replace("https:", "http:")), "HTTPS URL"),
        (encode(url) + "A" * 40_000, "too long"),
        (encode(url + "&Action=GetCallerIdentity"), "not a presigned"),
        (token(ada, query=QUERY + "&RoleArn=a"), "not a presigned"),
        (token(ada, query="Action=GetSessionToken&Version=2011-06-15"), "not a presigned"),
        (token(ada, name=None), "does not cover a cluster name"),
        (encode(f"https://sts.invalid/?{QUERY}"), "malformed"),
        (encode(url.replace("sts.invalid", "other.invalid")), "signature"),
        (token(ada | {"SecretAccessKey": "wrong"}), "signature"),
        (token(ada, service="iam"), "correct service"),
        (token(ada, region="no_where"), "valid region"),
        (token(ada, minutes_ago=16), "expired"),
    ]
    assert review(cluster, token(ada, region="sa-east-1", minutes_ago=10))["authenticated"]
    assert review(cluster, token(ada) + "\r\n")["authenticated"]
    for invalid, expected in cases:
        assert expected in rejection(cluster, invalid), expected


def test_replica_without_a_cached_signing_key_reports_expiry(cluster, iam):
    user = create_user(iam, ACCESS)
    # The replica caches a signing key for each region.
    assert review(cluster, token(user))["authenticated"]
    assert "expired" in rejection(cluster, token(user, region="sa-east-1", minutes_ago=16))


def test_revocations_apply_to_existing_tokens(cluster, iam):
    first, second = create_user(iam, ACCESS), create_user(iam, ACCESS)
    tokens = token(first), token(second)
    assert all(review(cluster, valid)["authenticated"] for valid in tokens)
    deactivate(iam, first)
    assert "inactive" in rejection(cluster, tokens[0])
    cluster.tidegate("quarantine", "add", second["Arn"], "--reason", "test")
    assert "quarantine" in rejection(cluster, tokens[1])


def test_malformed_reviews_get_a_status(cluster, ada):
    valid = message(token(ada))
    bodies = ["", "[]", valid[:-1], valid + " " * 70_000, valid.replace("TokenReview", "Pod")]
    bodies += [message(token(ada), "v1"), message(7)]
    paths = ["/kubernetes/1/prod", f"/kubernetes/{ACCOUNT}", PATH + "/a", PATH + "*", PATH + ":a"]
    responses = [send(cluster, body) for body in bodies] + [send(cluster, valid, method="GET")]
    for response in responses + [send(cluster, valid, path=path) for path in paths]:
        assert (response.status_code, response.json()["kind"]) == (400, "Status")


def test_kubectl_signs_in_to_a_real_api_server(cluster, iam, ada, tmp_path, monkeypatch):
    require("aws2", "etcd", "kube-apiserver", "kubectl", "openssl")
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    monkeypatch.setenv("KUBECACHEDIR", str(tmp_path / "cache"))
    monkeypatch.setenv("no_proxy", "*")
    server = cluster.endpoint(REPLICA)["aws"] + PATH
    webhook = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [
            {
                "name": "tidegate",
                "cluster": {"server": server, "certificate-authority": cluster.profile["ca"]},
            }
        ],
        "contexts": [{"name": "tidegate", "context": {"cluster": "tidegate"}}],
        "current-context": "tidegate",
    }
    (tmp_path / "webhook").write_text(json.dumps(webhook))
    flags = f"--authentication-token-webhook-config-file={tmp_path}/webhook"

    def list_secrets(token: str) -> str:
        command = ["kubectl", f"--token={token}", "get", "--raw=/api/v1/secrets"]
        result = subprocess.run(command, capture_output=True, text=True)
        return result.stdout + result.stderr

    def review_for(**spec) -> dict:
        path = f"--raw=/apis/{V1}/tokenreviews"
        return json.loads(kubectl("create", path, "-f-", input=message(token(ada), **spec)))[
            "status"
        ]

    with api_server(tmp_path, flags, "--authorization-mode=RBAC"):
        kubectl(
            "config", "set-credentials", "ada", "--exec-command=aws2",
            "--exec-api-version=client.authentication.k8s.io/v1beta1",
            "--exec-arg=eks,get-token,--cluster-name,prod",
        )  # fmt: skip
        env = cluster.environment(
            (ada["AccessKeyId"], ada["SecretAccessKey"]), KUBECONFIG=str(tmp_path / "kubeconfig")
        )
        whoami = kubectl("--user=ada", "auth", "whoami", "--output=json", env=env)
        user = json.loads(whoami)["status"]["userInfo"]
        assert user["username"] == ada["Arn"]
        assert user["groups"] == [ada["Group"], "system:authenticated"]

        assert "Forbidden" in list_secrets(token(ada))
        binding = "developers", "--clusterrole=cluster-admin", f"--group={ada['Group']}"
        kubectl("create", "clusterrolebinding", *binding)
        wait_until(lambda: "SecretList" in list_secrets(token(ada)), "the binding takes effect")
        assert "must be logged in" in list_secrets(token(create_user(iam)))

        assert review_for()["authenticated"]
        assert not review_for(audiences=["vault"]).get("authenticated")
