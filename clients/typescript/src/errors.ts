/** The client's errors, and their conversion from gRPC statuses. */

import { Code, ConnectError } from "@connectrpc/connect";

import { ErrorReason } from "./generated/tidegate/common/v1/common_pb.js";
import type { DecisionError } from "./generated/tidegate/decision/v1/decision_pb.js";
import { delimitedFields } from "./protobuf.js";
import type { Decision } from "./types.js";

/** A reason that a node reported, or one that originates in the client. */
export type Reason =
  | Exclude<keyof typeof ErrorReason, "UNSPECIFIED">
  | "UNAVAILABLE"
  | "DEADLINE_EXCEEDED"
  | "CREDENTIALS_UNAVAILABLE"
  | "UNIMPLEMENTED"
  | "CLOSED";

interface Details {
  readonly cause?: unknown;
  readonly step?: number | undefined;
  readonly precondition?: number | undefined;
  readonly outcomeUnknown?: boolean;
  readonly requestId?: string;
}

/** A failure to obtain a result. It is neither an allow nor a deny. */
export class TidegateError extends Error {
  override readonly name = "TidegateError";
  /** The machine-readable cause. Newer nodes may report reasons that are not listed. */
  readonly reason: Reason;
  /** True if the same call may succeed later. */
  readonly retryable: boolean;
  /** The index of the step for which a change set was rejected. */
  readonly step: number | undefined;
  /** The index of the precondition for which a change set was rejected. */
  readonly precondition: number | undefined;
  /** True if a change set may have been applied despite the error. */
  readonly outcomeUnknown: boolean;
  /** The ID with which that change set can be retried safely. */
  readonly requestId: string | undefined;

  constructor(reason: Reason, message: string, retryable = false, details: Details = {}) {
    super(message, details);
    this.reason = reason;
    this.retryable = retryable;
    this.step = details.step;
    this.precondition = details.precondition;
    this.outcomeUnknown = details.outcomeUnknown ?? false;
    this.requestId = details.requestId;
  }
}

/** A deny, thrown by `Client.require`. */
export class AccessDeniedError extends Error {
  override readonly name = "AccessDeniedError";
  readonly decision: Decision;

  constructor(decision: Decision) {
    super(decision.message || "access denied");
    this.decision = decision;
  }
}

/** Returns the error for an argument that the client rejects. */
export function invalid(message: string): TidegateError {
  return new TidegateError("VALIDATION_ERROR", message);
}

/** Converts the failure of one request in a batch or stream. */
export function fromDecisionError({ reason, message, retryable }: DecisionError): TidegateError {
  const name = (reason && ErrorReason[reason]) || "INTERNAL";
  return new TidegateError(name as Reason, message, retryable);
}

/** Converts the failure of an RPC. */
export function fromRpcError(cause: unknown, endpoint: string): TidegateError {
  if (cause instanceof TidegateError) return cause;
  const { code, details, rawMessage } = ConnectError.from(cause);
  for (const detail of details) {
    if (!("type" in detail) || detail.type !== "google.rpc.ErrorInfo") continue;
    const info = decodeErrorInfo(detail.value);
    if (!info) continue;
    const { reason, metadata } = info;
    const index = (key: string) => (metadata.has(key) ? Number(metadata.get(key)) : undefined);
    const indexes = { step: index("step"), precondition: index("precondition") };
    return new TidegateError(reason, rawMessage, metadata.get("retryable") === "true", indexes);
  }
  const message = `${endpoint}: ${rawMessage}`;
  if (code === Code.OutOfRange) return new TidegateError("TOO_LARGE", message);
  if (code === Code.Unimplemented) return new TidegateError("UNIMPLEMENTED", message);
  return new TidegateError("UNAVAILABLE", message, true, { cause });
}

/** Decodes `google.rpc.ErrorInfo`: field 1 is the reason, and field 3 is a map of metadata. */
function decodeErrorInfo(
  bytes: Uint8Array,
): { reason: Reason; metadata: Map<string, string> } | undefined {
  let reason = "";
  const metadata = new Map<string, string>();
  try {
    for (const [field, value] of delimitedFields(bytes)) {
      if (field === 1) reason = Buffer.from(value).toString();
      if (field === 3) {
        const entry = [...delimitedFields(value)].map(([, text]) => Buffer.from(text).toString());
        metadata.set(entry[0] ?? "", entry[1] ?? "");
      }
    }
  } catch {
    return undefined;
  }
  return reason ? { reason: reason as Reason, metadata } : undefined;
}
