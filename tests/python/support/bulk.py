"""Fills the operator's account quickly, for tests at scale."""

import concurrent.futures
import http.client
import ssl
import urllib.parse

import botocore.auth
import botocore.awsrequest
import botocore.credentials

from support.cluster import Profile

CLIENTS = 32


def call_all(cluster: Profile, action: str, forms: list[dict]) -> None:
    """Sends many requests without boto3, which would use more CPU than the cluster."""
    profile, url = cluster.profile, cluster.endpoint("n1")["aws"]
    signer = botocore.auth.SigV4Auth(
        botocore.credentials.Credentials(profile["access_key_id"], profile["secret_access_key"]),
        "iam",
        "us-east-1",
    )

    def client(index: int) -> None:
        connection = http.client.HTTPSConnection(
            url.removeprefix("https://"), context=ssl.create_default_context(cafile=profile["ca"])
        )
        for form in forms[index::CLIENTS]:
            body = urllib.parse.urlencode(
                {"Action": action, "Version": "2010-05-08"} | form
            ).encode()
            request = botocore.awsrequest.AWSRequest("POST", url, data=body)
            signer.add_auth(request)
            connection.request("POST", "/", body, dict(request.headers))
            response = connection.getresponse()
            text = response.read()
            assert response.status == 200, text

    with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(client, range(CLIENTS)))
