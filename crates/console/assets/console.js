// Adds live updates. Every page also works without this script.
//
// The server renders all markup. This script refetches pages and swaps in the marked elements:
//   data-live     every second or two, from /live
//   data-follows  after a node receives a change
//   data-result   while the user types

const TYPING_PAUSE_MS = 150;
const EDITING_PAUSE_MS = 700;
const REQUEST_TIMEOUT_MS = 30000;
const ANIMATION_MS = 2500;
const TOAST_MS = 7000;
// The audit log lags behind the view, so refresh several times after a change.
const REFRESHES_AFTER_CHANGE = 3;
// Each refresh queries the audit log, so a busy cluster is refreshed at most this often.
const BUSY_PAUSE_MS = 5000;
const MAX_QUICK_REFRESHES = 6;

const one = (selector, root = document) => root.querySelector(selector);
const all = (selector, root = document) => [...root.querySelectorAll(selector)];
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

class SignedOut extends Error {}

// XMLHttpRequest parses the document, so no markup is built from strings and Trusted Types can
// forbid that entirely. A passive request does not keep the session alive.
function load(address, { form, passive, signal } = {}) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open(form ? 'POST' : 'GET', address);
    request.responseType = 'document';
    request.timeout = passive ? BUSY_PAUSE_MS : REQUEST_TIMEOUT_MS;
    if (passive) request.setRequestHeader('x-tidegate-passive', '1');
    request.onloadend = () => {
      if (request.status !== 200) reject(new Error(`status ${request.status}`));
      else if (!one('#staleness', request.response)) reject(new SignedOut());
      else resolve(request.response);
    };
    signal?.addEventListener('abort', () => request.abort());
    request.send(form);
  });
}

// Replaces only the elements that changed, to preserve focus and screen reader position.
function swap(page, selector) {
  for (const part of all(selector)) {
    const fresh = page.getElementById(part.id);
    if (!fresh || fresh.innerHTML === part.innerHTML) continue;
    const focused = all('a, button', part).indexOf(document.activeElement);
    part.replaceChildren(...fresh.childNodes);
    all('a, button', part)[focused]?.focus();
  }
}

function warn(error) {
  const warning = document.createElement('p');
  warning.className = 'banner-warning';
  warning.textContent = error instanceof SignedOut
    ? 'You have been signed out. Copy any unsaved text, then reload the page.'
    : 'The node is not responding. This page may be stale.';
  if (one('#warning').textContent === warning.textContent) return;
  one('#warning').replaceChildren(warning);
  one('#staleness').textContent = `Staleness unknown since ${new Date().toLocaleTimeString()}`;
  for (const age of all('[data-age]')) age.textContent = 'staleness unknown';
}

// Sends a request after each pause in typing. Further input cancels it.
function whileTyping(element, pause, request, show) {
  let latest;
  element.addEventListener('input', async () => {
    latest?.abort();
    latest = new AbortController();
    const { signal } = latest;
    element.ariaBusy = 'true';
    await sleep(pause);
    if (signal.aborted) return;
    const page = await request(signal).catch((error) => signal.aborted || warn(error));
    if (!page || signal.aborted) return;
    show(page);
    element.ariaBusy = null;
  });
}

const fieldsOf = (form, button) => new URLSearchParams(new FormData(form, button));

// Commands

function quoted(text) {
  // Quoting cannot make these safe. See UNSAFE_VALUE_PLACEHOLDER in command.rs.
  if (/^-|fileb?:\/\/|[\p{Cc}\\]/u.test(text)) return '"${VALUE:?type it yourself}"';
  return /^[\w@%+=:,./-]*$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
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
    whileTyping(form, TYPING_PAUSE_MS, () => load(`?${fieldsOf(form)}`), (page) => {
      swap(page, '[data-result]');
      history.replaceState(null, '', `?${fieldsOf(form)}`);
    });
  }
}

// Policy editor

// Numbers the lines, and aligns each finding with its line where there is room.
function layOutEditor() {
  const [draft, gutter] = [one('#draft'), one('#gutter')];
  const lines = draft.value.split('\n');
  draft.rows = lines.length + 1;
  gutter.replaceChildren(...lines.map(() => document.createElement('li')));
  for (const finding of all('#findings [data-line]')) {
    const line = gutter.children[finding.dataset.line - 1];
    line?.classList.add(finding.className);
    finding.style.marginTop = '0';
    if (line) finding.style.marginTop = `${Math.max(0, line.offsetTop - finding.offsetTop)}px`;
  }
}

function startEditor(form) {
  const check = (signal, button) => load(location.href, { form: fieldsOf(form, button), signal });
  const show = (page) => {
    swap(page, '[data-result]');
    layOutEditor();
  };
  // Linting is fast and must not wait for the impact analysis.
  const lint = (signal) => load(location.href, { form: `${fieldsOf(form)}&findings_only=1`, signal });
  whileTyping(one('#draft'), TYPING_PAUSE_MS, lint, (page) => {
    swap(page, '#findings');
    layOutEditor();
  });
  whileTyping(form, EDITING_PAUSE_MS, check, show);
  form.addEventListener('input', layOutEditor);
  // Never show results for an earlier draft next to the Save button.
  form.addEventListener('input', () => {
    one('#notes').replaceChildren();
    for (const list of all('#gains ul, #losses ul')) {
      list.replaceChildren(Object.assign(document.createElement('li'), { textContent: 'Not compared yet' }));
    }
  });
  form.addEventListener('submit', async (event) => {
    if (event.submitter.name === 'Action') return;
    event.preventDefault();
    const draft = one('#draft');
    const sent = draft.value;
    const page = await check(null, event.submitter).catch(warn);
    if (!page || draft.value !== sent) return;
    draft.value = one('#draft', page).value;
    draft.focus();
    show(page);
  });
  addEventListener('resize', layOutEditor);
  layOutEditor();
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
  swap(await load(location.href, { passive: true }), '[data-follows]');
  if (shown() !== before) animate();
}

async function pollForUpdates() {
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
      const page = await load(`/live?${new URLSearchParams({ saved })}`, { passive: true });
      swap(page, '[data-live]');
      for (const age of all('[data-age]')) {
        age.textContent = one(`[data-age="${age.dataset.age}"]`, page)?.textContent;
      }
      if (one('[data-follows]')) await follow(followsAlways ? page.body.dataset.stamp : following.stamp);
    } catch (error) {
      warn(error);
      if (error instanceof SignedOut) return;
    }
  }
}

startForms();
if (one('#editor')) startEditor(one('#editor'));
if (one('#map')) {
  one('#replay').addEventListener('click', animate);
  animate();
}
pollForUpdates();
