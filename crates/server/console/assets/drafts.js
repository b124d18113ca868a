// Stores unsaved input as the user types, and restores it when the same identity opens the same form.
//
// A draft has only the fields that the user changed, each with the value that it had before. Search
// forms have no drafts because the URL holds their state. To exclude a field, or all fields of an
// element, mark it with data-secret or data-no-draft.

import { all, create, one } from './dom.js';
import * as store from './draft-store.js';

// A second line of defense for fields that lack data-secret.
const SECRET_NAME = /(password|passphrase|secret|token|ticket|seed|code\d?|private_?key)$/i;
const SECRET_AUTOCOMPLETE = /password|one-time-code/;
const SECRET_VALUE = /PRIVATE KEY-----/;
// A confirmation must be typed again, and a digest changes while the form stays the same.
const TRANSIENT_NAMES = ['confirm', 'digest'];
const SOURCES_MAX = 10;

const main = one('main');
// The unique ID distinguishes a user from an earlier one with the same name.
const owner = `${document.body.dataset.identity} ${main.dataset.userId}`;
// For each form with a draft in this tab: { draft, lastSignOut, isSubmitted, isBorrowed }.
const active = new Map();
// For each form, the values that the user started from where they differ from the rendered ones.
const baselines = new WeakMap();
let isRestoring = false;

function currentPage() {
  const query = [...new URLSearchParams(location.search)].filter(([name, value]) => value && name !== 'saved');
  return `${location.pathname}?${new URLSearchParams(query.sort())}`;
}

const isToggle = (field) => ['checkbox', 'radio'].includes(field.type);
const fieldId = (field) => (isToggle(field) ? `${field.name}=${field.value}` : field.name);
const baseOf = (form) => one('[name=base]', form);
const forms = () => all('form:not([data-search])', main);

function isExcluded(field) {
  if (field.type === 'password' || field.closest('[data-secret], [data-no-draft]')) return true;
  if (TRANSIENT_NAMES.includes(field.name)) return true;
  return !isToggle(field) && (SECRET_NAME.test(field.name)
    || SECRET_AUTOCOMPLETE.test(field.getAttribute('autocomplete'))
    || SECRET_VALUE.test(field.value));
}

function editableFields(form) {
  return all(':is(input, textarea, select)[name]:not([type=hidden], [type=file], [readonly])', form)
    .filter((field) => !isExcluded(field));
}

// Identifies a form within its page by its hidden fields, which name the operation and its target.
function formId(form) {
  const describe = (candidate) => JSON.stringify(all('[type=hidden]', candidate)
    .filter((field) => field !== baseOf(candidate) && !isExcluded(field))
    .map((field) => [field.name, field.value]));
  const description = describe(form);
  return description + forms().filter((other) => describe(other) === description).indexOf(form);
}

function valueOf(field, { rendered } = {}) {
  if (isToggle(field)) return rendered ? field.defaultChecked : field.checked;
  if (field.tagName !== 'SELECT') return rendered ? field.defaultValue : field.value;
  const options = [...field.options].filter((option) => (rendered ? option.defaultSelected : option.selected));
  return field.multiple ? JSON.stringify(options.map((option) => option.value)) : (options[0] ?? field.options[0])?.value;
}

const renderedValue = (field) => valueOf(field, { rendered: true });

// Sets the values of pairs of field and value, and lets the page react as it does to typing.
function fill(pairs) {
  for (const [field, value] of pairs) {
    if (isToggle(field)) field.checked = value;
    else if (field.multiple) for (const option of field.options) option.selected = JSON.parse(value).includes(option.value);
    else if (field.tagName !== 'SELECT' || [...field.options].some((option) => option.value === value)) field.value = value;
  }
  isRestoring = true;
  for (const [field] of pairs) {
    for (const type of ['input', 'change']) field.dispatchEvent(new Event(type, { bubbles: true }));
  }
  isRestoring = false;
}

function showNotice(form, isWarning, ...children) {
  one('.draft-notice', form)?.remove();
  form.prepend(create('p', { className: `draft-notice${isWarning ? ' banner-warning' : ''}`, role: 'status' }, ...children));
}

function save(form, sources = active.get(form)?.draft.sources ?? []) {
  const fields = editableFields(form)
    .map((field) => ({
      id: fieldId(field),
      value: valueOf(field),
      before: baselines.get(form)?.get(fieldId(field)) ?? renderedValue(field),
    }))
    .filter(({ value, before }) => value !== before);
  if (fields.length === 0) return forget(form);
  const draft = { owner, page: currentPage(), form: formId(form), fields, sources, base: baseOf(form)?.value };
  const previous = active.get(form)?.draft;
  const stored = store.read(store.keyOf(draft));
  const isUnchanged = JSON.stringify(stored?.fields) === JSON.stringify(fields);
  // The time of the last edit. Reloading the page does not extend its life.
  draft.time = isUnchanged ? stored.time : Date.now();
  // A search may have changed the URL.
  if (previous && previous.page !== draft.page) store.remove(store.keyOf(previous));
  active.set(form, { draft, lastSignOut: store.lastSignOut() });
  if (!store.write(draft) && !one('.draft-notice[data-unstored]', form)) {
    showNotice(form, true, 'This browser can’t keep a draft of your changes. Save them before you leave this page.');
    one('.draft-notice', form).dataset.unstored = '';
  }
}

function forget(form) {
  if (!active.has(form)) return;
  const { draft } = active.get(form);
  store.finish(store.keyOf(draft), draft.sources);
  active.delete(form);
  one('.draft-notice', form)?.remove();
}

// Recreates the inputs, such as policy2, that the user added with an "Add another" button.
function addListInputs(form, draft) {
  for (const { id } of draft.fields) {
    const [, list, number] = /^([a-z]+)(\d+)$/.exec(id) ?? [];
    if (!list || one(`[name=${id}]`, form)) continue;
    const controls = all(`.control:has([name^=${list}][data-suggest])`, form);
    if (controls.length === 0) continue;
    const control = controls[0].cloneNode(true);
    const input = Object.assign(one('input', control), { name: id, defaultValue: '', value: '' });
    input.before(` ${number}`);
    all('[id]', control).forEach((element) => element.remove());
    controls.at(-1).after(control);
  }
}

function restore(form, draft) {
  addListInputs(form, draft);
  const fields = new Map(editableFields(form).map((field) => [fieldId(field), field]));
  const changes = draft.fields.filter(({ id, value }) => fields.has(id) && renderedValue(fields.get(id)) !== value);
  // The change has been saved in the meantime, or its fields are gone.
  if (changes.length === 0) return store.finish(draft.key);
  const base = baseOf(form);
  const latestBase = base?.value;
  const isOutdated = base
    ? latestBase !== draft.base
    : changes.some(({ id, before }) => renderedValue(fields.get(id)) !== before);
  // With the draft's own base, the server refuses to overwrite a newer version without asking.
  if (base) base.value = draft.base;
  else baselines.set(form, new Map(changes.map(({ id, before }) => [id, before])));
  fill(changes.map(({ id, value }) => [fields.get(id), value]));

  const discard = create('button', { type: 'button' }, 'Discard draft');
  discard.addEventListener('click', () => {
    forget(form);
    baselines.delete(form);
    if (base) base.value = latestBase;
    fill(editableFields(form).map((field) => [field, renderedValue(field)]));
    editableFields(form)[0].focus();
  });
  const time = new Date(draft.time).toLocaleTimeString([], { timeStyle: 'short' });
  const conflict = isOutdated ? ' The saved version has changed since then.' : '';
  showNotice(form, isOutdated, `Restored your unsaved draft from ${time}.${conflict} `, discard);

  const isOwn = draft.tab === store.tab;
  if (isOwn) {
    save(form, draft.sources);
  } else {
    // Another tab's draft is not copied until it is edited, so that it goes away when that tab saves.
    const sources = [...draft.sources, { key: draft.key, time: draft.time }].slice(-SOURCES_MAX);
    active.set(form, { draft: { ...draft, sources }, isBorrowed: true });
  }
  const dialog = form.closest('dialog');
  if (dialog && isOwn && !one('dialog[open]')) {
    dialog.showModal();
    fields.get(changes[0].id).focus();
  }
}

// Continues with the draft of a form that the server has rendered again with the submitted values.
function resume(form, draft) {
  baselines.set(form, new Map(draft.fields.map(({ id, before }) => [id, before])));
  const fields = new Map(editableFields(form).map((field) => [fieldId(field), field]));
  const missing = draft.fields.filter(({ id, value }) => fields.has(id) && valueOf(fields.get(id)) !== value);
  fill(missing.map(({ id, value }) => [fields.get(id), value]));
  save(form, draft.sources);
}

// Shows the text of a policy that can no longer be edited, for example because it was deleted.
function showOrphan(draft) {
  const text = draft.fields.find(({ id }) => id.endsWith('PolicyDocument'))?.value;
  if (!text) return;
  const discard = create('button', { type: 'button' }, 'Discard draft');
  const section = create('section', { className: 'section' },
    create('h2', {}, 'Your unsaved draft'), create('pre', {}, text), create('div', { className: 'tools' }, discard));
  discard.addEventListener('click', () => {
    store.finish(draft.key);
    section.remove();
  });
  one('#toast').before(section);
}

// Removes the drafts that outlived a preview, once the user has confirmed or canceled the change.
function finishPreviewed(page) {
  for (const draft of store.readAll()) {
    if (draft.isPreviewed && draft.tab === store.tab && draft.page === page) store.finish(draft.key);
  }
}

// Removes the draft of the form that led to this page, if the server accepted it. Returns the
// submission otherwise.
function settleSubmission() {
  const submission = store.takeSubmission();
  if (!submission) return null;
  const [{ type, redirectCount }] = performance.getEntriesByType('navigation');
  // After an error that has no script, the next page results from Back or a reload.
  if (type !== 'navigate') return null;
  const isAccepted = main.dataset.submission === 'done' || (redirectCount > 0 && submission.owner === owner);
  if (!isAccepted || submission.isPreview) return submission;
  store.finish(submission.key);
  finishPreviewed(submission.page);
  return null;
}

function restoreAll() {
  const submission = settleSubmission();
  const isResponse = main.dataset.submission !== 'none';
  const drafts = store.readAll().filter((draft) => draft.owner === owner && draft.page === currentPage());
  const preferOwn = (found) => found.find((draft) => draft.tab === store.tab) ?? found[0];
  for (const form of forms().filter((form) => editableFields(form).length > 0)) {
    const id = formId(form);
    const draft = preferOwn(drafts.filter((candidate) => candidate.form === id));
    // Another tab's draft must not replace the values that this tab has just submitted.
    if (!draft || (isResponse && draft.tab !== store.tab)) continue;
    if (isResponse && (draft.key === submission?.key || draft.isPreviewed)) resume(form, draft);
    else restore(form, draft);
  }
  const isEditor = ['/edit', '/storage/policy'].includes(location.pathname);
  if (drafts.length > 0 && !isResponse && isEditor && !one('#draft:not([readonly])')) {
    showOrphan(preferOwn(drafts));
  }
}

function onSubmit({ target: form, submitter, defaultPrevented }) {
  if (defaultPrevented) return;
  // The URL of the next page holds the values.
  if (form.getAttribute('method') !== 'post') return forget(form);
  if (active.has(form)) save(form);
  const state = active.get(form);
  const isPreview = /^Preview/.test(new FormData(form, submitter).get('Action'));
  if (state) {
    state.isSubmitted = true;
    if (isPreview) store.write({ ...state.draft, isPreviewed: true });
  }
  store.noteSubmission({ owner, page: currentPage(), key: state && store.keyOf(state.draft), isPreview });
}

export function startDrafts() {
  store.removeExpired();
  store.clearOnSignOut();
  restoreAll();
  for (const type of ['input', 'change']) {
    addEventListener(type, ({ target }) => !isRestoring && forms().includes(target.form) && save(target.form));
  }
  addEventListener('submit', onSubmit);
  addEventListener('close', ({ target }) => all('form', target).forEach(forget), { capture: true });
  addEventListener('click', (event) => {
    const control = event.target.closest('main :is(a, button)');
    if (control?.textContent.trim() !== 'Cancel' || event.ctrlKey || event.metaKey || event.shiftKey) return;
    const form = control.closest('form');
    if (form) forget(form);
    else if (control.tagName === 'A') forms().forEach(forget);
    finishPreviewed(currentPage());
  });
  // Another tab that started from this tab's draft may have removed it.
  addEventListener('pagehide', () => {
    for (const { draft, lastSignOut, isSubmitted, isBorrowed } of active.values()) {
      if (isSubmitted || isBorrowed || lastSignOut !== store.lastSignOut()) continue;
      if (!store.read(store.keyOf(draft))) store.write(draft);
    }
  });
}
