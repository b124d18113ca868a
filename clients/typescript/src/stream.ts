/** Multiplexes checks over one `AuthorizeStream` call. */

import { TidegateError } from "./errors.js";
import type {
  AuthorizeStreamRequest as Request,
  AuthorizeStreamResponse as Response,
} from "./generated/tidegate/decision/v1/decision_pb.js";

/** A node keeps waiting on behalf of canceled requests, so too many of them retire the stream. */
const ABANDONED_MAX = 256;

/** Opens the call, and converts its failure to a `TidegateError`. */
type Open = (requests: AsyncIterable<Request>, signal: AbortSignal) => AsyncIterable<Response>;

type Callback = (result: Response | TidegateError) => void;

export class DecisionStream {
  readonly id = Symbol();
  /** The error that ended the stream, and when. */
  failure: { error: TidegateError; time: number } | undefined;
  /** True if the stream takes no new requests. It closes after the last response. */
  isRetired = false;
  readonly #pending = new Map<bigint, Callback>();
  readonly #unsent = new Set<Request>();
  readonly #abort = new AbortController();
  #nextId = 0n;
  #abandoned = 0;
  #wakeWriter: (() => void) | undefined;

  constructor(open: Open) {
    void this.#read(open);
  }

  /** Sends a request, and returns a function that cancels it. */
  send(request: Request, callback: Callback): () => void {
    const id = (request.correlationId = ++this.#nextId);
    this.#pending.set(id, callback);
    this.#unsent.add(request);
    this.#wakeWriter?.();
    return () => {
      if (!this.#pending.delete(id)) return;
      if (!this.#unsent.delete(request)) this.#abandoned += 1;
      if (this.isRetired || this.#abandoned > ABANDONED_MAX) this.retire();
    };
  }

  retire(): void {
    this.isRetired = true;
    if (this.#pending.size > 0) return;
    this.#abort.abort();
    this.#wakeWriter?.();
  }

  async *#requests(): AsyncGenerator<Request> {
    while (!this.#abort.signal.aborted) {
      for (const request of this.#unsent) {
        this.#unsent.delete(request);
        yield request;
      }
      if (this.#abort.signal.aborted) return;
      await new Promise<void>((resolve) => (this.#wakeWriter = resolve));
      this.#wakeWriter = undefined;
    }
  }

  async #read(open: Open): Promise<void> {
    let error = new TidegateError("UNAVAILABLE", "the node ended the stream", true);
    try {
      for await (const response of open(this.#requests(), this.#abort.signal)) {
        const callback = this.#pending.get(response.correlationId);
        if (!this.#pending.delete(response.correlationId)) this.#abandoned -= 1;
        callback?.(response);
        if (this.isRetired) this.retire();
      }
    } catch (cause) {
      error =
        cause instanceof TidegateError
          ? cause
          : new TidegateError("INTERNAL", String(cause), false, { cause });
    }
    if (!this.#abort.signal.aborted) this.failure = { error, time: performance.now() };
    const callbacks = [...this.#pending.values()];
    this.#pending.clear();
    this.#unsent.clear();
    this.retire();
    for (const callback of callbacks) callback(error);
  }
}
