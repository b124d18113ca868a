// Helpers for reading and changing the page.

export const one = (selector, root = document) => root.querySelector(selector);
export const all = (selector, root = document) => [...root.querySelectorAll(selector)];
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
export const fieldsOf = (form, button) => new URLSearchParams(new FormData(form, button));

export function create(tag, properties, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

// Replaces only the elements that changed, to preserve focus and screen reader position.
export function swap(page, selector) {
  for (const part of all(selector)) {
    const fresh = page.getElementById(part.id);
    if (!fresh || fresh.innerHTML === part.innerHTML || one('dialog[open]', part)) continue;
    const focused = all('a, button', part).indexOf(document.activeElement);
    part.replaceChildren(...fresh.childNodes);
    all('a, button', part)[focused]?.focus();
  }
}

// Replaces a range of a textarea's text like typing would, so that the user can undo it.
export function replaceText(textarea, start, end, text) {
  textarea.focus({ preventScroll: true });
  textarea.setSelectionRange(start, end);
  // Deprecated, but the only way to keep the undo history.
  if (document.execCommand('insertText', false, text)) return;
  textarea.setRangeText(text, start, end, 'end');
  textarea.dispatchEvent(new Event('input', { bubbles: true }));
}
