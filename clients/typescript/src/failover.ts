/**
 * Runs a call on the first node that can serve it.
 *
 * A slow attempt of a read is not canceled: another one starts on the next node, and the first
 * result wins. A node that fails or is slow is avoided until a probe succeeds.
 */

import { type Reason, TidegateError } from "./errors.js";

/** The longest time that a call waits for one node before it also tries another. */
const HEDGE_MS_MAX = 1_000;
const RETRY_MS = { min: 50, max: 1_000 };
const PROBE_MS = { min: 1_000, max: 30_000 };

/** Failures that pass with time. They are retried until the deadline. */
const TRANSIENT: ReadonlySet<Reason> = new Set([
  ...["UNAVAILABLE", "NOT_READY", "OVERLOADED", "ACCOUNT_FENCED"],
  ...["NO_QUORUM", "TOO_STALE", "NOT_YET_PROPAGATED"],
  ...["UNKNOWN_OUTCOME", "DISK_FULL"],
] as const);
/** Failures that may be specific to a node. Each node is tried once. */
const NODE_SPECIFIC: ReadonlySet<Reason> = new Set([
  ...["INVALID_CLIENT_TOKEN_ID", "ACCOUNT_NOT_FOUND", "REQUEST_TIME_TOO_SKEWED"],
  ...["INVALID_TOKEN", "INTERNAL", "UNIMPLEMENTED"],
] as const);

/** Starts an attempt and returns a function that cancels it. It calls `done` asynchronously. */
export type Attempt<N, T> = (node: N, done: (result: T | TidegateError) => void) => () => void;

interface Member<N> {
  readonly node: N;
  /** The time of the last failure, or 0 if the node is healthy. */
  failedAt: number;
  probeAt: number;
  probeIntervalMs: number;
}

export class Failover<N> {
  readonly #members: readonly Member<N>[];
  readonly #probe: (node: N) => Promise<unknown>;
  readonly #calls = new Set<(error: TidegateError) => void>();
  #closed: TidegateError | undefined;

  /** `nodes` are in order of preference. */
  constructor(nodes: readonly N[], probe: (node: N) => Promise<unknown>) {
    this.#members = nodes.map((node) => ({ node, failedAt: 0, probeAt: 0, probeIntervalMs: 0 }));
    this.#probe = probe;
  }

  /** Fails all current and future calls. */
  close(): void {
    this.#closed = new TidegateError("CLOSED", "the client is closed");
    for (const fail of this.#calls) fail(this.#closed);
  }

  /** `deadline` is a value of `performance.now()`. Without `hedge`, slowness is not a failure. */
  run<T>(attempt: Attempt<N, T>, deadline: number, hedge = true): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#closed) return reject(this.#closed);
      const { length } = this.#members;
      const hedgeMs = Math.min(HEDGE_MS_MAX, (deadline - performance.now()) / (length + 1));
      const active = new Map<Member<N>, () => void>();
      /** The nodes that are not tried again in this round, and those that never are. */
      const tried = new Set<Member<N>>();
      const excluded = new Set<Member<N>>();
      let lastError: TidegateError | undefined;
      let nodeError: TidegateError | undefined;
      let mayRecover = false;
      let retryMs = RETRY_MS.min;
      let timer: NodeJS.Timeout | undefined;

      const finish = (result: T | TidegateError) => {
        clearTimeout(timer);
        this.#calls.delete(finish);
        for (const cancel of active.values()) cancel();
        active.clear();
        if (result instanceof TidegateError) reject(result);
        else resolve(result);
      };
      const expire = () => {
        const message = "no node responded before the deadline";
        finish(lastError ?? new TidegateError("DEADLINE_EXCEEDED", message, true));
      };
      const schedule = (delayMs: number, action: () => void) => {
        clearTimeout(timer);
        const remaining = deadline - performance.now();
        const isLast = delayMs >= remaining;
        const wait = Math.max(1, Math.ceil(Math.min(delayMs, remaining)));
        timer = setTimeout(isLast ? expire : action, wait);
      };
      const onResult = (member: Member<N>, result: T | TidegateError) => {
        if (!active.delete(member)) return;
        if (!(result instanceof TidegateError)) {
          member.failedAt = 0;
          return finish(result);
        }
        if (NODE_SPECIFIC.has(result.reason)) {
          excluded.add(member);
          nodeError = result;
        } else if (!TRANSIENT.has(result.reason)) {
          return finish(result);
        } else if (result.reason !== "UNAVAILABLE") {
          mayRecover = true;
        }
        // A node's own reason is more informative than a connection failure.
        if (result.reason !== "UNAVAILABLE" || !lastError) lastError = result;
        this.#markFailed(member);
        next();
      };
      const next = () => {
        const member = this.#select((m) => !tried.has(m) && !excluded.has(m) && !active.has(m));
        if (member) {
          tried.add(member);
          const cancel = attempt(member.node, (result) => onResult(member, result));
          active.set(member, cancel);
          return schedule(hedge && length > 1 ? hedgeMs : Infinity, () => {
            if (active.has(member)) this.#markFailed(member);
            next();
          });
        }
        // Unreachable nodes do not delay an error that all the others agree on.
        const isFinal = excluded.size === length || (active.size === 0 && !mayRecover);
        if (nodeError && isFinal) return finish(nodeError);
        retryMs = Math.min(2 * retryMs, RETRY_MS.max);
        schedule((retryMs * (1 + Math.random())) / 2, () => {
          if (!nodeError || mayRecover) tried.clear();
          next();
        });
      };

      this.#calls.add(finish);
      next();
    });
  }

  /** Returns the first healthy node, or else the one whose failure is the oldest. */
  #select(isEligible: (member: Member<N>) => boolean): Member<N> | undefined {
    let best: Member<N> | undefined;
    for (const member of this.#members) {
      if (isEligible(member) && (!best || member.failedAt < best.failedAt)) best = member;
    }
    for (const member of this.#members) {
      if (member === best || !best) break;
      if (member.failedAt && performance.now() >= member.probeAt) this.#startProbe(member);
    }
    return best;
  }

  #markFailed(member: Member<N>): void {
    const now = performance.now();
    if (!member.failedAt) {
      // The interval keeps growing for a node that passes probes but soon fails again.
      if (now - member.probeAt > PROBE_MS.max) member.probeIntervalMs = 0;
      this.#scheduleProbe(member);
    }
    member.failedAt = now;
  }

  #scheduleProbe(member: Member<N>): void {
    const doubled = Math.max(2 * member.probeIntervalMs, PROBE_MS.min);
    member.probeIntervalMs = Math.min(doubled, PROBE_MS.max);
    member.probeAt = performance.now() + member.probeIntervalMs;
  }

  #startProbe(member: Member<N>): void {
    this.#scheduleProbe(member);
    this.#probe(member.node).then(
      () => (member.failedAt = 0),
      () => {},
    );
  }
}

/** Adapts an asynchronous function to an {@link Attempt}. */
export function abortable<N, T>(call: (node: N, signal: AbortSignal) => Promise<T>): Attempt<N, T> {
  return (node, done) => {
    const abort = new AbortController();
    call(node, abort.signal).then(done, (cause: unknown) => {
      if (cause instanceof TidegateError) done(cause);
      else done(new TidegateError("INTERNAL", String(cause), false, { cause }));
    });
    return () => abort.abort();
  };
}
