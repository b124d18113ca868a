// A JSON tokenizer that accepts any text, because a draft is usually incomplete.

// An unterminated string ends with its line.
const TOKEN = new RegExp([
  /(?<string>"(?:[^"\\\n]|\\.?)*(?<closingQuote>")?)/,
  /(?<punctuation>[{}[\]:,])/,
  /(?<space>[ \t\r\n]+)/,
  /(?<word>[^"{}[\]:, \t\r\n]+)/,
].map((pattern) => pattern.source).join('|'), 'g');
const LITERAL = /^(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)$/;

// Splits text into tokens of the types key, string, literal, punctuation, space and invalid.
export function tokenize(source) {
  const tokens = [];
  let previous;
  for (const { 0: text, index: start, groups } of source.matchAll(TOKEN)) {
    const type = ['string', 'punctuation', 'space'].find((name) => groups[name])
      ?? (LITERAL.test(text) ? 'literal' : 'invalid');
    if (text === ':' && previous?.type === 'string') previous.type = 'key';
    tokens.push({ type, text, start, isClosed: Boolean(groups.closingQuote) });
    if (type !== 'space') previous = tokens.at(-1);
  }
  return tokens;
}

// Returns the action name at the caret: the text before the caret, and the range that a completion
// replaces. Returns null unless the caret is in a value of Action or NotAction.
export function actionAt(source, caret) {
  let isAction = false;
  let isList = false;
  for (const { type, text, start, isClosed } of tokenize(source)) {
    if (start >= caret) break;
    if (caret < start + text.length + (isClosed ? 0 : 1) && text.startsWith('"')) {
      const typed = source.slice(start + 1, caret);
      if (!isAction || !/^[\w:-]*$/.test(typed)) return null;
      const end = caret + /^[\w:*?-]*/.exec(source.slice(caret))[0].length;
      return { typed, start: start + 1, end };
    }
    if (type === 'key') [isAction, isList] = [/^"(Not)?Action"$/.test(text), false];
    else if (text === '[') isList = true;
    else if (['{', '}', ']'].includes(text) || (text === ',' && !isList)) isAction = false;
  }
  return null;
}
