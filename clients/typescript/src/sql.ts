/** Converts a plan into a parameterized SQL condition. */

import { type Column, type ColumnType, type TagColumns, columnEntries } from "./columns.js";
import { TidegateError, invalid } from "./errors.js";
import { byLowercaseKey, parsePattern, unsupportedFilter } from "./plan.js";
import type { Comparison, Filter, PatternPart } from "./plan.js";
import { checkKeys, nonEmpty } from "./wire.js";

/** The location of resources' names and tags. A column is `column` or `table.column`. */
export interface SqlOptions {
  readonly dialect: "sqlite" | "postgresql";
  /** The text, integer or UUID column that contains the part of the ARN after the plan's prefix. */
  readonly name: string;
  /** The column of each tag. A plan that refers to any other tag is an error. */
  readonly tags?: TagColumns;
  /** The number of the first PostgreSQL placeholder. Defaults to 1, for `$1`. */
  readonly firstParameter?: number;
}

/**
 * A condition for a `WHERE` clause. It is never `NULL`, and is safe to combine or negate. It is
 * false for a row in which a column that it tests does not have the declared type.
 */
export interface SqlCondition {
  readonly sql: string;
  readonly params: (string | number)[];
}

/** The column of a tag or of the name. */
type Source = Column | { readonly column: string; readonly type: "name" };

type Kind = "string" | "number" | "date";

/** The kinds of operators whose result SQL can compute exactly. */
const KINDS: Readonly<Record<ColumnType | "name", readonly Kind[]>> = {
  name: ["string"],
  text: ["string"],
  enum: ["string"],
  uuid: ["string"],
  boolean: ["string"],
  integer: ["string", "number"],
  number: ["number"],
  date: ["date"],
  timestamp: ["date"],
};

const ORDERS = new Map<Comparison["operator"], readonly ["number" | "date", string]>([
  ["numberLessThan", ["number", "<"]],
  ["numberLessThanEquals", ["number", "<="]],
  ["numberGreaterThan", ["number", ">"]],
  ["numberGreaterThanEquals", ["number", ">="]],
  ["dateLessThan", ["date", "<"]],
  ["dateGreaterThanEquals", ["date", ">="]],
]);

const isSqliteText = (column: string) => `typeof(${column}) = 'text'`;

interface Dialect {
  readonly quote: string;
  /** Matches the values that the database cannot compare exactly. */
  readonly unsupported: Readonly<Record<"value" | "pattern", RegExp>>;
  /**
   * For each type, a test that a value has it. In PostgreSQL, most of these make the query fail if
   * the column has another type.
   */
  readonly hasType: Readonly<Record<Source["type"], (column: string) => string>>;
  /** The SQL types of a double and of milliseconds. */
  readonly casts: Readonly<Record<"number" | "date", string>>;
  /** Converts a number to the double that its text parses to. */
  number(column: string): string;
  /** Converts a date or timestamp to milliseconds since the Unix epoch. */
  date(column: string): string;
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
  hasType: {
    name: (c) => `typeof(${c}) IN ('text', 'integer')`,
    text: isSqliteText,
    enum: isSqliteText,
    uuid: isSqliteText,
    boolean: (c) => `typeof(${c}) = 'integer' AND ${c} IN (0, 1)`,
    integer: (c) => `typeof(${c}) = 'integer'`,
    number: (c) => `typeof(${c}) IN ('integer', 'real') AND ${c} - ${c} IS 0`,
    date: (c) => `${c} COLLATE BINARY IS date(${c}, '+0 days')`,
    timestamp: (c) =>
      `substr(${c}, 1, 19) IS strftime('%Y-%m-%dT%H:%M:%S', substr(${c}, 1, 19), '+0 days') AND ` +
      `(substr(${c}, 20) = 'Z' OR substr(${c}, 20) GLOB '.[0-9][0-9][0-9]Z')`,
  },
  casts: { number: "REAL", date: "INTEGER" },
  number: (c) => `CAST(${c} AS REAL)`,
  date: (c) => `strftime('%s', substr(${c}, 1, 19)) * 1000 + CAST(substr(${c}, 21, 3) AS INTEGER)`,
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
  hasType: {
    // The cast removes the padding of a `char(n)`, which drivers keep.
    name: (c) => `concat(${c}) COLLATE "C" = CAST(${c} AS TEXT)`,
    text: (c) => `octet_length(${c}) = octet_length(CAST(${c} AS TEXT))`,
    enum: (c) => `enum_first(${c}) IS NOT NULL`,
    uuid: (c) => `ARRAY[${c}] <> CAST('{}' AS uuid[])`,
    boolean: (c) => `(${c} OR NOT ${c})`,
    integer: (c) => `(${c} | 0) = ${c}`,
    number: (c) => `${c} - ${c} = 0`,
    date: (c) =>
      `ARRAY[${c}] <> CAST('{}' AS date[]) AND ${c} BETWEEN '0001-01-01' AND '9999-12-31'`,
    timestamp: (c) =>
      `ARRAY[${c}] <> CAST('{}' AS timestamptz[]) AND ` +
      `${c} >= '0001-01-01 00:00Z' AND ${c} < '10000-01-01 00:00Z'`,
  },
  casts: { number: "FLOAT8", date: "NUMERIC" },
  number: (c) => `CAST(CAST(${c} AS TEXT) AS FLOAT8)`,
  date: (c) => `extract(epoch FROM ${c}) * 1000`,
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

/** Returns the test of a quoted column whose value has the declared type. */
function compare(
  dialect: Dialect,
  { column, type }: Source,
  { tag, operator, value }: Comparison,
  bind: (value: string | number) => string,
): string {
  const order = ORDERS.get(operator);
  const kind = order?.[0] ?? "string";
  if (!KINDS[type].includes(kind)) {
    // Set operators test for an empty value, which no number or date is.
    if (operator === "equals" && value === "") return "1 = 0";
    const message =
      `a policy compares the tag "${tag}" as a ${kind}, but its column has the type ${type}; ` +
      `use a column of ${kind}s, or change the policy's operator`;
    throw new TidegateError("UNSUPPORTED_POLICY", message);
  }
  if (order) {
    const bound = `CAST(${bind(Number(value))} AS ${dialect.casts[order[0]]})`;
    return `${dialect[order[0]](column)} ${order[1]} ${bound}`;
  }
  const isLike = operator === "like";
  if (!isLike && operator !== "equals" && operator !== "equalsIgnoreAsciiCase") {
    throw unsupportedFilter();
  }
  if (dialect.unsupported[isLike ? "pattern" : "value"].test(value)) {
    const message = `the database cannot compare ${JSON.stringify(value)} exactly`;
    throw new TidegateError("UNSUPPORTED_POLICY", message);
  }
  // Without the cast, "07" would equal the integer 7.
  const text =
    type === "boolean"
      ? `CASE WHEN ${column} THEN 'true' ELSE 'false' END`
      : `CAST(${column} AS TEXT)`;
  const parameter = isLike ? parsePattern(value).map(dialect.patternPart).join("") : value;
  return dialect[operator](text, bind(parameter));
}

/**
 * Returns a condition that is true for exactly the rows that the plan matches, given the tags that
 * `toTags` returns for them.
 *
 * @throws {TidegateError} `UNSUPPORTED_POLICY` if the plan refers to a tag that has no column or
 * whose type does not fit the operator, or to a value that the database cannot compare exactly.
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
  const name: Source = { column: nonEmpty("name", options.name), type: "name" };
  const tags = byLowercaseKey(columnEntries(options.tags ?? {}));
  const params: (string | number)[] = [];
  const bind = (value: string | number) =>
    dialect.placeholder(firstParameter + params.push(value) - 1);
  const guards = new Set<string>();

  const comparison = (node: Comparison): string => {
    const source = node.tag === undefined ? name : tags.get(node.tag);
    if (source === null) return "(1 = 0)";
    if (source === undefined) {
      const message = `a policy refers to the tag "${node.tag}"; map it to a column or to null`;
      throw new TidegateError("UNSUPPORTED_POLICY", message);
    }
    const column = quoted(source.column);
    if (node.operator === "exists") return `(${column} IS NOT NULL)`;
    guards.add(`(${column} IS NULL OR ${dialect.hasType[source.type](column)})`);
    return `(${column} IS NOT NULL AND ${compare(dialect, { ...source, column }, node, bind)})`;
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
  const sql = convert(plan.filter);
  return { sql: guards.size > 0 ? join([sql, ...guards], " AND ") : sql, params };
}
