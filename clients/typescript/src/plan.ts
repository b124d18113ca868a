/** Query plans: conditions that select the resources that a principal may access. */

import { TidegateError, invalid } from "./errors.js";
import * as pb from "./generated/tidegate/decision/v1/decision_pb.js";
import type { ConsistencyMetadata, Tags } from "./types.js";
import { parseDate, parseNumber } from "./values.js";
import { tagEntries, text } from "./wire.js";

/** A test of a resource's name or of one tag. It is false if the resource lacks the tag. */
export interface Comparison {
  readonly type: "comparison";
  /** The tag key, in lowercase. Undefined for the name: the part of the ARN after the prefix. */
  readonly tag: string | undefined;
  /**
   * In a `like` pattern, `*` is any text, `?` is one code point, and `\` is the escape. Numbers are
   * compared as doubles, and the value of a date operator is in milliseconds since the Unix epoch.
   * Numeric and date comparisons are false for a tag that does not parse.
   */
  readonly operator:
    | "exists"
    | "equals"
    | "equalsIgnoreAsciiCase"
    | "like"
    | "numberLessThan"
    | "numberLessThanEquals"
    | "numberGreaterThan"
    | "numberGreaterThanEquals"
    | "dateLessThan"
    | "dateGreaterThanEquals";
  readonly value: string;
}

/** A condition on a resource's name and tags. It is true or false, never null. */
export type Filter =
  | { readonly type: "constant"; readonly value: boolean }
  | { readonly type: "allOf" | "anyOf"; readonly operands: readonly Filter[] }
  | { readonly type: "not"; readonly operand: Filter }
  | Comparison;

/** The resources on which a principal may perform an action. */
export interface Plan extends ConsistencyMetadata {
  readonly kind: "always" | "never" | "conditional";
  readonly filter: Filter;
  /** Returns whether a check of the resource with this name and these tags would be allowed. */
  matches(name: string, tags?: Tags): boolean;
}

const OPERATORS = new Map<pb.ComparisonOperator, Comparison["operator"]>([
  [pb.ComparisonOperator.EXISTS, "exists"],
  [pb.ComparisonOperator.EQUALS, "equals"],
  [pb.ComparisonOperator.EQUALS_IGNORE_ASCII_CASE, "equalsIgnoreAsciiCase"],
  [pb.ComparisonOperator.LIKE, "like"],
  [pb.ComparisonOperator.NUMBER_LESS_THAN, "numberLessThan"],
  [pb.ComparisonOperator.NUMBER_LESS_THAN_EQUALS, "numberLessThanEquals"],
  [pb.ComparisonOperator.NUMBER_GREATER_THAN, "numberGreaterThan"],
  [pb.ComparisonOperator.NUMBER_GREATER_THAN_EQUALS, "numberGreaterThanEquals"],
  [pb.ComparisonOperator.DATE_LESS_THAN, "dateLessThan"],
  [pb.ComparisonOperator.DATE_GREATER_THAN_EQUALS, "dateGreaterThanEquals"],
]);

export function unsupportedFilter(): TidegateError {
  const message = "the plan has a condition that this client does not support; upgrade the client";
  return new TidegateError("UNSUPPORTED_POLICY", message);
}

export function fromFilter(filter: pb.Filter | undefined): Filter {
  const node = filter?.node;
  switch (node?.case) {
    case "constant":
      return { type: "constant", value: node.value };
    case "allOf":
    case "anyOf":
      if (node.value.operands.length === 0) break;
      return { type: node.case, operands: node.value.operands.map(fromFilter) };
    case "negation":
      return { type: "not", operand: fromFilter(node.value) };
    case "comparison": {
      const { tag, value } = node.value;
      const operator = OPERATORS.get(node.value.operator);
      if (operator) return { type: "comparison", tag: tag || undefined, operator, value };
    }
  }
  throw unsupportedFilter();
}

export function toPlan(filter: Filter, metadata: ConsistencyMetadata): Plan {
  return {
    ...metadata,
    kind: filter.type !== "constant" ? "conditional" : filter.value ? "always" : "never",
    filter,
    matches: (name, tags) => {
      return evaluate(filter, text("name", name), byLowercaseKey(tagEntries("tags", tags)));
    },
  };
}

function asciiLowercase(value: string): string {
  return value.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
}

/** Indexes values by tag key, which is case-insensitive. */
export function byLowercaseKey<T>(entries: readonly [string, T][]): Map<string, T> {
  const map = new Map(entries.map(([key, value]) => [asciiLowercase(key), value]));
  if (map.size < entries.length) throw invalid("tag keys must not differ only in case");
  return map;
}

function evaluate(filter: Filter, name: string, tags: ReadonlyMap<string, string>): boolean {
  switch (filter.type) {
    case "constant":
      return filter.value;
    case "allOf":
      return filter.operands.every((operand) => evaluate(operand, name, tags));
    case "anyOf":
      return filter.operands.some((operand) => evaluate(operand, name, tags));
    case "not":
      return !evaluate(filter.operand, name, tags);
    case "comparison": {
      const actual = filter.tag === undefined ? name : tags.get(filter.tag);
      return actual !== undefined && compare(filter, actual);
    }
  }
}

function compare({ operator, value }: Comparison, actual: string): boolean {
  switch (operator) {
    case "exists":
      return true;
    case "equals":
      return actual === value;
    case "equalsIgnoreAsciiCase":
      return asciiLowercase(actual) === value;
    case "like":
      return isMatch(parsePattern(value), [...actual]);
    case "numberLessThan":
      return parseNumber(actual) < Number(value);
    case "numberLessThanEquals":
      return parseNumber(actual) <= Number(value);
    case "numberGreaterThan":
      return parseNumber(actual) > Number(value);
    case "numberGreaterThanEquals":
      return parseNumber(actual) >= Number(value);
    case "dateLessThan":
      return parseDate(actual) < BigInt(value);
    case "dateGreaterThanEquals":
      return parseDate(actual) >= BigInt(value);
  }
}

/** A wildcard, or a literal code point. */
export type PatternPart = "*" | "?" | { readonly literal: string };

export function parsePattern(pattern: string): PatternPart[] {
  return Array.from(pattern.matchAll(/\\?./gsu), ([part]) => {
    if (part === "\\") throw unsupportedFilter();
    return part === "*" || part === "?" ? part : { literal: part.replace(/^\\/, "") };
  });
}

/** Backtracks only to the last `*`. A regular expression could take exponential time. */
function isMatch(pattern: readonly PatternPart[], characters: readonly string[]): boolean {
  let [p, c, afterStar, starEnd] = [0, 0, -1, 0];
  while (c < characters.length) {
    const part = pattern[p];
    if (part === "*") [afterStar, starEnd] = [++p, c];
    else if (part === "?" || (part && part.literal === characters[c])) [p, c] = [p + 1, c + 1];
    else if (afterStar >= 0) [p, c] = [afterStar, ++starEnd];
    else return false;
  }
  return pattern.slice(p).every((part) => part === "*");
}
