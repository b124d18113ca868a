"""Registers and uses passkeys without a browser."""

import base64
import hashlib
import html
import json
import re
import secrets

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec

from support.sign_in import Browser, Page

# The flags of authenticator data (WebAuthn, section 6.1).
PRESENT_AND_VERIFIED, BACKUP_ELIGIBLE, BACKED_UP, HAS_CREDENTIAL = 0x05, 0x08, 0x10, 0x40


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def ceremony_options(page: Page) -> dict:
    return json.loads(html.unescape(re.search('data-options="(.*?)"', page.text)[1]))


class Passkey:
    """An ES256 credential. Its authenticator reports the current `backup_flags` and `counter`."""

    def __init__(self, backup_flags: int = 0, counter: int = 0):
        self.backup_flags, self.counter = backup_flags, counter
        self.id, self.key = secrets.token_bytes(16), ec.generate_private_key(ec.SECP256R1())
        self.relying_party = self.user_handle = ""

    def authenticator_data(self, flags: int = 0) -> bytes:
        flags |= PRESENT_AND_VERIFIED | self.backup_flags
        digest = hashlib.sha256(self.relying_party.encode()).digest()
        return digest + bytes([flags]) + self.counter.to_bytes(4, "big")

    def attestation_object(self) -> bytes:
        """Returns the CBOR of a `none` attestation."""
        point = self.key.public_key().public_numbers()
        x, y = (coordinate.to_bytes(32, "big") for coordinate in (point.x, point.y))
        cose_key = b"\xa5\x01\x02\x03\x26\x20\x01\x21\x58\x20" + x + b"\x22\x58\x20" + y
        aaguid, length = bytes(16), len(self.id).to_bytes(2, "big")
        data = self.authenticator_data(HAS_CREDENTIAL) + aaguid + length + self.id + cose_key
        return b"\xa3\x63fmt\x64none\x67attStmt\xa0\x68authData\x58" + bytes([len(data)]) + data

    def credential(self, **response: str) -> str:
        ids = dict.fromkeys(("id", "rawId"), base64url(self.id))
        return json.dumps(ids | {"type": "public-key", "response": response})

    def can_sign_in(self, browser: Browser) -> bool:
        page = browser.send("/signin")
        client = client_data("webauthn.get", browser, page)
        data = self.authenticator_data()
        signature = self.key.sign(data + hashlib.sha256(client).digest(), ec.ECDSA(hashes.SHA256()))
        credential = self.credential(
            authenticatorData=base64url(data),
            clientDataJSON=base64url(client),
            signature=base64url(signature),
            userHandle=self.user_handle,
        )
        page = browser.send("/signin/passkey", page.hidden | {"credential": credential})
        assert page.status == 303 or "is incorrect" in page.text, page
        return page.status == 303


def client_data(kind: str, browser: Browser, page: Page) -> bytes:
    challenge = ceremony_options(page)["challenge"]
    return json.dumps({"type": kind, "challenge": challenge, "origin": browser.url}).encode()


def passkey_form(browser: Browser, page: Page, passkey: Passkey | None = None) -> dict:
    """Fills in the passkey registration form of `page`."""
    options, passkey = ceremony_options(page), passkey or Passkey()
    passkey.relying_party, passkey.user_handle = options["rp"]["id"], options["user"]["id"]
    credential = passkey.credential(
        attestationObject=base64url(passkey.attestation_object()),
        clientDataJSON=base64url(client_data("webauthn.create", browser, page)),
    )
    return page.hidden | {"label": "blue key", "credential": credential}


def add_passkey(browser: Browser, passkey: Passkey | None = None) -> None:
    """Adds a passkey for the signed-in user."""
    page = browser.send("/me/passkey", passkey_form(browser, browser.send("/me/passkey"), passkey))
    assert page.status == 303, page
