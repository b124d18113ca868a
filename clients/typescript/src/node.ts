/** Authenticated RPCs to one node or agent. */

import { create, toBinary } from "@bufbuild/protobuf";
import type {
  DescMessage,
  DescMethod,
  DescMethodStreaming,
  DescMethodUnary,
  MessageShape,
} from "@bufbuild/protobuf";

import { Agent } from "./agent.js";
import type { Connection } from "./connection.js";
import { TidegateError, fromRpcError } from "./errors.js";
import * as pb from "./generated/tidegate/decision/v1/decision_pb.js";
import type { Credentials, Signer } from "./signer.js";
import { DecisionStream } from "./stream.js";
import { HEADER_TOKENS_MAX, type TokenSet } from "./tokens.js";
import type { Decision } from "./types.js";
import { type Freshness, fromDecision, toConsistency } from "./wire.js";

/** The minimum time between attempts to open a stream to an unreachable node. */
const RECONNECT_MS = 100;

export class Node {
  readonly #connection: Connection;
  readonly #signer: Signer | Agent;
  readonly #tokens: TokenSet;
  #stream: DecisionStream | undefined;
  #streamCredentials: Credentials | undefined;

  constructor(connection: Connection, signer: Signer | Agent, tokens: TokenSet) {
    this.#connection = connection;
    this.#signer = signer;
    this.#tokens = tokens;
  }

  /** Sends a check on the stream, and returns a function that cancels it. */
  check(
    request: pb.AuthorizationRequest,
    freshness: Freshness,
    done: (result: Decision | TidegateError) => void,
  ): () => void {
    const failure = this.#stream?.failure;
    if (failure?.error.reason === "UNAVAILABLE") {
      if (performance.now() - failure.time < RECONNECT_MS) {
        queueMicrotask(() => done(failure.error));
        return () => {};
      }
    }
    const stream = this.#currentStream();
    const missing = freshness.strong ? [] : this.#tokens.missingOn(stream.id);
    const message = create(pb.AuthorizeStreamRequestSchema);
    message.request = request;
    const tokens = freshness.tokens ? [...missing, ...freshness.tokens] : missing;
    message.consistency = toConsistency({ ...freshness, tokens });
    return stream.send(message, (response) => {
      if (response instanceof TidegateError) return done(response);
      const metadata = response.consistencyMetadata;
      if (metadata) {
        this.#tokens.confirmSent(missing, stream.id);
        this.#tokens.confirm(metadata.token, stream.id);
      }
      const result = fromDecision(response.decision, metadata);
      if (result instanceof TidegateError) return done(result);
      // A request with tokens cannot also have a bound, so the bound is enforced here.
      const { boundedMs } = freshness;
      if (tokens.length > 0 && (result.stalenessMs ?? Infinity) > (boundedMs ?? Infinity)) {
        const message = `the view of ${result.node} may be older than ${boundedMs} ms`;
        return done(new TidegateError("TOO_STALE", message, true));
      }
      done(result);
    });
  }

  /** Calls a unary method once the node has reached `tokens`. */
  async unary<I extends DescMessage, O extends DescMessage>(
    method: DescMethodUnary<I, O>,
    input: MessageShape<I>,
    tokens: readonly string[],
    signal: AbortSignal,
  ): Promise<MessageShape<O>> {
    const { transport, name } = this.#connection;
    try {
      const credentials = await this.#credentials();
      const payload = toBinary(method.input, input);
      const headers = await this.#headers(method, credentials, tokens, payload);
      signal.throwIfAborted();
      const response = await transport.unary(method, signal, undefined, headers, input as never);
      this.#tokens.confirmSent(tokens, undefined, response.header.get("x-tidegate-joined"));
      return response.message;
    } catch (error) {
      throw fromRpcError(error, name);
    }
  }

  /** Calls a method that takes one message and returns a stream. */
  async *serverStream<I extends DescMessage, O extends DescMessage>(
    method: DescMethodStreaming<I, O>,
    input: MessageShape<I>,
    signal: AbortSignal,
    tokens: readonly string[] = [],
  ): AsyncGenerator<MessageShape<O>> {
    const { transport, name } = this.#connection;
    async function* once() {
      yield input as never;
    }
    try {
      const credentials = await this.#credentials();
      const payload = toBinary(method.input, input);
      const headers = await this.#headers(method, credentials, tokens, payload);
      signal.throwIfAborted();
      yield* (await transport.stream(method, signal, undefined, headers, once())).message;
    } catch (error) {
      throw fromRpcError(error, name);
    }
  }

  close(): void {
    this.#stream?.retire();
    this.#connection.close();
  }

  /** A stream is signed only once, so new credentials need a new stream. */
  #currentStream(): DecisionStream {
    const current = this.#signer instanceof Agent ? undefined : this.#signer.current();
    const signed = this.#streamCredentials;
    if (signed && signed.accessKeyId !== current?.accessKeyId) this.#stream?.retire();
    if (!this.#stream || this.#stream.isRetired) {
      this.#streamCredentials = undefined;
      this.#stream = new DecisionStream((requests, signal) => this.#open(requests, signal));
    }
    return this.#stream;
  }

  async *#open(requests: AsyncIterable<pb.AuthorizeStreamRequest>, signal: AbortSignal) {
    const { transport, name } = this.#connection;
    const method = pb.DecisionService.method.authorizeStream;
    try {
      const credentials = await this.#credentials();
      signal.throwIfAborted();
      this.#streamCredentials = credentials;
      // The node waits for these before it authenticates, in case they cover a new access key.
      const tokens = this.#tokens.all().slice(0, HEADER_TOKENS_MAX);
      const headers = await this.#headers(method, credentials, tokens);
      signal.throwIfAborted();
      yield* (await transport.stream(method, signal, undefined, headers, requests)).message;
    } catch (error) {
      throw fromRpcError(error, name);
    }
  }

  async #credentials(): Promise<Credentials | undefined> {
    return this.#signer instanceof Agent ? undefined : this.#signer.credentials();
  }

  async #headers(
    method: DescMethod,
    credentials: Credentials | undefined,
    tokens: readonly string[],
    payload?: Uint8Array,
  ): Promise<Record<string, string>> {
    const path = `/${method.parent.typeName}/${method.name}`;
    const [signer, { host }] = [this.#signer, this.#connection.url];
    const headers =
      signer instanceof Agent
        ? signer.headers()
        : await signer.sign(credentials ?? (await signer.credentials()), host, path, payload);
    if (tokens.length > 0) headers["x-tidegate-at-least"] = tokens.join(",");
    return headers;
  }
}
