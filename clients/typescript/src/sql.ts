/** Converts a plan into a parameterized SQL condition. */

import { TidegateError, invalid } from "./errors.js";
import { byLowercaseKey, parsePattern, unsupportedFilter } from "./plan.js";
import type { Comparison, Filter, PatternPart } from "./plan.js";
import { checkKeys, nonEmpty } from "./wire.js";

/** The location of resources' names and tags. A column is `column` or `table.column`. */
export interface SqlOptions {
  readonly dialect: "sqlite" | "postgresql";
  /** The column that contains the part of the ARN after the plan's prefix. */
  readonly name: string;
  /**
   * The column of each tag, in which `NULL` means that the tag is absent. Map a tag to `null` if no
   * resource has it. A plan that refers to any other tag is an error.
   */
  readonly tags?: Readonly<Record<string, string | null>>;
  /** The number of the first PostgreSQL placeholder. Defaults to 1, for `$1`. */
  readonly firstParameter?: number;
}

/** A condition for a `WHERE` clause. It is never `NULL`, and is safe to combine or negate. */
export interface SqlCondition {
  readonly sql: string;
  readonly params: string[];
}

interface Dialect {
  readonly quote: string;
  /** Matches the values that the database cannot compare exactly. */
  readonly unsupported: Readonly<Record<"value" | "pattern", RegExp>>;
  placeholder(number: number): string;
  equals(text: string, value: string): string;
  equalsIgnoreAsciiCase(text: string, value: string): string;
  like(text: string, pattern: string): string;
  patternPart(part: PatternPart): string;
}

// Every comparison names its collation, because a column's own may ignore case or accents.
const SQLITE: Dialect = {
  // SQLite treats an unknown name in double quotes as a string.
  quote: "`",
  // GLOB does not distinguish U+FFFD from the two code points after it.
  unsupported: { value: /\0/, pattern: /[\0\x01\ufffd-\uffff]/ },
  placeholder: () => "?",
  equals: (text, value) => `${text} COLLATE BINARY = ${value}`,
  equalsIgnoreAsciiCase: (text, value) => `${text} COLLATE NOCASE = ${value}`,
  like(text, pattern) {
    // GLOB stops at a NUL, which `replace` cannot find either. In JSON, it can become U+0001.
    const json = String.raw`replace(json_quote(${text}), '\\', '\u005c')`;
    const replaced = String.raw`json_extract(replace(${json}, '\u0000', '\u0001'), '$')`;
    return `CASE WHEN instr(${text}, char(0)) THEN ${replaced} ELSE ${text} END GLOB ${pattern}`;
  },
  patternPart: (part) => (typeof part === "string" ? part : part.literal.replace(/[*?[]/, "[$&]")),
};

const POSTGRESQL: Dialect = {
  quote: '"',
  unsupported: { value: /\0/, pattern: /\0/ },
  placeholder: (number) => `$${number}`,
  equals: (text, value) => `${text} COLLATE "C" = ${value}`,
  equalsIgnoreAsciiCase: (text, value) => `lower(${text} COLLATE "C") = ${value}`,
  like: (text, pattern) => `${text} COLLATE "C" LIKE ${pattern} ESCAPE '!'`,
  patternPart(part) {
    if (typeof part === "string") return part === "*" ? "%" : "_";
    return part.literal.replace(/[%_!]/, "!$&");
  },
};

const DIALECTS = new Map([
  ["sqlite", SQLITE],
  ["postgresql", POSTGRESQL],
]);

/** SQLite limits an expression's depth to 1,000, and each operand of a chain adds a level. */
const CHAIN_MAX = 100;

function join(operands: readonly string[], operator: string): string {
  if (operands.length <= CHAIN_MAX) return `(${operands.join(operator)})`;
  const middle = Math.floor(operands.length / 2);
  const halves = [operands.slice(0, middle), operands.slice(middle)];
  return `(${halves.map((half) => join(half, operator)).join(operator)})`;
}

/**
 * Returns a condition that is true for exactly the rows that the plan matches.
 *
 * @throws {TidegateError} `UNSUPPORTED_POLICY` if the plan refers to a tag that has no column, or
 * to a value that the database cannot compare exactly.
 */
export function toSql(plan: { readonly filter: Filter }, options: SqlOptions): SqlCondition {
  checkKeys("options", options, ["dialect", "name", "tags", "firstParameter"]);
  const dialect = DIALECTS.get(options.dialect);
  if (!dialect) throw invalid('dialect must be "sqlite" or "postgresql"');
  const { firstParameter = 1 } = options;
  if (!Number.isSafeInteger(firstParameter) || firstParameter < 1) {
    throw invalid("firstParameter must be a positive integer");
  }
  const { quote } = dialect;
  const quoted = (column: string) => {
    const parts = nonEmpty("a column name", column).split(".");
    return parts.map((part) => quote + part.replaceAll(quote, quote + quote) + quote).join(".");
  };
  const name = quoted(options.name);
  const tags = byLowercaseKey(Object.entries(options.tags ?? {}));
  const params: string[] = [];

  const comparison = ({ tag, operator, value }: Comparison): string => {
    const mapped = tag === undefined ? options.name : tags.get(tag);
    if (mapped === null) return "(1 = 0)";
    if (mapped === undefined) {
      const message = `a policy refers to the tag "${tag}"; map it to a column or to null`;
      throw new TidegateError("UNSUPPORTED_POLICY", message);
    }
    const column = tag === undefined ? name : quoted(mapped);
    if (operator === "exists") return `(${column} IS NOT NULL)`;
    if (!["equals", "equalsIgnoreAsciiCase", "like"].includes(operator)) throw unsupportedFilter();
    const isLike = operator === "like";
    if (dialect.unsupported[isLike ? "pattern" : "value"].test(value)) {
      const message = `${options.dialect} cannot compare ${JSON.stringify(value)} exactly`;
      throw new TidegateError("UNSUPPORTED_POLICY", message);
    }
    const placeholder = dialect.placeholder(firstParameter + params.length);
    params.push(isLike ? parsePattern(value).map(dialect.patternPart).join("") : value);
    // Without the cast, "07" would equal the integer 7.
    const test = dialect[operator](`CAST(${column} AS TEXT)`, placeholder);
    return `(${column} IS NOT NULL AND ${test})`;
  };
  const convert = (filter: Filter): string => {
    switch (filter.type) {
      case "constant":
        return filter.value ? "(1 = 1)" : "(1 = 0)";
      case "allOf":
        return join(filter.operands.map(convert), " AND ");
      case "anyOf":
        return join(filter.operands.map(convert), " OR ");
      case "not":
        return `(NOT ${convert(filter.operand)})`;
      case "comparison":
        return comparison(filter);
      default:
        throw unsupportedFilter();
    }
  };
  return { sql: convert(plan.filter), params };
}
