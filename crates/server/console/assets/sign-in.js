// The script of the sign-in pages.

import { clearOnSignOut, removeExpired, takeSubmission } from "./draft-store.js";

// A form that led to a sign-in page was not saved, so its draft stays.
takeSubmission();
removeExpired();
clearOnSignOut();

// The server fills in the "Switch role" form from the URL, so the URL serves as its draft.
if (location.pathname === "/switchrole") {
  addEventListener("input", ({ target }) => {
    const address = new URL(location.href);
    address.searchParams.set(target.name, target.value);
    history.replaceState(null, "", address);
  });
}

function requestPasskey(kind, options) {
  return kind === "create"
    ? navigator.credentials.create({ publicKey: PublicKeyCredential.parseCreationOptionsFromJSON(options) })
    : navigator.credentials.get({ publicKey: PublicKeyCredential.parseRequestOptionsFromJSON(options) });
}

const ERROR_MESSAGES = {
  NotAllowedError: "No passkey was provided. Try again or use another method.",
  InvalidStateError: "This device already has a passkey for this user.",
};

// Runs a WebAuthn ceremony and submits the resulting credential with the form.
for (const form of document.querySelectorAll("form[data-passkey]")) {
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const field = form.elements.credential;
    try {
      field.value = JSON.stringify(await requestPasskey(form.dataset.passkey, JSON.parse(field.dataset.options)));
      form.submit();
    } catch (error) {
      const alert = form.querySelector("[role=alert]");
      alert.textContent = ERROR_MESSAGES[error.name] ?? "This browser can’t use passkeys here. Try updating it.";
      alert.hidden = false;
    }
  });
}
