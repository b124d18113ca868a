// Keeps drafts in the browser's local storage. Each tab writes its own copy of a draft, so that tabs
// never overwrite each other's work.

const PREFIX = 'tidegate.draft.';
// Changes with every sign-out.
const SIGN_OUT_KEY = 'tidegate.sign-out';
// These two are in session storage, which belongs to one tab.
const TAB_KEY = 'tidegate.tab';
const SUBMISSION_KEY = 'tidegate.submission';

const LIFETIME_MS = 24 * 60 * 60 * 1000;
const DRAFTS_MAX = 50;
const DRAFT_CHARS_MAX = 256 * 1024;

// Storage can be disabled, full or corrupt. Returns undefined in those cases.
function attempt(operation) {
  try {
    return operation();
  } catch {
    return undefined;
  }
}

function take(key) {
  const value = attempt(() => JSON.parse(sessionStorage.getItem(key)));
  attempt(() => sessionStorage.removeItem(key));
  return value;
}

const put = (key, value) => attempt(() => sessionStorage.setItem(key, JSON.stringify(value)));
const keys = () => attempt(() => Object.keys(localStorage).filter((key) => key.startsWith(PREFIX))) ?? [];

// A duplicated tab inherits session storage, so the ID is stored only between two pages.
export const tab = take(TAB_KEY) ?? crypto.getRandomValues(new Uint32Array(2)).join('-');
addEventListener('pagehide', () => put(TAB_KEY, tab));
addEventListener('pageshow', () => take(TAB_KEY));

export const keyOf = ({ owner, page, form }) => PREFIX + JSON.stringify([owner, page, form, tab]);
export const remove = (key) => attempt(() => localStorage.removeItem(key));
export const lastSignOut = () => attempt(() => localStorage.getItem(SIGN_OUT_KEY));

export function read(key) {
  const draft = attempt(() => JSON.parse(localStorage.getItem(key)));
  const isValid = Math.abs(Date.now() - draft?.time) < LIFETIME_MS && [draft.fields, draft.sources].every(Array.isArray);
  return isValid ? { ...draft, key } : null;
}

// Returns the drafts of all identities, newest first.
export const readAll = () => keys().map(read).filter(Boolean).sort((a, b) => b.time - a.time);

export function removeExpired() {
  const kept = new Set(readAll().slice(0, DRAFTS_MAX).map((draft) => draft.key));
  keys().filter((key) => !kept.has(key)).forEach(remove);
}

// Stores this tab's copy of a draft, and returns whether that succeeded.
export function write(draft) {
  const text = JSON.stringify({ ...draft, tab });
  const isStored = text.length <= DRAFT_CHARS_MAX && attempt(() => {
    localStorage.setItem(keyOf(draft), text);
    return true;
  });
  return Boolean(isStored);
}

// Removes a draft, and the copies that it was restored from unless they have changed since.
export function finish(key, sources = read(key)?.sources ?? []) {
  for (const source of sources) {
    if (read(source.key)?.time === source.time) remove(source.key);
  }
  remove(key);
}

// Passes a note about the submitted form to the tab's next page.
export const noteSubmission = (submission) => put(SUBMISSION_KEY, submission);
export const takeSubmission = () => take(SUBMISSION_KEY);

export function clearOnSignOut() {
  addEventListener('submit', ({ target }) => {
    if (target.getAttribute('action') !== '/signout') return;
    keys().forEach(remove);
    attempt(() => localStorage.setItem(SIGN_OUT_KEY, Date.now()));
  });
}
