"""Registers a passkey without a browser."""

import base64
import hashlib
import html
import json
import re
import secrets

from cryptography.hazmat.primitives.asymmetric import ec

from support.sign_in import Browser, Page

# User present, user verified, and attested credential data included (WebAuthn, section 6.1).
FLAGS = b"\x45"


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def attestation_object(relying_party: str, credential_id: bytes) -> bytes:
    """Returns the CBOR of a `none` attestation for a new ES256 key."""
    point = ec.generate_private_key(ec.SECP256R1()).public_key().public_numbers()
    x, y = (coordinate.to_bytes(32, "big") for coordinate in (point.x, point.y))
    cose_key = b"\xa5\x01\x02\x03\x26\x20\x01\x21\x58\x20" + x + b"\x22\x58\x20" + y
    counter, aaguid, length = bytes(4), bytes(16), len(credential_id).to_bytes(2, "big")
    data = hashlib.sha256(relying_party.encode()).digest() + FLAGS + counter
    data += aaguid + length + credential_id + cose_key
    return b"\xa3\x63fmt\x64none\x67attStmt\xa0\x68authData\x58" + bytes([len(data)]) + data


def passkey_form(browser: Browser, page: Page) -> dict:
    """Fills in the passkey registration form of `page`. The private key is discarded."""
    options = json.loads(html.unescape(re.search('data-options="(.*?)"', page.text)[1]))
    client = {"type": "webauthn.create", "challenge": options["challenge"], "origin": browser.url}
    credential_id = secrets.token_bytes(16)
    credential = {
        "type": "public-key",
        "id": base64url(credential_id),
        "rawId": base64url(credential_id),
        "response": {
            "attestationObject": base64url(attestation_object(options["rp"]["id"], credential_id)),
            "clientDataJSON": base64url(json.dumps(client).encode()),
        },
    }
    return page.hidden | {"label": "blue key", "credential": json.dumps(credential)}


def add_passkey(browser: Browser) -> None:
    """Adds a passkey for the signed-in user."""
    page = browser.send("/me/passkey", passkey_form(browser, browser.send("/me/passkey")))
    assert page.status == 303, page
