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

/** A failure to obtain a decision. It is neither an allow nor a deny. */
export class TidegateError extends Error {
  override readonly name = "TidegateError";
  /** The machine-readable cause. Newer nodes may report reasons that are not listed. */
  readonly reason: Reason;
  /** True if the same call may succeed later. */
  readonly retryable: boolean;

  constructor(reason: Reason, message: string, retryable = false, options?: { cause?: unknown }) {
    super(message, options);
    this.reason = reason;
    this.retryable = retryable;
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
    if (info) return new TidegateError(info.reason, rawMessage, info.retryable);
  }
  const message = `${endpoint}: ${rawMessage}`;
  if (code === Code.OutOfRange) return new TidegateError("TOO_LARGE", message);
  if (code === Code.Unimplemented) return new TidegateError("UNIMPLEMENTED", message);
  return new TidegateError("UNAVAILABLE", message, true, { cause });
}

/** Decodes `google.rpc.ErrorInfo`: field 1 is the reason, and field 3 is a map of metadata. */
function decodeErrorInfo(bytes: Uint8Array): { reason: Reason; retryable: boolean } | undefined {
  let reason = "";
  let retryable = false;
  try {
    for (const [field, value] of delimitedFields(bytes)) {
      if (field === 1) reason = Buffer.from(value).toString();
      if (field === 3) {
        const entry = [...delimitedFields(value)].map(([, text]) => Buffer.from(text).toString());
        retryable ||= entry[0] === "retryable" && entry[1] === "true";
      }
    }
  } catch {
    return undefined;
  }
  return reason ? { reason: reason as Reason, retryable } : undefined;
}
