/** The address and token of a local `tidegate agent`. */

import { readFileSync } from "node:fs";
import type { NetConnectOpts } from "node:net";
import { resolve } from "node:path";

import { invalid } from "./errors.js";

const LOOPBACK_URL = /^http:\/\/(?:(127(?:\.(?:25[0-5]|2[0-4]\d|1?\d?\d)){3})|\[(::1)\]):(\d+)\/?$/;

/** A validated agent. The connection is not encrypted, so it must be local. */
export class Agent {
  readonly address: string;
  readonly socket: NetConnectOpts;
  readonly #headers: Record<string, string>;

  constructor(address: string, tokenFile: string | undefined) {
    this.address = address;
    this.socket = parseAddress(address);
    this.#headers = tokenFile ? { authorization: `Bearer ${readToken(tokenFile)}` } : {};
  }

  /** Returns the headers that authenticate a call, in place of a signature. */
  headers(): Record<string, string> {
    return { ...this.#headers };
  }
}

function parseAddress(address: string): NetConnectOpts {
  if (/^unix:./.test(address)) return { path: resolve(address.slice("unix:".length)) };
  const [, v4, v6, digits] = LOOPBACK_URL.exec(address) ?? [];
  const [host, port] = [v4 ?? v6, Number(digits)];
  if (host && port > 0 && port < 65_536) return { host, port, noDelay: true };
  throw invalid(`the agent "${address}" does not have the form unix:path or http://127.0.0.1:port`);
}

function readToken(path: string): string {
  let token: string;
  try {
    token = readFileSync(path, "utf8").trim();
  } catch (error) {
    throw invalid(`failed to read the agent's token: ${String(error)}`);
  }
  if (!/^[!-~]+$/.test(token)) throw invalid(`${path} does not contain a token`);
  return token;
}
