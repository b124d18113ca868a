"""The client side of the `aws login` protocol: OAuth with PKCE and DPoP."""

import base64
import hashlib
import json
import secrets
import time
import urllib.parse

import jwt
from cryptography.hazmat.primitives.asymmetric import ec

from support.sign_in import Browser, ConsoleCluster


class LoginClient:
    """The state of one `aws login`. A copy of it is equivalent to a stolen token cache."""

    CLIENT = "arn:aws:signin:::devtools/same-device"
    REDIRECT_URI = "http://127.0.0.1:9/oauth/callback"

    def __init__(self, browser: Browser):
        self.browser = browser
        self.verifier = secrets.token_hex(32)
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.code, self.tokens = "", {}

    def path(self, **other) -> str:
        challenge = base64.urlsafe_b64encode(hashlib.sha256(self.verifier.encode()).digest())[:43]
        query = {
            "response_type": "code",
            "client_id": self.CLIENT,
            "state": "s",
            "redirect_uri": self.REDIRECT_URI,
        }
        return "/v1/authorize?" + urllib.parse.urlencode(
            query | {"code_challenge": challenge, "code_challenge_method": "SHA-256"} | other
        )

    def consent(self) -> "LoginClient":
        page = self.browser.send(self.path())
        assert page.status == 200, page
        self.code = self.browser.send(
            self.path(), page.hidden | {"answer": "yes"}
        ).location.partition("code=")[2]
        return self

    def exchange(self, node: str, **grant) -> str:
        client = Browser(self.browser.cluster, node)
        header = {
            "typ": "dpop+jwt",
            "jwk": jwt.algorithms.ECAlgorithm.to_jwk(self.key.public_key(), as_dict=True),
        }
        proof = jwt.encode(
            {
                "htm": "POST",
                "htu": f"{client.url}/v1/token",
                "iat": int(time.time()),
                "jti": secrets.token_hex(),
            },
            self.key,
            "ES256",
            header,
        )
        response = json.loads(
            client.send(
                "/v1/token", json.dumps({"clientId": self.CLIENT} | grant), dpop=proof, origin=""
            ).text
        )
        self.tokens = self.tokens if "error" in response else response
        return response.get("error", "ok")

    @property
    def other_node(self) -> str:
        """A read replica, if the cluster has one."""
        return "n4" if "n4" in self.browser.cluster.node_names else "n1"

    def redeem(self, verifier: str = "") -> str:
        return self.exchange(
            self.other_node,
            grantType="authorization_code",
            code=self.code,
            codeVerifier=verifier or self.verifier,
            redirectUri=self.REDIRECT_URI,
        )

    def refresh(self, node: str = "n1") -> str:
        return self.exchange(
            node, grantType="refresh_token", refreshToken=self.tokens["refreshToken"]
        )

    def login(self) -> "LoginClient":
        assert self.consent().redeem() == "ok"
        return self

    def client(self, service: str):
        token = self.tokens["accessToken"]
        keys = (token["accessKeyId"], token["secretAccessKey"])
        return self.browser.cluster.client(
            service, self.other_node, "/strong", keys, token["sessionToken"]
        )


def session_client(cluster: ConsoleCluster, response: dict, service: str = "sts"):
    """Returns a strongly consistent client for the credentials in an STS response."""
    return cluster.client_for(service, response["Credentials"], path="/strong")
