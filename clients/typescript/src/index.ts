/**
 * Client for Tidegate's authorization API.
 *
 * ```ts
 * const tidegate = new Client();
 * const { allowed } = await tidegate.check("docs:Read", arn, { principal });
 * ```
 *
 * @packageDocumentation
 */

export type { AppliedChangeSet, ChangeSetOptions, Precondition, Step } from "./changes.js";
export { type AwsSdkClient, Client, type ClientOptions } from "./client.js";
export { type Column, type ColumnType, type TagColumns, toTags } from "./columns.js";
export { AccessDeniedError, type Reason, TidegateError } from "./errors.js";
export type { Comparison, Filter, Plan } from "./plan.js";
export type { CredentialSource, Credentials } from "./signer.js";
export { type SqlCondition, type SqlOptions, toSql } from "./sql.js";
export type * from "./types.js";
export type {
  Change,
  Changes,
  Checkpoint,
  Reset,
  Watch,
  WatchEvent,
  WatchOptions,
} from "./watch.js";
