"""Unmodified clients with a token file as a pipeline writes it: `echo $TOKEN > file`."""

import contextlib
import subprocess

import pytest

from support.gateway import policy
from support.identity_providers import OidcIssuer, federated_trust
from support.tools import free_port, require

CONTENT = "the object's content"


@pytest.fixture(scope="module")
def pipeline(gateway, shared_tenant):
    """An issuer, a role that trusts it, and the path of an object that the role can read."""
    iam, bucket = shared_tenant.iam, gateway.create_bucket(shared_tenant.root)
    gateway.store.put(bucket, "object", CONTENT.encode())
    with contextlib.closing(OidcIssuer()) as issuer:
        issuer.add("one", "ES256")
        provider = iam.create_open_id_connect_provider(Url=issuer.url, ClientIDList=["tide"])
        condition = {"StringEquals": {f"{issuer.name}:aud": "tide"}}
        trust = federated_trust(
            provider["OpenIDConnectProviderArn"], "sts:AssumeRoleWithWebIdentity", condition
        )
        role = iam.create_role(RoleName="pipeline", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
        document = policy({"Action": "s3:*"})
        iam.put_role_policy(RoleName="pipeline", PolicyName="Own", PolicyDocument=document)
        yield issuer, role, f"{bucket}/object"


@pytest.mark.parametrize("client", ["aws", "aws2", "rclone", "mc"])
def test_token_file_can_end_with_a_newline(gateway, shared_tenant, pipeline, tmp_path, client):
    require(client)
    issuer, role, path = pipeline
    file = tmp_path / "token"
    file.write_text(issuer.token() + "\n")
    env = gateway.environment(shared_tenant.root, HOME=str(tmp_path))
    del env["AWS_ACCESS_KEY_ID"], env["AWS_SECRET_ACCESS_KEY"]
    # A client that ignores the endpoint must not reach AWS.
    env |= {"AWS_ENDPOINT_URL_STS": gateway.url, "HTTPS_PROXY": f"http://127.0.0.1:{free_port()}"}
    if client == "mc":
        args = ["cat", f"store/{path}"]
        env |= {
            "MC_HOST_store": gateway.url,
            "MC_STS_ENDPOINT_store": gateway.url,
            "MC_WEB_IDENTITY_TOKEN_FILE_store": str(file),
            "MC_ROLE_ARN_store": role,
            "MC_ROLE_SESSION_NAME_store": "job",
            "MC_UPDATE": "off",
        }
    else:
        args = ["s3", "cp", f"s3://{path}", "-"]
        env |= {"AWS_WEB_IDENTITY_TOKEN_FILE": str(file), "AWS_ROLE_ARN": role}
    if client == "rclone":
        args = ["--s3-provider=Other", "--s3-env-auth", f"--s3-endpoint={gateway.url}"]
        args += ["--retries=1", "--low-level-retries=1", "cat", f":s3:{path}"]
    result = subprocess.run([client, *args], env=env, capture_output=True, text=True)
    assert result.returncode == 0 and result.stdout.endswith(CONTENT), result
