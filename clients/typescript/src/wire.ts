/** Validates arguments, and converts between the public types and protobuf messages. */

import { create } from "@bufbuild/protobuf";
import { durationFromMs, timestampDate } from "@bufbuild/protobuf/wkt";

import { TidegateError, fromDecisionError, invalid } from "./errors.js";
import * as common from "./generated/tidegate/common/v1/common_pb.js";
import * as pb from "./generated/tidegate/decision/v1/decision_pb.js";
import type * as types from "./types.js";

const REQUEST_KEYS = [
  ...["principal", "subject", "webIdentityToken"],
  ...["context", "resourcePolicy", "resourceOwner", "includeMessage"],
];
export const CALL_KEYS = ["consistency", "timeoutMs"];
export const PLAN_KEYS = [...REQUEST_KEYS, ...CALL_KEYS, "absentKeys"];
export const CHECK_KEYS = [...REQUEST_KEYS, ...CALL_KEYS, "tags"];
export const BATCH_KEYS = [...REQUEST_KEYS, "tags", "action", "resource"];

const EFFECTS = new Map<pb.Effect, types.Decision["effect"]>([
  [pb.Effect.ALLOW, "allow"],
  [pb.Effect.IMPLICIT_DENY, "implicit_deny"],
  [pb.Effect.EXPLICIT_DENY, "explicit_deny"],
]);

/** Rejects a `Map`, a promise and the like, which would otherwise look like an empty object. */
export function plain<T extends object>(name: string, value: T | undefined): T {
  const prototype: unknown = typeof value === "object" && value && Object.getPrototypeOf(value);
  const isRoot = prototype && Object.getPrototypeOf(prototype) === null;
  if (!value || !(prototype === null || isRoot)) throw invalid(`${name} must be a plain object`);
  return value;
}

/** Rejects unknown keys, because ignoring a misspelled `principal` would change the identity. */
export function checkKeys(name: string, value: object | undefined, keys: readonly string[]): void {
  for (const key of Object.keys(plain(name, value))) {
    if (!keys.includes(key)) throw invalid(`unknown key "${key}" in ${name}`);
  }
}

/** Rejects unpaired surrogates too, because UTF-8 encodes all of them as the same character. */
export function text(name: string, value: unknown): string {
  if (typeof value === "string" && value.isWellFormed()) return value;
  throw invalid(`${name} must be a string of valid Unicode`);
}

export function nonEmpty(name: string, value: unknown): string {
  if (value === undefined || value === null || value === "") {
    throw invalid(`${name} must not be empty`);
  }
  return text(name, value);
}

/** Rejects an unsafe integer, which may be a rounded ID. */
function tagValue(name: string, value: unknown): string {
  if (Number.isInteger(value) && !Number.isSafeInteger(value)) {
    throw invalid(`${name} is too large for a number: use a bigint or a string`);
  }
  return contextValue(name, value);
}

export function absentKeys(keys: readonly string[] = []): string[] {
  if (!Array.isArray(keys)) throw invalid("absentKeys must be an array of condition keys");
  return keys.map((key) => nonEmpty("an absent key", key));
}

/** Returns the tags that are present. */
export function tagEntries(name: string, tags: types.Tags | undefined): [string, string][] {
  if (tags === undefined) return [];
  return Object.entries(plain(name, tags))
    .filter(([, value]) => value !== null && value !== undefined)
    .map(([key, value]) => [nonEmpty(`a key of ${name}`, key), tagValue(`${name}.${key}`, value)]);
}

function contextValue(key: string, value: unknown): string {
  if (typeof value === "string") return text(key, value);
  if (value instanceof Date && !Number.isNaN(value.getTime())) return value.toISOString();
  if (typeof value === "boolean" || typeof value === "bigint") return String(value);
  if (typeof value === "number" && Number.isFinite(value)) {
    // Policies have no exponent notation.
    const digits = String(value);
    if (!digits.includes("e")) return digits;
  }
  throw invalid(`the value of "${key}" must be a string, decimal number, boolean or date`);
}

function toSubject(subject: types.Subject | undefined): pb.ExternalSubject {
  checkKeys("subject", subject, ["id", "attributes"]);
  const id = subject && "id" in subject ? nonEmpty("subject.id", subject.id) : "";
  const attributes = tagEntries("subject.attributes", subject?.attributes);
  if (!id && attributes.length === 0) throw invalid("subject must have an id or attributes");
  return create(pb.ExternalSubjectSchema, { id, attributes: Object.fromEntries(attributes) });
}

export function toRequest(
  action: string,
  resource: string,
  options: types.RequestOptions,
): pb.AuthorizationRequest {
  const request = create(pb.AuthorizationRequestSchema);
  request.action = nonEmpty("action", action);
  request.resource = nonEmpty("resource", resource);
  for (const key of ["principal", "webIdentityToken"] as const) {
    if (key in options) request[key] = nonEmpty(key, options[key]);
  }
  request.asCaller = !("principal" in options);
  const { resourcePolicy: policy, resourceOwner: owner } = options;
  if (policy !== undefined) request.resourcePolicy = text("resourcePolicy", policy);
  if (owner !== undefined) request.resourceOwner = nonEmpty("resourceOwner", owner);
  request.includeMessage = options.includeMessage === true;
  if ("subject" in options) request.subject = toSubject(options.subject);
  const add = (key: string, values: string[]) =>
    request.context.push(create(pb.ContextEntrySchema, { key, values }));
  if (options.context !== undefined) {
    for (const [key, value] of Object.entries(plain("context", options.context))) {
      const values = Array.from(Array.isArray(value) ? value : [value], (v) =>
        contextValue(key, v),
      );
      add(nonEmpty("a context key", key), values);
    }
  }
  for (const [key, value] of tagEntries("tags", options.tags)) {
    add(`aws:ResourceTag/${key}`, [value]);
  }
  return request;
}

/** Estimates a request's encoded size, which is at most three times larger. */
export function requestSize(request: pb.AuthorizationRequest): number {
  const { principal, action, resource, webIdentityToken, resourcePolicy, resourceOwner } = request;
  const texts = [principal, action, resource, webIdentityToken, resourcePolicy, resourceOwner];
  let size = 0;
  const count = (value: string) => (size += value.length + 4);
  texts.forEach(count);
  for (const { key, values } of request.context) [key, ...values].forEach(count);
  if (request.subject) {
    [request.subject.id, ...Object.entries(request.subject.attributes).flat()].forEach(count);
  }
  return size;
}

/** A validated {@link types.Consistency}. */
export interface Freshness {
  readonly strong?: true;
  readonly boundedMs?: number;
  readonly tokens?: readonly string[];
}

const TOKENS_LENGTH_MAX = 16_384;

/** Splits comma-separated consistency tokens, and rejects text that cannot be one. */
export function splitTokens(value: string): string[] {
  const tokens = text("a consistency token", value).split(",");
  if (value.length > TOKENS_LENGTH_MAX || !tokens.every((token) => /^[\w-]{1,512}$/.test(token))) {
    throw new TidegateError("INVALID_TOKEN", "invalid consistency token: it is malformed");
  }
  return tokens;
}

export function toFreshness(consistency: types.Consistency | undefined): Freshness {
  if (consistency === undefined) return {};
  if (consistency === "strong") return { strong: true };
  if (Object.keys(plain("consistency", consistency)).length === 1) {
    if ("atLeast" in consistency) return { tokens: splitTokens(consistency.atLeast) };
    const { boundedMs } = consistency;
    if (Number.isFinite(boundedMs) && boundedMs >= 0 && boundedMs <= Number.MAX_SAFE_INTEGER) {
      return { boundedMs };
    }
  }
  throw invalid('consistency must be "strong", { boundedMs: number } or { atLeast: token }');
}

/** Returns the mode of a request. It cannot have both tokens and a bound; tokens take priority. */
export function toConsistency({ strong, boundedMs, tokens }: Freshness) {
  const message = (mode: common.Consistency["mode"]) => create(common.ConsistencySchema, { mode });
  if (strong) return message({ case: "strong", value: true });
  if (tokens?.length) {
    const value = create(common.AtLeastAsFreshSchema, { tokens: [...tokens] });
    return message({ case: "atLeastAsFresh", value });
  }
  if (boundedMs === undefined) return undefined;
  return message({ case: "bounded", value: durationFromMs(boundedMs) });
}

export function fromMetadata(
  metadata: common.ConsistencyMetadata | undefined,
): types.ConsistencyMetadata {
  if (!metadata) throw new TidegateError("INTERNAL", "the response has no consistency metadata");
  const { token, stalenessBound: bound, node, decisionId } = metadata;
  const stalenessMs = bound && Number(bound.seconds) * 1e3 + bound.nanos / 1e6;
  return { token, stalenessMs, node, decisionId };
}

/** Converts a decision. An unknown effect is an error. */
export function fromDecision(
  decision: pb.Decision | undefined,
  metadata: common.ConsistencyMetadata | undefined,
): types.Decision | TidegateError {
  if (decision?.error) return fromDecisionError(decision.error);
  const effect = decision && EFFECTS.get(decision.effect);
  if (!decision || !effect) return new TidegateError("INTERNAL", "the response has no decision");
  const { message, statements, quarantine } = decision;
  return {
    allowed: effect === "allow",
    effect,
    message,
    statements: statements.map(({ policy, index, sid, line, column }) => {
      return { policy, index, sid, line, column };
    }),
    quarantine: quarantine && {
      id: quarantine.quarantineId,
      reason: quarantine.reason,
      expires: quarantine.expireDate && timestampDate(quarantine.expireDate),
    },
    ...fromMetadata(metadata),
  };
}

export function orThrow<T>(result: T | TidegateError): T {
  if (result instanceof TidegateError) throw result;
  return result;
}
