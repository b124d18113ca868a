/** The feed of changes, which resumes at another node after a failure. */

import { setTimeout as sleep } from "node:timers/promises";

import { create } from "@bufbuild/protobuf";
import { durationMs } from "@bufbuild/protobuf/wkt";

import { type Reason, TidegateError } from "./errors.js";
import * as pb from "./generated/tidegate/change/v1/change_pb.js";
import type { Node } from "./node.js";
import { HEADER_TOKENS_MAX, type TokenSet } from "./tokens.js";
import * as wire from "./wire.js";

export interface WatchOptions {
  /** The token of a checkpoint to resume at. Without one, the first event is a checkpoint. */
  readonly token?: string | undefined;
  /** Watches all accounts instead of the caller's. Requires `tidegate:WatchAllAccounts`. */
  readonly allAccounts?: boolean | undefined;
}

/** One or more changes to an entity. The ARN of an account's root stands for all of them. */
export interface Change {
  readonly account: string;
  readonly arn: string;
  /** 0 if the change has no place in the account's order, as with a quarantine. */
  readonly revision: bigint;
  readonly deleted: boolean;
}

/** Some of the changes before the next checkpoint. A reconnection can repeat them. */
export interface Changes {
  readonly type: "changes";
  readonly changes: readonly Change[];
}

/** A state up to which every change has been reported. */
export interface Checkpoint {
  readonly type: "checkpoint";
  /** Resumes a watch here. */
  readonly token: string;
  /** Makes another client's reads at least as fresh as this state. */
  readonly consistencyToken: string;
  /** An upper bound on the age of this state, if the node knows one. */
  readonly stalenessMs: number | undefined;
}

/** A gap in the feed. Discard what you have derived, and read it at the next checkpoint. */
export interface Reset {
  readonly type: "reset";
  readonly reason: string;
}

export type WatchEvent = Changes | Checkpoint | Reset;

/** The feed of changes, for one `for await` loop. Leaving the loop closes it. */
export interface Watch extends AsyncIterable<WatchEvent> {
  /** The token of the last checkpoint that was returned, at which a new watch can resume. */
  readonly token: string;
  /** Ends the iteration, also while it waits for an event. */
  close(): void;
}

/** The parts of a client that a watch uses. */
export interface WatchContext {
  readonly nodes: readonly Node[];
  readonly tokens: TokenSet;
  readonly timeoutMs: number;
  /** Aborted with the error `CLOSED` when the client is closed. */
  readonly closed: AbortSignal;
  /** Replaces the credentials or consistency tokens that caused an error. It never rejects. */
  repair(error: TidegateError): Promise<void>;
}

/** A node sends a checkpoint at least every five seconds. */
const SILENCE_MS_MAX = 10_000;
const RETRY_MS = { min: 50, max: 1_000 };
/** Errors that end the watch once every node has had the chance to respond differently. */
const REJECTIONS: ReadonlySet<Reason> = new Set([
  "EXPIRED_TOKEN",
  "SESSION_REVOKED",
  "INVALID_CLIENT_TOKEN_ID",
  "SIGNATURE_DOES_NOT_MATCH",
  "ACCOUNT_NOT_FOUND",
  "REQUEST_TIME_TOO_SKEWED",
  "INVALID_TOKEN",
  "POSITION_DROPPED",
  "INTERNAL",
  "UNIMPLEMENTED",
] as const);

function toEvent({ event }: pb.WatchResponse): WatchEvent {
  switch (event.case) {
    case "changes": {
      const changes = event.value.changes.map(({ account, arn, revision, deleted }) => {
        return { account, arn, revision, deleted };
      });
      return { type: "changes", changes };
    }
    case "checkpoint": {
      const { token, consistencyToken, stalenessBound } = event.value;
      const stalenessMs = stalenessBound && durationMs(stalenessBound);
      return { type: "checkpoint", token, consistencyToken, stalenessMs };
    }
    case "reset":
      return { type: "reset", reason: event.value.reason };
    default:
      // Skipping it could hide a change.
      return { type: "reset", reason: "the node sent an event that this client does not know" };
  }
}

/** Waits for a message. Its timer keeps the process alive, and ignores a slow consumer. */
function receive<T>(messages: AsyncIterator<T>, stop: AbortSignal): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  const fail = (message: string) => reject(new TidegateError("UNAVAILABLE", message, true));
  const onStop = () => fail("the watch is closed");
  const timer = setTimeout(fail, SILENCE_MS_MAX, "the node has stopped sending checkpoints");
  stop.addEventListener("abort", onStop);
  messages.next().then((result) => {
    if (result.done) fail("the node ended the watch");
    else resolve(result.value);
  }, reject);
  return promise.finally(() => {
    clearTimeout(timer);
    stop.removeEventListener("abort", onStop);
  });
}

export class Watcher implements Watch {
  readonly #context: WatchContext;
  readonly #allAccounts: boolean;
  readonly #closed = new AbortController();
  readonly #stop: AbortSignal;
  readonly #events = this.#run();
  #token: string;
  /** Until the first event, a wrong address or CA must not look like a quiet account. */
  #hasStarted = false;
  #failingSince: number | undefined;
  /** Since the last checkpoint. */
  #failures = 0;
  #rejections = 0;

  constructor(context: WatchContext, options: WatchOptions) {
    wire.checkKeys("options", options, ["token", "allAccounts"]);
    this.#context = context;
    this.#token = wire.text("token", options.token ?? "");
    this.#allAccounts = options.allAccounts === true;
    this.#stop = AbortSignal.any([this.#closed.signal, context.closed]);
  }

  get token(): string {
    return this.#token;
  }

  close(): void {
    this.#closed.abort();
  }

  [Symbol.asyncIterator](): AsyncIterator<WatchEvent> {
    return this.#events;
  }

  async *#run(): AsyncGenerator<WatchEvent> {
    const { nodes, closed } = this.#context;
    while (!this.#stop.aborted) {
      for (const node of nodes) {
        if (this.#stop.aborted) break;
        try {
          yield* this.#read(node);
        } catch (error) {
          if (!this.#stop.aborted) await this.#recover(error);
        }
      }
    }
    if (!this.#closed.signal.aborted) closed.throwIfAborted();
  }

  /** Yields the events of one call, reading each only when the application asks for it. */
  async *#read(node: Node): AsyncGenerator<WatchEvent> {
    const { tokens } = this.#context;
    const method = pb.ChangeService.method.watch;
    const input = create(method.input, { token: this.#token, allAccounts: this.#allAccounts });
    const call = new AbortController();
    const signal = AbortSignal.any([call.signal, this.#stop]);
    const required = tokens.all().slice(-HEADER_TOKENS_MAX);
    const messages = node.serverStream(method, input, signal, required);
    try {
      while (!this.#stop.aborted) {
        const event = toEvent(await receive(messages, this.#stop));
        this.#hasStarted = true;
        if (event.type === "checkpoint") {
          this.#token = event.token;
          this.#failures = this.#rejections = 0;
          tokens.confirm(event.consistencyToken);
        }
        yield event;
      }
    } finally {
      call.abort();
    }
  }

  /** Prepares to call the next node, or throws `error` if that cannot help. */
  async #recover(error: unknown): Promise<void> {
    if (!(error instanceof TidegateError) || this.#isFinal(error)) throw error;
    await this.#context.repair(error);
    const rounds = Math.floor(this.#failures / this.#context.nodes.length);
    const ceiling = Math.min(RETRY_MS.min * 2 ** rounds, RETRY_MS.max);
    const delay = (ceiling * (1 + Math.random())) / 2;
    await sleep(delay, undefined, { signal: this.#stop }).catch(() => {});
  }

  /** Counts a failure, and returns whether it ends the watch. */
  #isFinal(error: TidegateError): boolean {
    const { nodes, timeoutMs } = this.#context;
    this.#failures += 1;
    if (REJECTIONS.has(error.reason)) return ++this.#rejections > nodes.length;
    if (!error.retryable) return true;
    if (this.#hasStarted) return false;
    this.#failingSince ??= performance.now();
    return this.#failures >= nodes.length && performance.now() > this.#failingSince + timeoutMs;
  }
}
