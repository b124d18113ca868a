/** The HTTP/2 connection to one node. */

import { isIP } from "node:net";
import * as tls from "node:tls";

import type { Transport } from "@connectrpc/connect";
import { Http2SessionManager, createGrpcTransport } from "@connectrpc/connect-node";

import { invalid } from "./errors.js";

const CONNECT_TIMEOUT_MS = 3_000;
const PING_INTERVAL_MS = 1_000;
const PING_TIMEOUT_MS = 2_000;
const RESPONSE_BYTES_MAX = 16 << 20;

function parseEndpoint(endpoint: string): URL {
  const url = URL.canParse(endpoint) ? new URL(endpoint) : undefined;
  if (url?.protocol === "https:" && url.href === `${url.origin}/`) return url;
  throw invalid(`the endpoint "${endpoint}" does not have the form https://host:port`);
}

/**
 * Connect flushes each message before it takes the next, which would limit a stream to one check
 * per turn of the event loop. Here, a write completes as soon as there is room for another one.
 * Failures are still reported, through the stream's events.
 */
class BufferingSessionManager extends Http2SessionManager {
  override async request(...args: Parameters<Http2SessionManager["request"]>) {
    const stream = await super.request(...args);
    const write = stream.write.bind(stream);
    stream.write = (chunk: Uint8Array, ...rest: unknown[]) => {
      const hasRoom = write(chunk);
      const done = rest.find((argument): argument is () => void => typeof argument === "function");
      if (done && hasRoom) queueMicrotask(done);
      else if (done) stream.once("drain", done);
      return hasRoom;
    };
    return stream;
  }
}

/** Connects on demand, reconnects, and detects a hung node with pings. */
export class Connection {
  readonly url: URL;
  readonly transport: Transport;
  readonly #sessions: Http2SessionManager;
  readonly #sockets = new Set<tls.TLSSocket>();

  constructor(endpoint: string, secureContext: tls.SecureContext) {
    this.url = parseEndpoint(endpoint);
    this.#sessions = new BufferingSessionManager(
      this.url,
      { pingIntervalMs: PING_INTERVAL_MS, pingTimeoutMs: PING_TIMEOUT_MS },
      { createConnection: () => this.#connect(secureContext) },
    );
    this.transport = createGrpcTransport({
      baseUrl: this.url.origin,
      sessionManager: this.#sessions,
      acceptCompression: [],
      readMaxBytes: RESPONSE_BYTES_MAX,
    });
  }

  close(): void {
    this.#sessions.abort();
    for (const socket of this.#sockets) socket.destroy();
  }

  #connect(secureContext: tls.SecureContext): tls.TLSSocket {
    const host = this.url.hostname.replace(/^\[|\]$/g, "");
    const socket = tls.connect({
      host,
      port: Number(this.url.port || 443),
      ...(isIP(host) ? {} : { servername: host }),
      secureContext,
      ALPNProtocols: ["h2"],
      // Overrides NODE_TLS_REJECT_UNAUTHORIZED.
      rejectUnauthorized: true,
    });
    // The open stream must not keep an idle process alive. A call's timer does that while it runs.
    socket.unref();
    socket.ref = () => socket;
    const onTimeout = () => socket.destroy(new Error("timed out while connecting"));
    const timer = setTimeout(onTimeout, CONNECT_TIMEOUT_MS).unref();
    socket.once("secureConnect", () => clearTimeout(timer));
    socket.once("close", () => {
      clearTimeout(timer);
      this.#sockets.delete(socket);
    });
    this.#sockets.add(socket);
    return socket;
  }
}
