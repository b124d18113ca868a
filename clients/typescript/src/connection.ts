/**
 * The HTTP/2 connection to one node or agent.
 *
 * It replaces Connect's session manager, which keeps the process alive while a stream is open and
 * has no timeout for connecting.
 */

import * as http2 from "node:http2";
import * as net from "node:net";
import * as tls from "node:tls";

import type { Transport } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";

import { Agent } from "./agent.js";
import { invalid } from "./errors.js";

const PING_INTERVAL_MS = 1_000;
/** The intervals that a node has to complete the handshake or to acknowledge a ping. */
const SILENT_INTERVALS_MAX = 3;
/**
 * Tries every address of a name. Node abandons one attempt before it starts the next, and its
 * default of 250 ms is less than a round trip between distant regions.
 */
const ALL_ADDRESSES = { autoSelectFamily: true, autoSelectFamilyAttemptTimeout: 500 };
const RESPONSE_BYTES_MAX = 16 << 20;

function parseEndpoint(endpoint: string): URL {
  const url = URL.canParse(endpoint) ? new URL(endpoint) : undefined;
  if (url?.protocol === "https:" && url.href === `${url.origin}/`) return url;
  throw invalid(`the endpoint "${endpoint}" does not have the form https://host:port`);
}

/**
 * Completes a write as soon as there is room for another one. Connect waits for each write, which
 * would otherwise limit a stream to one check per turn of the event loop. Failures are still
 * reported, through the stream's events.
 */
function bufferWrites(stream: http2.ClientHttp2Stream): void {
  const write = stream.write.bind(stream);
  stream.write = (chunk: Uint8Array, ...rest: unknown[]) => {
    const hasRoom = write(chunk);
    const done = rest.find((argument): argument is () => void => typeof argument === "function");
    if (done && hasRoom) queueMicrotask(done);
    else if (done) stream.once("drain", done);
    return hasRoom;
  };
}

/** The URL of a node, and the CAs that verify it. */
export interface NodeAddress {
  readonly endpoint: string;
  readonly secureContext: tls.SecureContext;
}

/** Connects on demand, reconnects, and detects a hung node with pings. */
export class Connection {
  readonly url: URL;
  readonly transport: Transport;
  /** The address to show in errors. */
  readonly name: string;
  readonly #target: NodeAddress | Agent;
  readonly #sockets = new Set<net.Socket>();
  #session: http2.ClientHttp2Session | undefined;
  #isClosed = false;

  constructor(target: NodeAddress | Agent) {
    const isAgent = target instanceof Agent;
    this.url = isAgent ? new URL("http://localhost") : parseEndpoint(target.endpoint);
    this.name = isAgent ? target.address : this.url.origin;
    this.#target = target;
    this.transport = createGrpcTransport({
      baseUrl: this.url.origin,
      sessionManager: {
        authority: this.url.origin,
        request: async (method, path, headers) => this.#request(method, path, headers),
        notifyResponseByteRead() {},
      },
      acceptCompression: [],
      readMaxBytes: RESPONSE_BYTES_MAX,
    });
  }

  close(): void {
    this.#isClosed = true;
    for (const socket of this.#sockets) socket.destroy();
  }

  #request(method: string, path: string, headers: http2.OutgoingHttpHeaders) {
    if (this.#isClosed) throw new Error("the connection is closed");
    if (!this.#session || this.#session.closed || this.#session.destroyed) {
      this.#session = this.#connect();
    }
    // The signature covers this value. Node's default adds port 443, and lacks the brackets of an
    // IPv6 address.
    const target = { ":authority": this.url.host, ":method": method, ":path": path };
    const stream = this.#session.request({ ...headers, ...target });
    stream.on("error", () => {});
    bufferWrites(stream);
    return stream;
  }

  #openSocket(): net.Socket {
    if (this.#target instanceof Agent) return net.connect(this.#target.socket);
    const host = this.url.hostname.replace(/^\[|\]$/g, "");
    return tls.connect({
      host,
      port: Number(this.url.port || 443),
      ...(net.isIP(host) ? {} : { servername: host }),
      ...ALL_ADDRESSES,
      secureContext: this.#target.secureContext,
      ALPNProtocols: ["h2"],
      // Overrides NODE_TLS_REJECT_UNAUTHORIZED.
      rejectUnauthorized: true,
    });
  }

  #connect(): http2.ClientHttp2Session {
    const socket = this.#openSocket();
    const session = http2.connect(this.url, { createConnection: () => socket });
    // Errors reach the calls through their streams.
    socket.on("error", () => {});
    session.on("error", () => {});
    // An open stream must not keep an idle process alive. A call's timer does that while it runs.
    socket.unref();
    socket.once("secureConnect", () => socket.unref());

    let silentIntervals = 0;
    const keepAlive = setInterval(() => {
      silentIntervals += 1;
      if (silentIntervals > SILENT_INTERVALS_MAX || session.destroyed) {
        session.destroy(new Error("the node does not respond"));
        socket.destroy();
      } else if (!session.connecting && !session.closed) {
        session.ping((error) => {
          if (!error) silentIntervals = 0;
        });
      }
    }, PING_INTERVAL_MS).unref();
    this.#sockets.add(socket);
    socket.once("close", () => {
      clearInterval(keepAlive);
      this.#sockets.delete(socket);
    });
    return session;
  }
}
