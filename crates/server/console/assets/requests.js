// Fetches pages in the background, and tells the user when that fails.

import { all, create, one, sleep } from './dom.js';

export const TYPING_PAUSE_MS = 150;
const POLL_TIMEOUT_MS = 5000;
const REQUEST_TIMEOUT_MS = 30000;

// The browser no longer acts as the identity that this page was rendered for.
export class SessionChanged extends Error {
  constructor(message, linkText) {
    super(message);
    this.linkText = linkText;
  }
}

function errorOf({ status, response, responseURL }) {
  const identity = response?.body?.dataset.identity;
  if (identity && identity !== document.body.dataset.identity) {
    return new SessionChanged(
      'This page belongs to a user or role that you are no longer using.', 'Reload the page');
  }
  if (responseURL && new URL(responseURL).pathname === '/signin') {
    return new SessionChanged('You have been signed out.', 'Sign in and return to this page');
  }
  return status === 200 && response && one('#staleness', response) ? null : new Error(`status ${status}`);
}

// XMLHttpRequest parses the document, so no markup is built from strings and Trusted Types can
// forbid that entirely. A passive request does not keep the session alive.
export function load(address, { form, passive, isPoll, signal } = {}) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open(form ? 'POST' : 'GET', address);
    request.responseType = 'document';
    request.timeout = isPoll ? POLL_TIMEOUT_MS : REQUEST_TIMEOUT_MS;
    if (passive) request.setRequestHeader('x-tidegate-passive', '1');
    request.onloadend = () => {
      const error = errorOf(request);
      if (error) reject(error);
      else resolve(request.response);
    };
    signal?.addEventListener('abort', () => request.abort());
    request.send(form);
  });
}

export function warn(error) {
  const link = () => create('a', { href: location.origin + location.pathname + location.search }, error.linkText);
  const parts = error instanceof SessionChanged
    ? [`${error.message} `, link()]
    : ['The node is not responding. This page may be stale.'];
  const warning = create('p', { className: 'banner-warning' }, ...parts);
  if (one('#warning').textContent === warning.textContent) return;
  one('#warning').replaceChildren(warning);
  one('#staleness').textContent = `Staleness unknown since ${new Date().toLocaleTimeString()}`;
  for (const age of all('[data-age]')) age.textContent = 'staleness unknown';
}

// Sends a request after each pause in typing. Further input cancels it.
export function whileTyping(element, pause, request, show) {
  let latest;
  element.addEventListener('input', async () => {
    latest?.abort();
    latest = new AbortController();
    const { signal } = latest;
    element.ariaBusy = 'true';
    await sleep(pause);
    if (signal.aborted) return;
    const page = await request(signal).catch((error) => signal.aborted || warn(error));
    if (signal.aborted) return;
    if (page) show(page);
    element.ariaBusy = null;
  });
}
