// Asks the browser for a passkey, and posts its answer with the form.
"use strict";

function askForPasskey(kind, options) {
  return kind === "create"
    ? navigator.credentials.create({ publicKey: PublicKeyCredential.parseCreationOptionsFromJSON(options) })
    : navigator.credentials.get({ publicKey: PublicKeyCredential.parseRequestOptionsFromJSON(options) });
}

const PROBLEMS = {
  NotAllowedError: "No passkey was given. Try again, or choose another way.",
  InvalidStateError: "This device has a passkey for you already.",
};

for (const form of document.querySelectorAll("form[data-passkey]")) {
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const field = form.elements.credential;
    try {
      field.value = JSON.stringify(await askForPasskey(form.dataset.passkey, JSON.parse(field.dataset.options)));
      form.submit();
    } catch (error) {
      const alert = form.querySelector("[role=alert]");
      alert.textContent = PROBLEMS[error.name] ?? "This browser can’t use passkeys here. It may be too old.";
      alert.hidden = false;
    }
  });
}
