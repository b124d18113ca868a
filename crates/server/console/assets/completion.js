// Completes action names in the policy editor. The focus stays in the textarea, which refers to the
// selected option with aria-activedescendant.

import { all, create, one, replaceText, sleep } from './dom.js';
import { actionAt } from './json.js';
import { TYPING_PAUSE_MS, load, warn } from './requests.js';

export function startCompletion(textarea) {
  const list = create('ul', { id: 'completions', role: 'listbox', ariaLabel: 'Actions', hidden: true, tabIndex: -1 });
  const status = create('span', { className: 'visually-hidden', role: 'status' });
  textarea.after(list, status);
  textarea.ariaAutoComplete = 'list';
  textarea.setAttribute('aria-controls', list.id);
  textarea.setAttribute('aria-describedby', 'completion-hint');
  one('#completion-hint').hidden = false;
  let [names, selected, request] = [[], 0, null];

  function currentAction() {
    const isCaret = document.activeElement === textarea && textarea.selectionStart === textarea.selectionEnd;
    return isCaret ? actionAt(textarea.value, textarea.selectionEnd) : null;
  }

  function select(index) {
    selected = (index + names.length) % names.length;
    for (const [i, option] of [...list.children].entries()) option.ariaSelected = String(i === selected);
    textarea.setAttribute('aria-activedescendant', list.children[selected].id);
    list.children[selected].scrollIntoView({ block: 'nearest' });
  }

  // Moves the list below the action. The font is monospaced.
  function place({ start }) {
    const lines = textarea.value.slice(0, start).split('\n');
    const { lineHeight, paddingTop } = getComputedStyle(textarea);
    const left = `${lines.at(-1).replaceAll('\t', ' '.repeat(8)).length}ch - ${textarea.scrollLeft}px`;
    list.style.top = `calc(${paddingTop} + ${lines.length} * ${lineHeight})`;
    list.style.left = '0';
    list.style.left = `clamp(0px, ${left}, 100% - ${list.offsetWidth + 1}px)`;
  }

  function show(suggestions, action) {
    names = suggestions;
    list.hidden = names.length === 0;
    list.replaceChildren(...names.map((name, i) => create('li', { id: `completion-${i}`, role: 'option' }, name)));
    status.textContent = list.hidden ? '' : `Suggestions: ${names.length}. Use the arrow keys and Enter.`;
    textarea.removeAttribute('aria-activedescendant');
    if (list.hidden) return;
    place(action);
    select(0);
  }

  function close() {
    request?.abort();
    show([]);
  }

  async function suggest() {
    const action = currentAction();
    if (!action) return close();
    request?.abort();
    request = new AbortController();
    const { signal } = request;
    // Until the response arrives, Enter must not accept a suggestion for earlier text.
    show(names.filter((name) => name.toLowerCase().startsWith(action.typed.toLowerCase())), action);
    await sleep(TYPING_PAUSE_MS);
    if (signal.aborted) return;
    const query = new URLSearchParams({ kind: 'action', q: action.typed });
    const page = await load(`/suggestions?${query}`, { signal }).catch((error) => signal.aborted || warn(error));
    if (!page || signal.aborted) return;
    const found = all('main datalist option', page).map((option) => option.value);
    const chosen = selected > 0 ? names[selected] : null;
    show(found, action);
    if (found.includes(chosen)) select(found.indexOf(chosen));
  }

  function accept(name) {
    const action = currentAction();
    close();
    if (!action) return;
    // After a service prefix, the caret stays in the string and its actions are suggested.
    if (name.endsWith(':')) return replaceText(textarea, action.start, action.end, name);
    const end = action.end + (textarea.value[action.end] === '"' ? 1 : 0);
    replaceText(textarea, action.start, end, `${name}"`);
  }

  const keys = {
    ArrowDown: () => select(selected + 1),
    ArrowUp: () => select(selected - 1),
    Enter: () => accept(names[selected]),
    Tab: () => accept(names[selected]),
    Escape: close,
  };
  textarea.addEventListener('keydown', (event) => {
    if (event.isComposing) return;
    const hasModifier = event.shiftKey || event.ctrlKey || event.altKey || event.metaKey;
    if (event.ctrlKey && event.key === ' ') {
      event.preventDefault();
      suggest();
    } else if (!list.hidden && !hasModifier && keys[event.key]) {
      event.preventDefault();
      keys[event.key]();
    } else if (/^(Arrow|Page|Home|End|Escape)/.test(event.key)) {
      close();
    }
  });
  textarea.addEventListener('input', suggest);
  for (const type of ['blur', 'pointerdown']) textarea.addEventListener(type, close);
  addEventListener('resize', () => list.hidden || place(currentAction() ?? { start: 0 }));
  // Keeps the focus in the textarea.
  list.addEventListener('mousedown', (event) => event.preventDefault());
  list.addEventListener('click', ({ target }) => target.role === 'option' && accept(target.textContent));
}
