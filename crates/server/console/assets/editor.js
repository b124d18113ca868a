// The policy editor: a plain textarea with line numbers, highlighting and live findings.

import { startCompletion } from './completion.js';
import { all, create, fieldsOf, one, replaceText, swap } from './dom.js';
import { tokenize } from './json.js';
import { TYPING_PAUSE_MS, load, warn, whileTyping } from './requests.js';

const EDITING_PAUSE_MS = 700;
// Longer text is not highlighted, so that typing stays responsive.
const HIGHLIGHTED_CHARS_MAX = 50000;

// Numbers the lines, and aligns each finding with its line where there is room.
function layOut() {
  const [draft, gutter] = [one('#draft'), one('#gutter')];
  const lines = draft.value.split('\n');
  draft.rows = lines.length + 1;
  gutter.replaceChildren();
  lines.forEach(() => gutter.append(create('li')));
  for (const finding of all('#findings [data-line]')) {
    const line = gutter.children[finding.dataset.line - 1];
    line?.classList.add(finding.className);
    finding.style.marginTop = '0';
    if (line) finding.style.marginTop = `${Math.max(0, line.offsetTop - finding.offsetTop)}px`;
  }
}

function startHighlighting(draft) {
  const syntax = create('pre', { id: 'syntax', ariaHidden: 'true' });
  const align = () => syntax.scrollTo(draft.scrollLeft, draft.scrollTop);
  const highlight = () => {
    syntax.hidden = draft.value.length > HIGHLIGHTED_CHARS_MAX;
    syntax.replaceChildren();
    for (const { type, text } of syntax.hidden ? [] : tokenize(draft.value)) {
      syntax.append(type === 'space' ? text : create('span', { className: type }, text));
    }
    align();
  };
  draft.before(syntax);
  draft.addEventListener('input', highlight);
  draft.addEventListener('scroll', align);
  highlight();
}

// Replaces the part of the text that differs, which leaves the caret at the end of the change.
function rewrite(draft, text) {
  const old = draft.value;
  if (old === text) return;
  // Code points, because a surrogate pair must not be split.
  const [before, after] = [[...old], [...text]];
  const shorter = Math.min(before.length, after.length);
  let [head, tail] = [0, 0];
  while (head < shorter && before[head] === after[head]) head += 1;
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) tail += 1;
  const [start, suffix] = [before.slice(0, head), before.slice(before.length - tail)].map((part) => part.join('').length);
  replaceText(draft, start, old.length - suffix, text.slice(start, text.length - suffix));
}

export function startEditor(form) {
  const draft = one('#draft');
  const check = (signal) => load(location.href, { form: fieldsOf(form), signal });
  // Linting is fast and must not wait for the impact analysis.
  const lint = (signal, button) => {
    const fields = fieldsOf(form, button);
    fields.set('findings_only', '1');
    return load(location.href, { form: fields, signal });
  };
  const show = (selector) => (page) => {
    swap(page, selector);
    layOut();
  };
  whileTyping(draft, TYPING_PAUSE_MS, lint, show('#findings'));
  whileTyping(form, EDITING_PAUSE_MS, check, show('[data-result]'));
  form.addEventListener('input', () => {
    layOut();
    one('#format-error').replaceChildren();
    // Never show results for an earlier draft next to the Save button.
    one('#notes').replaceChildren();
    one('#policy-summary').replaceChildren();
    for (const list of all('#gains ul, #losses ul')) list.replaceChildren(create('li', {}, 'Not compared yet'));
  });
  // The server applies fixes and formats the text.
  form.addEventListener('submit', async (event) => {
    if (event.submitter?.name === 'Action') return;
    event.preventDefault();
    const sent = draft.value;
    const page = await lint(null, event.submitter).catch(warn);
    if (!page || draft.value !== sent) return;
    const text = one('#draft', page)?.value;
    if (text === undefined) {
      // The policy is no longer readable. The page says why.
      one('#format-error').replaceChildren(create('p', { className: 'banner-error' }, one('.lead', page).textContent));
      return;
    }
    rewrite(draft, text);
    show('#findings, #format-error')(page);
  });
  addEventListener('resize', layOut);
  startHighlighting(draft);
  if (!draft.readOnly) startCompletion(draft);
  layOut();
}
