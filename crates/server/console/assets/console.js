// Adds live updates. Every page also works without this script.
//
// The server renders all markup. This script refetches pages and swaps in the marked elements:
//   data-live     every second or two, from /live
//   data-follows  after a node receives a change
//   data-result   while the user types

import { all, fieldsOf, one, sleep, swap } from './dom.js';
import { startDrafts } from './drafts.js';
import { startEditor } from './editor.js';
import { SessionChanged, TYPING_PAUSE_MS, load, warn, whileTyping } from './requests.js';

const ANIMATION_MS = 2500;
const TOAST_MS = 7000;
// The audit log lags behind the view, so refresh several times after a change.
const REFRESHES_AFTER_CHANGE = 3;
// Each refresh queries the audit log, so a busy cluster is refreshed at most this often.
const BUSY_PAUSE_MS = 5000;
const MAX_QUICK_REFRESHES = 6;

// Commands

function quoted(text) {
  // A stricter form of `argument` in the base crate's shell.rs, for values that are being typed.
  if (/^-|fileb?:\/\/|[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\\]/u.test(text)) return '"${VALUE:?type it yourself}"';
  return /^(?!=)[\w@+=:,./-]*$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

function updateCommands(form) {
  const fields = fieldsOf(form);
  for (const word of all('[data-field]', form)) {
    const { field, prefix } = word.dataset;
    word.hidden = !fields.get(field);
    if (prefix) word.textContent = prefix + quoted(fields.get(field) ?? '');
  }
  for (const command of all('[data-only-with]', form)) {
    command.hidden = !fields.get(command.dataset.onlyWith);
  }
}

async function copy(button) {
  const parts = [...button.previousElementSibling.childNodes].filter((word) => !word.hidden);
  const written = navigator.clipboard.writeText(parts.map((word) => word.textContent).join(''));
  button.textContent = await written.then(() => 'Copied', () => 'Copy failed');
  await sleep(1500);
  button.textContent = 'Copy';
}

// Forms

function startForms() {
  for (const form of all('form')) {
    updateCommands(form);
    form.addEventListener('input', () => updateCommands(form));
  }
  // Without JavaScript, dialogs open as popovers. Opening them as modals also traps focus.
  document.addEventListener('click', (event) => {
    if (event.target.matches('.copy')) copy(event.target);
    const dialog = event.target.popoverTargetElement;
    if (!(dialog instanceof HTMLDialogElement)) return;
    event.preventDefault();
    if (dialog.open) dialog.close();
    else dialog.showModal();
  });
  document.addEventListener('change', ({ target }) => {
    if (!target.matches('[data-select-all]')) return;
    for (const box of all('td [type=checkbox]', target.form)) box.checked = target.checked;
  });
  one('dialog[data-failed]')?.showModal();
  for (const input of all('[data-suggest]')) {
    const query = () => new URLSearchParams({ kind: input.dataset.suggest, q: input.value });
    whileTyping(input, TYPING_PAUSE_MS, () => load(`/suggestions?${query()}`), (page) => {
      input.list.replaceChildren(...all('option', page));
    });
  }
  for (const form of all('[data-search]')) {
    const search = () => {
      // The URL keeps the filters even if the request fails.
      history.replaceState(null, '', `?${fieldsOf(form)}`);
      return load(location.href);
    };
    whileTyping(form, TYPING_PAUSE_MS, search, (page) => swap(page, '[data-result]'));
  }
}

// Propagation diagram

let animationStart = -Infinity;

// Expands the wavefront from the home circle. A region lights up when the wavefront reaches it.
function drawFrame() {
  const progress = Math.min(1, (performance.now() - animationStart) / ANIMATION_MS);
  for (const diagram of all('.diagram')) {
    const wavefront = one('.wavefront', diagram);
    const homeRadius = one('.home-circle', diagram).r.baseVal.value;
    wavefront.dataset.full ??= wavefront.r.baseVal.value;
    const edge = homeRadius + (wavefront.dataset.full - homeRadius) * progress;
    wavefront.setAttribute('r', edge);
    for (const marker of all('[data-radius]', diagram)) {
      marker.classList.toggle('ahead', marker.dataset.radius > edge);
    }
  }
  if (progress < 1) requestAnimationFrame(drawFrame);
}

function animate() {
  if (matchMedia('(prefers-reduced-motion: reduce)').matches) return;
  animationStart = performance.now();
  drawFrame();
}

// Live updates

const following = {
  stamp: document.body.dataset.stamp,
  refreshesLeft: one('#toast p, #map, .node-status .status-warning') ? REFRESHES_AFTER_CHANGE : 0,
  consecutiveRefreshes: 0,
  lastRefresh: 0,
};

async function follow(stamp) {
  if (stamp !== following.stamp) Object.assign(following, { stamp, refreshesLeft: REFRESHES_AFTER_CHANGE });
  if (following.refreshesLeft === 0) {
    following.consecutiveRefreshes = 0;
    return;
  }
  const isBusy = following.consecutiveRefreshes >= MAX_QUICK_REFRESHES;
  if (isBusy && performance.now() - following.lastRefresh < BUSY_PAUSE_MS) return;
  following.refreshesLeft -= 1;
  following.consecutiveRefreshes += 1;
  following.lastRefresh = performance.now();
  const shown = () => one('[data-change]')?.dataset.change;
  const before = shown();
  swap(await load(location.href, { passive: true, isPoll: true }), '[data-follows]');
  if (shown() !== before) animate();
}

// Resolves when the user comes back to this tab, possibly after signing in again in another one.
function userReturns() {
  const listeners = new AbortController();
  return new Promise((resolve) => {
    for (const type of ['focus', 'visibilitychange', 'input']) {
      addEventListener(type, resolve, { signal: listeners.signal });
    }
  }).then(() => listeners.abort());
}

async function pollForUpdates() {
  // Typing counts as activity: the next poll renews the session. It must not do so after a
  // submission, whose response may replace the cookie.
  let hasTyped = false;
  addEventListener('input', (event) => { hasTyped ||= event.isTrusted; });
  addEventListener('submit', (event) => { hasTyped &&= event.defaultPrevented; });
  const address = new URL(location.href);
  let saved = address.searchParams.get('saved') ?? '';
  // A reload must not show "Saved" again or resubmit a form.
  address.searchParams.delete('saved');
  history.replaceState(null, '', address);
  const isMap = Boolean(one('#map'));
  const followsAlways = isMap || one('.node-status');
  for (;;) {
    await sleep(isMap || saved ? 1000 : 2000);
    if (document.hidden) continue;
    const isToastDone = one('#toast .done') && !one('#toast').matches(':hover, :focus-within');
    if (isToastDone && performance.now() > TOAST_MS) saved = '';
    try {
      const passive = !hasTyped;
      hasTyped = false;
      const page = await load(`/live?${new URLSearchParams({ saved })}`, { passive, isPoll: true });
      swap(page, '[data-live]');
      for (const age of all('[data-age]')) {
        age.textContent = one(`[data-age="${age.dataset.age}"]`, page)?.textContent;
      }
      if (one('[data-follows]')) await follow(followsAlways ? page.body.dataset.stamp : following.stamp);
    } catch (error) {
      warn(error);
      if (error instanceof SessionChanged) await userReturns();
    }
  }
}

startForms();
if (one('#editor')) startEditor(one('#editor'));
startDrafts();
if (one('#map')) {
  one('#replay').addEventListener('click', animate);
  animate();
}
pollForUpdates();
