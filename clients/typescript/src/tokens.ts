/**
 * The consistency tokens that a client has seen.
 *
 * Like the Rust client, the set decodes tokens to drop those that another one covers. A token from
 * the application may be forged, so it replaces no others until a node has accepted it.
 */

import { BinaryReader } from "@bufbuild/protobuf/wire";

import { TidegateError } from "./errors.js";
import { delimitedFields } from "./protobuf.js";

/** The number of tokens that a node accepts in a request header. */
export const HEADER_TOKENS_MAX = 32;
const STORED_TOKENS_MAX = 1024;
/** The length of the authentication tag that precedes a token's payload. */
const TAG_BYTES = 16;

/** A log index for each cluster, Raft group and generation. */
type Positions = ReadonlyMap<string, bigint>;

interface Entry {
  /** Undefined for an unrecognized format. Such a token covers only itself. */
  readonly positions: Positions | undefined;
  isVerified: boolean;
  /** The last stream whose node is known to have reached the token. */
  reachedBy?: symbol | undefined;
}

function decode(token: string): Positions | undefined {
  const positions = new Map<string, bigint>();
  let cluster = "";
  try {
    const payload = Buffer.from(token, "base64url").subarray(TAG_BYTES);
    for (const [field, value] of delimitedFields(payload)) {
      if (field === 1) cluster = Buffer.from(value).toString();
      if (field !== 2) continue;
      const numbers = new Map<number, bigint>();
      for (const reader = new BinaryReader(value); reader.pos < reader.len;) {
        numbers.set(reader.tag()[0], BigInt(reader.uint64()));
      }
      const [group, generation, index = 0n] = [1, 2, 3].map((n) => numbers.get(n) ?? 0n);
      positions.set(`${cluster}/${group}/${generation}`, index);
    }
  } catch {
    return undefined;
  }
  return cluster && positions.size > 0 ? positions : undefined;
}

function covers(ours: Positions | undefined, theirs: Positions | undefined): boolean {
  if (!ours || !theirs) return false;
  for (const [key, index] of theirs) if ((ours.get(key) ?? -1n) < index) return false;
  return true;
}

export class TokenSet {
  readonly #entries = new Map<string, Entry>();
  /** The number of tokens that have been dropped as invalid. */
  dropped = 0;

  get size(): number {
    return this.#entries.size;
  }

  /** Returns the tokens, oldest first. */
  all(): string[] {
    return [...this.#entries.keys()];
  }

  /** Returns the tokens that a request on `stream` must send. A node's view never goes back. */
  missingOn(stream: symbol): string[] {
    const missing = [];
    for (const [token, entry] of this.#entries) if (entry.reachedBy !== stream) missing.push(token);
    return missing;
  }

  /** Records a token from the application. */
  observe(token: string): void {
    if (this.#entries.has(token)) return;
    const positions = decode(token);
    if (this.#isCovered(positions)) return;
    if (this.size >= STORED_TOKENS_MAX) this.#removeCoveredBy(positions);
    if (this.size >= STORED_TOKENS_MAX) {
      const message = `the client has ${STORED_TOKENS_MAX} unverified consistency tokens`;
      throw new TidegateError("LIMIT_EXCEEDED", message, true);
    }
    this.#entries.set(token, { positions, isVerified: false });
  }

  /** Records a token that a node has issued or accepted, possibly on `stream`. */
  confirm(token: string, stream?: symbol): void {
    if (!token) return;
    const known = this.#entries.get(token);
    if (known?.isVerified) {
      known.reachedBy = stream ?? known.reachedBy;
      return;
    }
    const positions = decode(token);
    // An equivalent token replaces the stored one, which renews it during a key rotation.
    this.#entries.delete(token);
    this.#removeCoveredBy(positions);
    if (this.#isCovered(positions)) return;
    this.#entries.set(token, { positions, isVerified: true, reachedBy: stream });
  }

  /** Records that a node accepted `sent`, and replaces them with their join if it returned one. */
  confirmSent(sent: readonly string[], stream?: symbol, joined?: string | null): void {
    for (const token of sent) {
      if (joined) this.#entries.delete(token);
      else if (this.#entries.has(token)) this.confirm(token, stream);
    }
    if (joined) this.confirm(joined, stream);
  }

  /** Forgets a token that no node will ever accept. */
  drop(token: string): void {
    if (this.#entries.delete(token)) this.dropped += 1;
  }

  #isCovered(positions: Positions | undefined): boolean {
    return [...this.#entries.values()].some((e) => e.isVerified && covers(e.positions, positions));
  }

  #removeCoveredBy(positions: Positions | undefined): void {
    for (const [token, entry] of this.#entries) {
      if (covers(positions, entry.positions)) this.#entries.delete(token);
    }
  }
}
