/** Change sets: their types, and their conversion to and from protobuf messages. */

import { randomUUID } from "node:crypto";

import { create, toBinary } from "@bufbuild/protobuf";

import { TidegateError, invalid } from "./errors.js";
import * as pb from "./generated/tidegate/change/v1/change_pb.js";
import * as wire from "./wire.js";

/** One write, such as `{ operation: "CreateUser", parameters: { UserName: "ada" } }`. */
export interface Step {
  readonly operation: string;
  /** The operation's input. A policy document may be a string or an object. */
  readonly parameters?: object | undefined;
}

/** The revision that an entity must have. With 0, the entity must not exist. */
export interface Precondition {
  readonly arn: string;
  /** A number, or the `etag` of a read. */
  readonly revision: bigint | number | string;
}

export interface ChangeSetOptions {
  /** Conditions on the state before the first step. */
  readonly preconditions?: readonly Precondition[] | undefined;
  /** Authorizes and evaluates the steps, but changes nothing. */
  readonly dryRun?: boolean | undefined;
  /** Makes your own retry return the first result. Defaults to a random ID. */
  readonly requestId?: string | undefined;
  /** The time limit for the call, including retries. Defaults to 30 seconds. */
  readonly timeoutMs?: number | undefined;
}

/** The result of a change set. A dry run has no token and no revision. */
export interface AppliedChangeSet {
  /** The output of each step. It can contain secrets. */
  readonly outputs: readonly Record<string, unknown>[];
  readonly token: string;
  readonly revision: bigint;
  readonly requestId: string;
}

const STEPS_MAX = 1_000;
const BYTES_MAX = 3 << 20;

function toStep(step: Step) {
  wire.checkKeys("a step", step, ["operation", "parameters"]);
  const operation = wire.nonEmpty("operation", step.operation);
  const parameters = wire.plain("parameters", step.parameters ?? {});
  try {
    return { operation, parameters: JSON.stringify(parameters) };
  } catch (error) {
    throw invalid(`failed to encode the parameters of ${operation}: ${String(error)}`);
  }
}

function toPrecondition(precondition: Precondition) {
  wire.checkKeys("a precondition", precondition, ["arn", "revision"]);
  const { arn, revision } = precondition;
  const isInteger =
    typeof revision === "string"
      ? /^\d{1,20}$/.test(revision)
      : typeof revision === "bigint" || Number.isSafeInteger(revision);
  if (!isInteger || BigInt(revision) < 0n || BigInt(revision) >= 2n ** 64n) {
    throw invalid("revision must be an unsigned 64-bit integer, or an etag");
  }
  return { arn: wire.nonEmpty("arn", arn), revision: BigInt(revision) };
}

export function toChangeSet(
  steps: readonly Step[],
  options: ChangeSetOptions,
): pb.ApplyChangeSetRequest {
  wire.checkKeys("options", options, ["preconditions", "dryRun", "requestId", "timeoutMs"]);
  const { preconditions = [], dryRun = false, requestId = randomUUID() } = options;
  if (!Array.isArray(steps) || !Array.isArray(preconditions)) {
    throw invalid("steps and preconditions must be arrays");
  }
  if (typeof dryRun !== "boolean") throw invalid("dryRun must be a boolean");
  const request = create(pb.ApplyChangeSetRequestSchema, {
    steps: Array.from(steps, toStep),
    preconditions: Array.from(preconditions, toPrecondition),
    dryRun,
    requestId: wire.nonEmpty("requestId", requestId),
  });
  const { length } = toBinary(pb.ApplyChangeSetRequestSchema, request);
  if (steps.length > STEPS_MAX || length > BYTES_MAX) {
    const message = `a change set can have at most ${STEPS_MAX} steps and ${BYTES_MAX >> 20} MiB`;
    throw new TidegateError("TOO_LARGE", message);
  }
  return request;
}

export function toApplied({ results, metadata }: pb.ApplyChangeSetResponse): AppliedChangeSet {
  return {
    outputs: results.map(({ output }) => JSON.parse(output || "{}") as Record<string, unknown>),
    token: metadata?.token ?? "",
    revision: metadata?.revision ?? 0n,
    requestId: metadata?.requestId ?? "",
  };
}
