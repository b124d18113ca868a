/** Caches AWS credentials and signs requests with Signature Version 4. */

import { createHash } from "node:crypto";

import { defaultProvider } from "@aws-sdk/credential-provider-node";
import { Sha256Node } from "@smithy/core/checksum";
import {
  NODE_REGION_CONFIG_FILE_OPTIONS,
  NODE_REGION_CONFIG_OPTIONS,
  loadConfig,
} from "@smithy/core/config";
import { SignatureV4 } from "@smithy/signature-v4";

import { TidegateError } from "./errors.js";

/** AWS credentials, in the shape that the AWS SDK uses. */
export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
  readonly expiration?: Date;
}

export type CredentialSource = Credentials | (() => Promise<Credentials>);

const REFRESH_MS_MIN = 1_000;
const REFRESH_MS_MAX = 300_000;
const LOAD_TIMEOUT_MS = 30_000;
/** Nodes accept a signature for any region. */
const DEFAULT_REGION = "us-east-1";

function withTimeout<T>(promise: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const expire = () => reject(new Error("the provider timed out"));
    const timer = setTimeout(expire, LOAD_TIMEOUT_MS).unref();
    void Promise.resolve(promise)
      .then(resolve, reject)
      .finally(() => clearTimeout(timer));
  });
}

export class Signer {
  readonly #source: CredentialSource;
  readonly #region: string | (() => Promise<string>);
  #credentials: Credentials | undefined;
  #loading: Promise<Credentials> | undefined;
  #refreshAt = 0;

  constructor(source: CredentialSource | undefined, region: string | undefined) {
    // A new chain each time, because a chain caches credentials even after they are revoked.
    this.#source = source ?? (() => defaultProvider({ ignoreCache: true })());
    const regionOptions = { ...NODE_REGION_CONFIG_OPTIONS, default: DEFAULT_REGION };
    this.#region = region ?? loadConfig(regionOptions, NODE_REGION_CONFIG_FILE_OPTIONS);
  }

  /** Returns the cached credentials, and refreshes them in the background when that is due. */
  current(): Credentials | undefined {
    if (this.#credentials && Date.now() >= this.#refreshAt) this.#load().catch(() => {});
    return this.#credentials;
  }

  /** Reloads credentials that a node has rejected. */
  invalidate(): void {
    this.#credentials = undefined;
  }

  /** Returns the cached credentials, or loads them if there are none or they have expired. */
  async credentials(): Promise<Credentials> {
    const cached = this.current();
    const hasExpired = cached?.expiration && cached.expiration.getTime() <= Date.now();
    return cached && !hasExpired ? cached : this.#load();
  }

  /** Returns the headers of a request. Without `payload`, the message is not signed. */
  async sign(
    credentials: Credentials,
    host: string,
    path: string,
    payload?: Uint8Array,
  ): Promise<Record<string, string>> {
    const options = { credentials, region: this.#region, service: "tidegate", sha256: Sha256Node };
    const hash = payload ? createHash("sha256").update(payload).digest("hex") : "UNSIGNED-PAYLOAD";
    const { headers } = await new SignatureV4(options).sign({
      method: "POST",
      protocol: "https:",
      hostname: host,
      path,
      headers: { host, "x-amz-content-sha256": hash },
    });
    // HTTP/2 sends it as `:authority`.
    delete headers["host"];
    return headers;
  }

  #load(): Promise<Credentials> {
    this.#refreshAt = Date.now() + REFRESH_MS_MIN;
    this.#loading ??= this.#fetch().finally(() => (this.#loading = undefined));
    return this.#loading;
  }

  async #fetch(): Promise<Credentials> {
    try {
      const source = this.#source;
      const next = typeof source === "function" ? await withTimeout(source()) : source;
      if (!next.accessKeyId || !next.secretAccessKey) throw new Error("the access key is empty");
      const lifetime = (next.expiration?.getTime() ?? Infinity) - Date.now();
      const interval = Math.max(REFRESH_MS_MIN, Math.min(lifetime / 2, REFRESH_MS_MAX));
      this.#refreshAt = Date.now() + interval;
      return (this.#credentials = next);
    } catch (cause) {
      const message = `failed to load AWS credentials: ${String(cause)}`;
      throw new TidegateError("CREDENTIALS_UNAVAILABLE", message, true, { cause });
    }
  }
}
