"""OpenID Connect and SAML identity providers that run in the test process."""

import base64
import datetime
import http.server
import json
import threading
import time
import typing

import jwt
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import NameOID
from lxml import etree
from signxml import SignatureConstructionMethod, XMLSigner


class OidcIssuer:
    """An OpenID Connect issuer with replaceable keys. `requests` lists the paths it served.

    Each has a URL that no earlier one had. The kernel reuses ports, and a shared cluster may still
    have a provider for an earlier issuer, or its keys in a cache.
    """

    used_ports: typing.ClassVar[set[int]] = set()

    def __init__(self):
        outer, self.keys, self.requests = self, {}, []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                outer.requests.append(self.path)
                pages = {"/.well-known/openid-configuration": outer.discovery, "/keys": outer.jwks}
                body = json.dumps(pages[self.path]()).encode()
                self.send_response(200)
                self.send_header("content-length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        while True:
            self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
            if self.server.server_port not in self.used_ports:
                break
            self.server.server_close()
        self.used_ports.add(self.server.server_port)
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        self.name = self.url.removeprefix("http://")
        threading.Thread(target=self.server.serve_forever, args=[0.01], daemon=True).start()

    def close(self):
        self.server.shutdown()
        self.server.server_close()

    def discovery(self):
        return {"issuer": self.url, "jwks_uri": f"{self.url}/keys"}

    def jwks(self):
        keys = []
        for kid, (algorithm, key) in self.keys.items():
            kind = {
                "R": jwt.algorithms.RSAAlgorithm,
                "P": jwt.algorithms.RSAAlgorithm,
                "E": jwt.algorithms.ECAlgorithm,
            }
            keys.append(
                json.loads(kind[algorithm[0]].to_jwk(key.public_key()))
                | {"kid": kid, "alg": algorithm, "use": "sig"}
            )
        return {"keys": keys}

    def add(self, kid, algorithm):
        curves = {"ES256": ec.SECP256R1, "ES384": ec.SECP384R1, "ES512": ec.SECP521R1}
        key = (
            ec.generate_private_key(curves[algorithm]())
            if algorithm in curves
            else rsa.generate_private_key(65537, 2048)
        )
        self.keys[kid] = (algorithm, key)

    def token(self, kid="one", key=None, **changes):
        now = int(time.time())
        claims = {
            "iss": self.url,
            "sub": "repo:acme/app",
            "aud": "tide",
            "iat": now,
            "exp": now + 600,
        } | changes
        algorithm, registered = self.keys.get(kid, ("RS256", key))
        claims = {name: value for name, value in claims.items() if value is not None}
        return jwt.encode(claims, key or registered, algorithm=algorithm, headers={"kid": kid})


def federated_trust(provider, actions, condition):
    statement = {
        "Effect": "Allow",
        "Principal": {"Federated": provider},
        "Action": actions,
        "Condition": condition,
    }
    return json.dumps({"Version": "2012-10-17", "Statement": statement})


RESPONSE = (
    '<samlp:Response xmlns:samlp="urn:oasis:names:tc:SAML:2.0:protocol" ID="_r" Version="2.0" '
    'IssueInstant="{now}" Destination="https://signin.aws.amazon.com/saml"><saml:Issuer '
    'xmlns:saml="urn:oasis:names:tc:SAML:2.0:assertion">urn:corp</saml:Issuer><samlp:Status>'
    '<samlp:StatusCode Value="urn:oasis:names:tc:SAML:2.0:status:Success"/>'
    "</samlp:Status>{assertion}</samlp:Response>"
)
ASSERTION = (
    '<saml:Assertion xmlns:saml="urn:oasis:names:tc:SAML:2.0:assertion" ID="{id}" Version="2.0" '
    'IssueInstant="{now}"><saml:Issuer>urn:corp</saml:Issuer><ds:Signature '
    'xmlns:ds="http://www.w3.org/2000/09/xmldsig#" Id="placeholder"/><saml:Subject><saml:NameID '
    'Format="urn:oasis:names:tc:SAML:2.0:nameid-format:persistent">{subject}</saml:NameID>'
    '<saml:SubjectConfirmation Method="urn:oasis:names:tc:SAML:2.0:cm:bearer">'
    '<saml:SubjectConfirmationData NotOnOrAfter="{later}" Recipient="{recipient}"/>'
    '</saml:SubjectConfirmation></saml:Subject><saml:Conditions NotBefore="{now}" '
    'NotOnOrAfter="{later}"><saml:AudienceRestriction><saml:Audience>{audience}</saml:Audience>'
    '</saml:AudienceRestriction></saml:Conditions><saml:AuthnStatement AuthnInstant="{now}"/>'
    "<saml:AttributeStatement>{attributes}</saml:AttributeStatement></saml:Assertion>"
)
METADATA = (
    '<EntityDescriptor xmlns="urn:oasis:names:tc:SAML:2.0:metadata" entityID="urn:corp">'
    '<IDPSSODescriptor protocolSupportEnumeration="urn:oasis:names:tc:SAML:2.0:protocol">'
    '<KeyDescriptor use="signing"><KeyInfo xmlns="http://www.w3.org/2000/09/xmldsig#"><X509Data>'
    "<X509Certificate>{der}</X509Certificate></X509Data></KeyInfo></KeyDescriptor>"
    '<SingleSignOnService Binding="urn:oasis:names:tc:SAML:2.0:bindings:HTTP-POST" '
    'Location="https://corp.example.com/sso"/></IDPSSODescriptor></EntityDescriptor>'
)
ATTRIBUTE = (
    '<saml:Attribute Name="{name}"><saml:AttributeValue>{value}</saml:AttributeValue>'
    "</saml:Attribute>"
)
TIMESTAMP = "%Y-%m-%dT%H:%M:%SZ"
ATTRIBUTE_PREFIX = "https://aws.amazon.com/SAML/Attributes/"


class SamlProvider:
    """A SAML identity provider that signs its responses with signxml."""

    def __init__(self):
        self.key = rsa.generate_private_key(65537, 2048)
        name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "corp")])
        start = datetime.datetime(2026, 1, 1)
        builder = (
            x509.CertificateBuilder()
            .subject_name(name)
            .issuer_name(name)
            .public_key(self.key.public_key())
            .serial_number(1)
        )
        self.certificate = (
            builder.not_valid_before(start)
            .not_valid_after(start + datetime.timedelta(days=9999))
            .sign(self.key, hashes.SHA256())
        )
        der = base64.b64encode(self.certificate.public_bytes(serialization.Encoding.DER)).decode()
        self.metadata = METADATA.format(der=der)

    def response(self, attributes, *, signed=True, age=0, more_attributes="", **changes):
        """`attributes` has the values of AWS's attributes, and `more_attributes` is XML."""
        at = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(seconds=age)
        fields = {
            "id": "_a",
            "now": at.strftime(TIMESTAMP),
            "later": (at + datetime.timedelta(seconds=300)).strftime(TIMESTAMP),
            "subject": "ada",
            "recipient": "https://signin.aws.amazon.com/saml",
            "audience": "urn:amazon:webservices",
            "attributes": "".join(
                ATTRIBUTE.format(name=ATTRIBUTE_PREFIX + name, value=value)
                for name, value in attributes.items()
            ),
        } | changes
        fields["attributes"] += more_attributes
        root = etree.fromstring(RESPONSE.format(assertion=ASSERTION.format(**fields), **fields))
        at = root.find(".//{urn:oasis:names:tc:SAML:2.0:assertion}Assertion")
        if not signed:
            at.remove(at.find("{http://www.w3.org/2000/09/xmldsig#}Signature"))
            return etree.tostring(root)
        signer = XMLSigner(
            method=SignatureConstructionMethod.enveloped,
            signature_algorithm="rsa-sha256",
            digest_algorithm="sha256",
            c14n_algorithm="http://www.w3.org/2001/10/xml-exc-c14n#",
        )
        private = self.key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        certificate = self.certificate.public_bytes(serialization.Encoding.PEM).decode()
        root.replace(
            at,
            signer.sign(
                at, key=private, cert=certificate, reference_uri=fields["id"], id_attribute="ID"
            ),
        )
        return etree.tostring(root)
