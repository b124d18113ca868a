/** The client. */

import { readFileSync } from "node:fs";
import { createSecureContext } from "node:tls";

import { create } from "@bufbuild/protobuf";
import type { DescMessage, DescMethodUnary, MessageShape } from "@bufbuild/protobuf";
import { durationFromMs } from "@bufbuild/protobuf/wkt";

import { Agent } from "./agent.js";
import * as changes from "./changes.js";
import { Connection } from "./connection.js";
import { AccessDeniedError, type Reason, TidegateError, invalid } from "./errors.js";
import { type Attempt, Failover, abortable } from "./failover.js";
import { ChangeService } from "./generated/tidegate/change/v1/change_pb.js";
import * as pb from "./generated/tidegate/decision/v1/decision_pb.js";
import * as propagation from "./generated/tidegate/propagation/v1/propagation_pb.js";
import { Node } from "./node.js";
import { type Plan, fromFilter, toPlan } from "./plan.js";
import { type CredentialSource, Signer } from "./signer.js";
import { HEADER_TOKENS_MAX, TokenSet } from "./tokens.js";
import type * as types from "./types.js";
import { type Watch, type WatchOptions, Watcher } from "./watch.js";
import * as wire from "./wire.js";

/** The settings of a client. The defaults suit the output of `tidegate env`. */
export interface ClientOptions {
  /** The nodes' gRPC URLs, in order of preference. Defaults to `TIDEGATE_ENDPOINTS`. */
  readonly endpoints?: readonly string[] | undefined;
  /**
   * A local `tidegate agent` to use instead of nodes, as `unix:path` or `http://127.0.0.1:port`. It
   * needs no credentials. Defaults to `TIDEGATE_AGENT`, unless `endpoints` is set.
   */
  readonly agent?: string | undefined;
  /** The agent's token file. Defaults to `TIDEGATE_AGENT_TOKEN_FILE`. */
  readonly agentTokenFile?: string | undefined;
  /** Credentials or an AWS SDK credential provider. Defaults to the standard AWS chain. */
  readonly credentials?: CredentialSource | undefined;
  /** Defaults to the region of the AWS configuration. */
  readonly region?: string | undefined;
  /** Trusted CA certificates in PEM format. Defaults to the file `AWS_CA_BUNDLE`, if it is set. */
  readonly ca?: string | Uint8Array | undefined;
  /** The default time limit for a call. Defaults to 5 seconds. */
  readonly timeoutMs?: number | undefined;
  /** Further concurrent calls fail with `OVERLOADED`. Defaults to 10,000. */
  readonly maxPending?: number | undefined;
}

/** The part of an AWS SDK v3 client that `Client.attach` uses. */
export interface AwsSdkClient {
  readonly middlewareStack: { add(middleware: any, options: { step: "deserialize" }): void };
}

/** An omitted argument. An explicit `undefined` is rejected, since it may be a missing identity. */
type Optional<T> = [] | [options: T];

const CLIENT_KEYS = [
  "endpoints",
  "agent",
  "agentTokenFile",
  "credentials",
  "region",
  "ca",
  "timeoutMs",
  "maxPending",
];
const TIMEOUT_MS = 5_000;
const WAIT_TIMEOUT_MS = 30_000;
const WRITE_TIMEOUT_MS = 30_000;
/** The time that the first node has for a write. It doubles each time it expires. */
const WRITE_ATTEMPT_MS = 5_000;
const TIMER_MS_MAX = 2 ** 31 - 1;
const PENDING_MAX = 10_000;
/** Larger checks get a call of their own, because an oversized message would end the stream. */
const STREAM_REQUEST_SIZE_MAX = 16_384;
const CREDENTIAL_REASONS: readonly Reason[] = [
  "EXPIRED_TOKEN",
  "SESSION_REVOKED",
  "INVALID_CLIENT_TOKEN_ID",
  "SIGNATURE_DOES_NOT_MATCH",
];
/** Failures after which a write may have taken effect. */
const AMBIGUOUS_REASONS: readonly Reason[] = [
  "UNAVAILABLE",
  "UNKNOWN_OUTCOME",
  "NOT_YET_PROPAGATED",
];
const CREDENTIAL_RELOAD_MS = 1_000;
const { authorize, batchAuthorize, explain, planResources } = pb.DecisionService.method;

function hasReason(error: unknown, reasons: readonly Reason[]): boolean {
  return error instanceof TidegateError && reasons.includes(error.reason);
}

function isTokenError(error: unknown): boolean {
  return hasReason(error, ["INVALID_TOKEN", "POSITION_DROPPED"]);
}

function positive(name: string, value: number): number {
  if (typeof value === "number" && value > 0 && value <= TIMER_MS_MAX) return value;
  throw invalid(`${name} must be a positive number below 2^31`);
}

function optionsOf<T extends object>(rest: Optional<T>, keys: readonly string[]): Partial<T> {
  if (rest.length === 0) return {};
  wire.checkKeys("options", rest[0], keys);
  return rest[0];
}

function readCaBundle(): Buffer | undefined {
  const path = process.env["AWS_CA_BUNDLE"];
  try {
    return path ? readFileSync(path) : undefined;
  } catch (error) {
    throw invalid(`failed to read AWS_CA_BUNDLE: ${String(error)}`);
  }
}

function findAgent({ agent, agentTokenFile, endpoints }: ClientOptions): Agent | undefined {
  if (endpoints !== undefined) {
    if (agent !== undefined) throw invalid("pass either endpoints or an agent, not both");
    return undefined;
  }
  const address = agent ?? (process.env["TIDEGATE_AGENT"] || undefined);
  const tokenFile = agentTokenFile ?? process.env["TIDEGATE_AGENT_TOKEN_FILE"];
  return address === undefined ? undefined : new Agent(address, tokenFile);
}

function nodeConnections(options: ClientOptions): Connection[] {
  const configured = process.env["TIDEGATE_ENDPOINTS"]?.split(",").filter((url) => url.trim());
  const endpoints = options.endpoints ?? configured;
  if (!Array.isArray(endpoints) || endpoints.length === 0) {
    throw invalid("no endpoints: pass a list of URLs, or set TIDEGATE_ENDPOINTS");
  }
  const ca = options.ca === undefined ? readCaBundle() : Buffer.from(options.ca);
  if (ca?.includes("-----BEGIN ") === false) throw invalid("the CA bundle is not in PEM format");
  const secureContext = createSecureContext(ca ? { ca } : {});
  return endpoints.map((endpoint) => new Connection({ endpoint, secureContext }));
}

/** Sends an empty batch, which succeeds once the node has reached `tokens`. */
function reach(node: Node, tokens: readonly string[], signal: AbortSignal): Promise<unknown> {
  return node.unary(batchAuthorize, create(batchAuthorize.input), tokens, signal);
}

/**
 * A client of a Tidegate cluster. Create one and share it: it connects on first use, and does not
 * keep an idle process alive.
 *
 * A call that cannot obtain a decision rejects with a {@link TidegateError}.
 */
export class Client {
  readonly #tokens = new TokenSet();
  readonly #signer: Signer;
  readonly #nodes: readonly Node[];
  readonly #failover: Failover<Node>;
  readonly #timeoutMs: number;
  readonly #maxPending: number;
  readonly #usesAgent: boolean;
  readonly #closed = new AbortController();
  #pending = 0;
  #verifying: Promise<void> | undefined;
  #credentialsReloadedAt = -Infinity;

  constructor(options: ClientOptions = {}) {
    wire.checkKeys("options", options, CLIENT_KEYS);
    const agent = findAgent(options);
    const connections = agent ? [new Connection(agent)] : nodeConnections(options);
    this.#usesAgent = agent !== undefined;
    this.#timeoutMs = positive("timeoutMs", options.timeoutMs ?? TIMEOUT_MS);
    this.#maxPending = positive("maxPending", options.maxPending ?? PENDING_MAX);
    this.#signer = new Signer(options.credentials, options.region);
    this.#nodes = connections.map((to) => new Node(to, agent ?? this.#signer, this.#tokens));
    this.#failover = new Failover(this.#nodes, (node) => {
      return reach(node, this.#headerTokens(), AbortSignal.timeout(TIMEOUT_MS));
    });
  }

  /** Decides one request. A deny is a result, not an error: test `decision.allowed`. */
  async check(
    action: string,
    resource: string,
    ...rest: Optional<types.CheckOptions>
  ): Promise<types.Decision> {
    return this.#check(action, resource, optionsOf(rest, wire.CHECK_KEYS), false);
  }

  async #check(
    action: string,
    resource: string,
    options: Partial<types.CheckOptions>,
    includeMessage: boolean,
  ): Promise<types.Decision> {
    const request = wire.toRequest(action, resource, options);
    if (options.includeMessage === undefined) request.includeMessage = includeMessage;
    if (wire.requestSize(request) > STREAM_REQUEST_SIZE_MAX) {
      const response = await this.#read(authorize, create(authorize.input, { request }), options);
      return wire.orThrow(wire.fromDecision(response.decision, response.consistencyMetadata));
    }
    const freshness = wire.toFreshness(options.consistency);
    return this.#run<types.Decision>(
      (node, done) => node.check(request, freshness, done),
      this.#deadline(options.timeoutMs),
    );
  }

  /** Like {@link check}, but a deny rejects with an {@link AccessDeniedError}. */
  async require(
    action: string,
    resource: string,
    ...rest: Optional<types.CheckOptions>
  ): Promise<types.Decision> {
    const decision = await this.#check(action, resource, optionsOf(rest, wire.CHECK_KEYS), true);
    if (!decision.allowed) throw new AccessDeniedError(decision);
    return decision;
  }

  /**
   * Decides up to 1,000 requests on one view. Results are in request order. A request that cannot
   * be decided yields its error and does not affect the others.
   */
  async checkBatch(
    requests: readonly types.AuthorizationRequest[],
    options: types.CallOptions = {},
  ): Promise<(types.Decision | TidegateError)[]> {
    wire.checkKeys("options", options, wire.CALL_KEYS);
    const converted = Array.from(requests, (request) => {
      try {
        wire.checkKeys("a request", request, wire.BATCH_KEYS);
        return wire.toRequest(request.action, request.resource, request);
      } catch (error) {
        if (error instanceof TidegateError) return error;
        throw error;
      }
    });
    const input = create(batchAuthorize.input);
    for (const item of converted) if (!(item instanceof TidegateError)) input.requests.push(item);
    const { decisions, consistencyMetadata } = await this.#read(batchAuthorize, input, options);
    if (decisions.length !== input.requests.length) {
      throw new TidegateError("INTERNAL", "the response has the wrong number of decisions");
    }
    let next = 0;
    return converted.map((item) => {
      if (item instanceof TidegateError) return item;
      return wire.fromDecision(decisions[next++], consistencyMetadata);
    });
  }

  /** Decides one request and explains why. Requires `tidegate:Explain`. */
  async explain(
    action: string,
    resource: string,
    ...rest: Optional<types.CheckOptions>
  ): Promise<types.Explanation> {
    const options = optionsOf(rest, wire.CHECK_KEYS);
    const input = create(explain.input, { request: wire.toRequest(action, resource, options) });
    const response = await this.#read(explain, input, options);
    const decision = wire.fromDecision(response.decision, response.consistencyMetadata);
    const { text, missingKeys } = response;
    return { decision: wire.orThrow(decision), text, missingKeys };
  }

  /**
   * Returns the condition under which the action is allowed on resources whose ARN starts with
   * `resourcePrefix`. Rejects with `UNSUPPORTED_POLICY` if no condition is equivalent, and with
   * `VALIDATION_ERROR` if it depends on one of your own condition keys that is in neither `context`
   * nor `absentKeys`.
   */
  async plan(
    action: string,
    resourcePrefix: string,
    ...rest: Optional<types.PlanOptions>
  ): Promise<Plan> {
    const options = optionsOf(rest, wire.PLAN_KEYS);
    const request = wire.toRequest(action, resourcePrefix, options);
    const absentKeys = wire.absentKeys(options.absentKeys);
    const input = create(planResources.input, { request, absentKeys });
    const { filter, consistencyMetadata } = await this.#read(planResources, input, options);
    return toPlan(fromFilter(filter), wire.fromMetadata(consistencyMetadata));
  }

  /**
   * Waits until the changes that `token` covers have reached every node in the scope, or rejects
   * with `NOT_YET_PROPAGATED` after the timeout, which defaults to 30 seconds. Requires
   * `tidegate:WaitForPropagation`.
   */
  async waitForPropagation(token: string, options: types.WaitOptions = {}): Promise<void> {
    wire.checkKeys("options", options, ["scope", "timeoutMs"]);
    const method = propagation.PropagationService.method.waitForPropagation;
    const scope = toScope(options.scope ?? "all");
    const deadline = this.#deadline(options.timeoutMs ?? WAIT_TIMEOUT_MS);
    // The node stops a little earlier, so that there is time to report the missing nodes.
    const end = deadline - Math.min(500, (deadline - performance.now()) / 4);
    const wait = async (part: string, node: Node, signal: AbortSignal) => {
      const timeout = durationFromMs(Math.max(0, Math.ceil(end - performance.now())));
      const input = create(method.input, { token: part, scope, timeout });
      let finished: propagation.Finished | undefined;
      for await (const { event } of node.serverStream(method, input, signal)) {
        if (event.case === "finished") finished = event.value;
      }
      if (finished?.covered) return finished;
      if (!finished) throw new TidegateError("UNAVAILABLE", "the node ended the stream", true);
      const message = `the change has not reached ${finished.missing.join(", ")}`;
      throw new TidegateError("NOT_YET_PROPAGATED", message, true);
    };
    for (const part of wire.splitTokens(token)) {
      const attempt = abortable((node: Node, signal) => wait(part, node, signal));
      await this.#run(attempt, deadline, false);
    }
  }

  /**
   * Applies up to 1,000 writes to the caller's account in order, all or nothing. Retries take
   * effect once, and later calls reflect the writes.
   *
   * After an error nothing has changed, unless it has `outcomeUnknown`. Its `step` or
   * `precondition` is the index of the one that was rejected.
   */
  async applyChangeSet(
    steps: readonly changes.Step[],
    options: changes.ChangeSetOptions = {},
  ): Promise<changes.AppliedChangeSet> {
    this.#requireNodes("a change set");
    const input = changes.toChangeSet(steps, options);
    const deadline = this.#deadline(options.timeoutMs ?? WRITE_TIMEOUT_MS);
    let attemptMs = this.#nodes.length > 1 ? WRITE_ATTEMPT_MS : TIMER_MS_MAX;
    // The attempts that are in progress, or that ended without a definite response.
    let inDoubt = 0;
    const attempt = abortable(async (node: Node, canceled) => {
      const timeout = AbortSignal.timeout(attemptMs);
      const signal = AbortSignal.any([canceled, timeout]);
      const method = ChangeService.method.applyChangeSet;
      inDoubt += 1;
      try {
        const response = await node.unary(method, input, this.#headerTokens(), signal);
        this.#tokens.confirm(response.metadata?.token ?? "");
        return response;
      } catch (error) {
        if (timeout.aborted) attemptMs = Math.min(2 * attemptMs, TIMER_MS_MAX);
        if (!hasReason(error, AMBIGUOUS_REASONS)) inDoubt -= 1;
        throw error;
      }
    });
    try {
      return changes.toApplied(await this.#run(attempt, deadline, false));
    } catch (error) {
      if (!(error instanceof TidegateError)) throw error;
      const { reason, message, retryable, cause, step, precondition } = error;
      const outcomeUnknown = inDoubt > 0 && !input.dryRun;
      const details = { cause, step, precondition, outcomeUnknown, requestId: input.requestId };
      throw new TidegateError(reason, message, retryable, details);
    }
  }

  /**
   * Returns the feed of changes. Once it has an event, it outlasts any outage: it resumes at
   * another node from the last checkpoint that it returned. Later calls reflect that checkpoint. It
   * throws if no node would accept it. Requires `tidegate:Watch`.
   */
  watch(options: WatchOptions = {}): Watch {
    this.#requireNodes("a watch");
    const repair = async (error: TidegateError) => {
      if (hasReason(error, CREDENTIAL_REASONS)) this.#signer.invalidate();
      if (!isTokenError(error)) return;
      await this.#dropInvalidTokens(this.#deadline(undefined)).catch(() => {});
    };
    const context = {
      nodes: this.#nodes,
      tokens: this.#tokens,
      timeoutMs: this.#timeoutMs,
      closed: this.#closed.signal,
      repair,
    };
    return new Watcher(context, options);
  }

  /**
   * Everything that this client has read or observed, for another client's {@link observe} or for
   * {@link waitForPropagation}. Empty before the first response.
   */
  get token(): string {
    return this.#tokens.all().join(",");
  }

  /** Makes all later decisions reflect the state that `token` identifies. */
  observe(token: string): void {
    if (token === "") return;
    for (const part of wire.splitTokens(token)) this.#tokens.observe(part);
  }

  /** Makes all later decisions reflect the writes of an AWS SDK v3 client, and returns it. */
  attach<T extends AwsSdkClient>(sdkClient: T): T {
    type Output = { response?: { headers?: Record<string, string> } };
    const middleware = (next: (args: unknown) => Promise<Output>) => async (args: unknown) => {
      const output = await next(args);
      this.#tokens.confirm(output.response?.headers?.["x-tidegate-token"] ?? "");
      return output;
    };
    // The low priority places it below the deserializer, so it also sees error responses.
    const options = { step: "deserialize", priority: "low" } as const;
    sdkClient.middlewareStack.add(middleware, options);
    return sdkClient;
  }

  /** Closes the connections. Calls in progress and later calls reject with `CLOSED`. */
  close(): void {
    this.#closed.abort(new TidegateError("CLOSED", "the client is closed"));
    this.#failover.close();
    for (const node of this.#nodes) node.close();
  }

  #requireNodes(feature: string): void {
    if (!this.#usesAgent) return;
    throw invalid(`${feature} needs endpoints and AWS credentials; an agent only decides`);
  }

  #deadline(timeoutMs: number | undefined): number {
    return performance.now() + positive("timeoutMs", timeoutMs ?? this.#timeoutMs);
  }

  #headerTokens(): string[] {
    return this.#tokens.all().slice(0, HEADER_TOKENS_MAX);
  }

  /** Calls a unary method of the decision service. */
  #read<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    input: MessageShape<I> & Pick<pb.AuthorizeRequest, "consistency">,
    options: types.CallOptions,
  ): Promise<MessageShape<O>> {
    input.consistency = wire.toConsistency(wire.toFreshness(options.consistency));
    const attempt = abortable(async (node: Node, signal) => {
      // Tokens that do not fit into the header are sent first, in calls of their own.
      const tokens = this.#tokens.all();
      while (tokens.length > HEADER_TOKENS_MAX) {
        await reach(node, tokens.splice(-HEADER_TOKENS_MAX), signal);
      }
      const response = await node.unary(method, input, tokens, signal);
      const { consistencyMetadata } = response as Partial<pb.AuthorizeResponse>;
      this.#tokens.confirm(consistencyMetadata?.token ?? "");
      return response;
    });
    return this.#run(attempt, this.#deadline(options.timeoutMs));
  }

  /** Runs a call with failover, and repeats it after replacing rejected credentials or tokens. */
  async #run<T>(attempt: Attempt<Node, T>, deadline: number, hedge = true): Promise<T> {
    if (this.#pending >= this.#maxPending) {
      const message = `the client has ${this.#maxPending} calls in progress`;
      throw new TidegateError("OVERLOADED", message, true);
    }
    this.#pending += 1;
    let hasReloaded = false;
    try {
      for (;;) {
        const { dropped } = this.#tokens;
        try {
          return await this.#failover.run(attempt, deadline, hedge);
        } catch (error) {
          if (hasReason(error, CREDENTIAL_REASONS) && !hasReloaded) {
            hasReloaded = true;
            this.#reloadCredentials();
          } else if (isTokenError(error)) {
            if (this.#tokens.dropped === dropped) await this.#dropInvalidTokens(deadline);
            // If none of the client's tokens was invalid, the call's own token is.
            if (this.#tokens.dropped === dropped) throw error;
          } else {
            throw error;
          }
          if (performance.now() >= deadline) throw error;
        }
      }
    } finally {
      this.#pending -= 1;
    }
  }

  #reloadCredentials(): void {
    if (performance.now() - this.#credentialsReloadedAt < CREDENTIAL_RELOAD_MS) return;
    this.#credentialsReloadedAt = performance.now();
    this.#signer.invalidate();
  }

  /** Tests each token separately, so that an invalid one does not take valid ones with it. */
  #dropInvalidTokens(deadline: number): Promise<void> {
    const verify = async (token: string) => {
      const attempt = abortable((node: Node, signal) => reach(node, [token], signal));
      try {
        await this.#failover.run(attempt, this.#deadline(undefined));
      } catch (error) {
        if (isTokenError(error)) this.#tokens.drop(token);
      }
    };
    const verifyAll = async () => {
      const tokens = this.#tokens.all();
      while (tokens.length > 0) await Promise.all(tokens.splice(-HEADER_TOKENS_MAX).map(verify));
    };
    // Concurrent calls share the work, but each has its own deadline.
    const verifying = (this.#verifying ??= verifyAll().finally(
      () => (this.#verifying = undefined),
    ));
    return new Promise((resolve, reject) => {
      const message = "timed out while verifying consistency tokens";
      const expire = () => reject(new TidegateError("DEADLINE_EXCEEDED", message, true));
      const timer = setTimeout(expire, Math.max(1, deadline - performance.now()));
      void verifying.then(() => {
        clearTimeout(timer);
        resolve();
      });
    });
  }
}

function toScope(scope: NonNullable<types.WaitOptions["scope"]>): propagation.Scope {
  const message = create(propagation.ScopeSchema);
  if (scope === "quorum") message.scope = { case: "quorumOfEachRegion", value: true };
  else if (scope !== "all") {
    message.scope = { case: "region", value: wire.nonEmpty("scope.region", scope.region) };
  }
  return message;
}
