// Makes the pages live. Every page works without this file.
//
// The server draws all markup. This script fetches a page again and swaps the parts that are marked:
//   data-live     every second or two, from /live
//   data-follows  after a node has got a change
//   data-result   while the person types

const TYPING_PAUSE_MS = 150;
const EDITING_PAUSE_MS = 700;
const ANSWER_WAIT_MS = 30000;
const TRAVEL_MS = 2500;
const TRAY_MS = 7000;
// A change reaches the audit trail later than the view, so a page looks again some times.
const LOOKS_AFTER_CHANGE = 3;
// Each look is a read in the audit trail. A cluster that never rests gets one in this time.
const BUSY_PAUSE_MS = 5000;
const QUICK_LOOKS = 6;

const one = (selector, root = document) => root.querySelector(selector);
const all = (selector, root = document) => [...root.querySelectorAll(selector)];
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

class SignedOut extends Error {}

// XMLHttpRequest parses a document itself, so no string becomes markup here and Trusted Types can
// forbid that altogether. A passive request does not keep the session alive.
function load(address, { form, passive, signal } = {}) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open(form ? 'POST' : 'GET', address);
    request.responseType = 'document';
    request.timeout = passive ? BUSY_PAUSE_MS : ANSWER_WAIT_MS;
    if (passive) request.setRequestHeader('x-tidegate-passive', '1');
    request.onloadend = () => {
      if (request.status !== 200) reject(new Error(`status ${request.status}`));
      else if (!one('#seen', request.response)) reject(new SignedOut());
      else resolve(request.response);
    };
    signal?.addEventListener('abort', () => request.abort());
    request.send(form);
  });
}

// Touches only the parts that differ, so that the focus and a screen reader keep their places.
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
  warning.className = 'hatched';
  warning.textContent = error instanceof SignedOut
    ? 'You are signed out. Copy what you have typed, and load the page again.'
    : 'The node does not answer. This page may be old.';
  if (one('#warning').textContent === warning.textContent) return;
  one('#warning').replaceChildren(warning);
  one('#seen').textContent = `Age unknown since ${new Date().toLocaleTimeString()}`;
  for (const age of all('[data-age]')) age.textContent = 'age unknown';
}

// Asks after each pause in typing. Later typing gives the question up.
function whileTyping(element, pause, ask, show) {
  let latest;
  element.addEventListener('input', async () => {
    latest?.abort();
    latest = new AbortController();
    const { signal } = latest;
    element.ariaBusy = 'true';
    await sleep(pause);
    if (signal.aborted) return;
    const page = await ask(signal).catch((error) => signal.aborted || warn(error));
    if (!page || signal.aborted) return;
    show(page);
    element.ariaBusy = null;
  });
}

const fieldsOf = (form, button) => new URLSearchParams(new FormData(form, button));

// Commands

function quoted(text) {
  // No quotes make these safe: see WITHHELD in command.rs.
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
  const words = [...button.previousElementSibling.childNodes].filter((word) => !word.hidden);
  const written = navigator.clipboard.writeText(words.map((word) => word.textContent).join(''));
  button.textContent = await written.then(() => 'Copied', () => 'Not copied');
  await sleep(1500);
  button.textContent = 'Copy';
}

// Forms

function startForms() {
  for (const form of all('form')) {
    updateCommands(form);
    form.addEventListener('input', () => updateCommands(form));
  }
  // Without script a dialog opens as a popover. A modal one keeps the focus inside, too.
  document.addEventListener('click', (event) => {
    if (event.target.matches('.copy')) copy(event.target);
    const dialog = event.target.popoverTargetElement;
    if (!(dialog instanceof HTMLDialogElement)) return;
    event.preventDefault();
    if (dialog.open) dialog.close();
    else dialog.showModal();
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

// The editor

// Numbers the lines, and moves each finding beside its line as far as the one above leaves room.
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
  // Findings are quick, and must not wait for the comparison.
  const lint = (signal) => load(location.href, { form: `${fieldsOf(form)}&findings_only=1`, signal });
  whileTyping(one('#draft'), TYPING_PAUSE_MS, lint, (page) => {
    swap(page, '#findings');
    layOutEditor();
  });
  whileTyping(form, EDITING_PAUSE_MS, check, show);
  form.addEventListener('input', layOutEditor);
  // The answer for an earlier text must not stand beside "Save".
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

// The map

let travelStart = -Infinity;

// Lets the water spread from the shore. A region lights up when the edge reaches it.
function drawTravel() {
  const share = Math.min(1, (performance.now() - travelStart) / TRAVEL_MS);
  for (const sea of all('.sea')) {
    const water = one('.water', sea);
    const shore = one('.shore', sea).r.baseVal.value;
    water.dataset.full ??= water.r.baseVal.value;
    const edge = shore + (water.dataset.full - shore) * share;
    water.setAttribute('r', edge);
    for (const spot of all('[data-radius]', sea)) {
      spot.classList.toggle('ahead', spot.dataset.radius > edge);
    }
  }
  if (share < 1) requestAnimationFrame(drawTravel);
}

function travel() {
  if (matchMedia('(prefers-reduced-motion: reduce)').matches) return;
  travelStart = performance.now();
  drawTravel();
}

// Staying fresh

const following = {
  stamp: document.body.dataset.stamp,
  looksLeft: one('#tray p, #map, .reach .stale') ? LOOKS_AFTER_CHANGE : 0,
  looksInRow: 0,
  lastLook: 0,
};

async function follow(stamp) {
  if (stamp !== following.stamp) Object.assign(following, { stamp, looksLeft: LOOKS_AFTER_CHANGE });
  if (following.looksLeft === 0) {
    following.looksInRow = 0;
    return;
  }
  const isBusy = following.looksInRow >= QUICK_LOOKS;
  if (isBusy && performance.now() - following.lastLook < BUSY_PAUSE_MS) return;
  following.looksLeft -= 1;
  following.looksInRow += 1;
  following.lastLook = performance.now();
  const shown = () => one('[data-change]')?.dataset.change;
  const before = shown();
  swap(await load(location.href, { passive: true }), '[data-follows]');
  if (shown() !== before) travel();
}

async function stayFresh() {
  const address = new URL(location.href);
  let saved = address.searchParams.get('saved') ?? '';
  // Loading the page again must neither say "Saved" nor post a form a second time.
  address.searchParams.delete('saved');
  history.replaceState(null, '', address);
  const isMap = Boolean(one('#map'));
  const followsAlways = isMap || one('.reach');
  for (;;) {
    await sleep(isMap || saved ? 1000 : 2000);
    if (document.hidden) continue;
    const isTrayOver = one('#tray .done') && !one('#tray').matches(':hover, :focus-within');
    if (isTrayOver && performance.now() > TRAY_MS) saved = '';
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
  one('#replay').addEventListener('click', travel);
  travel();
}
stayFresh();
