/** The types of the columns that store tags, and what a check sends for their values. */

import { invalid } from "./errors.js";
import type { Tags } from "./types.js";
import { parseDate, parseNumber } from "./values.js";
import { checkKeys, nonEmpty } from "./wire.js";

/**
 * The type of a column. `number` is a decimal or a float. A `timestamp` is a `timestamptz` in
 * PostgreSQL. In SQLite, it is text in the format of `Date.toISOString`, with optional
 * milliseconds; a `date` is `YYYY-MM-DD`; and a `boolean` is 0 or 1.
 */
export type ColumnType =
  "text" | "enum" | "uuid" | "boolean" | "integer" | "number" | "date" | "timestamp";

/** The column of a tag, in which `NULL` means that the tag is absent. */
export interface Column {
  /** `column` or `table.column`. */
  readonly column: string;
  readonly type: ColumnType;
}

/** The column of each tag, or `null` for a tag that no resource has. */
export type TagColumns = Readonly<Record<string, Column | null>>;

/** Returns the text of a driver's value, or `undefined` if it does not have the type. */
type Reader = (value: unknown) => string | undefined;

const readText: Reader = (value) => (typeof value === "string" ? value : undefined);
const readDate = (format: RegExp, value: unknown) =>
  typeof value === "string" && format.test(value) && !Number.isNaN(parseDate(value))
    ? value
    : undefined;

const READERS: Readonly<Record<ColumnType, Reader>> = {
  text: readText,
  enum: readText,
  uuid: readText,
  boolean(value) {
    if (value === true || value === 1 || value === 1n) return "true";
    return value === false || value === 0 || value === 0n ? "false" : undefined;
  },
  integer(value) {
    const isExact = typeof value !== "number" || Number.isSafeInteger(value);
    return isExact && /^(0|-?[1-9]\d*)$/.test(String(value)) ? String(value) : undefined;
  },
  number: (value) => (Number.isFinite(parseNumber(String(value))) ? String(value) : undefined),
  // Drivers disagree about the time zone of the `Date` that they return for a day.
  date: (value) => readDate(/^\d{4}-\d\d-\d\d$/, value),
  timestamp: (value) =>
    readDate(/^.{10}T.{8}(\.\d{3})?Z$/, value instanceof Date ? value.toJSON() : value),
};

const ADVICE: Partial<Record<ColumnType, string>> = {
  integer: "; read large integers as a bigint or a string",
  date: "; read it as text in the format YYYY-MM-DD",
  timestamp: "; read it as a Date, or store it in the format of toISOString",
};

/** Validates the columns, and returns them with their tags. */
export function columnEntries(columns: TagColumns): [string, Column | null][] {
  return Object.entries(columns).map(([tag, column]) => {
    if (column === null) return [tag, column];
    if (typeof column !== "object" || !Object.hasOwn(READERS, column.type)) {
      throw invalid(
        `map the tag "${tag}" to { column, type }, where the type is one of ` +
          `${Object.keys(READERS).join(", ")}; store a JSON field or a value of any other type ` +
          "in a column of its own, such as a generated column",
      );
    }
    checkKeys(`the column of "${tag}"`, column, ["column", "type"]);
    nonEmpty("a column name", column.column);
    return [tag, column];
  });
}

/**
 * Returns the tags to send in a check of a row, so that the check agrees with `toSql`. The row has
 * a property for each column, named without its table.
 *
 * @throws {TidegateError} `VALIDATION_ERROR` if a column is missing or does not have its type.
 */
export function toTags(row: object, columns: TagColumns): Tags {
  const entries = columnEntries(columns).map(([tag, mapped]) => {
    if (mapped === null) return [tag, null];
    const { column, type } = mapped;
    const value: unknown = Reflect.get(row, column.slice(column.lastIndexOf(".") + 1));
    if (value === undefined) throw invalid(`the row has no column "${column}"; select it`);
    const text = value === null ? null : READERS[type](value);
    if (text !== undefined) return [tag, text];
    throw invalid(`the value of "${column}" is not a valid ${type}${ADVICE[type] ?? ""}`);
  });
  return Object.fromEntries(entries) as Tags;
}
