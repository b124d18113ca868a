/** The arguments and results of the client's methods. */

/** A tag that is `null` or `undefined` is absent, like SQL's `NULL`. */
export type Tags = Readonly<Record<string, ContextValue | null | undefined>>;

/** A value of a condition key. */
export type ContextValue = string | number | bigint | boolean | Date;

/** A user of your application who is not an IAM user, such as a customer. */
export interface Subject {
  /** Policies refer to it as `tidegate:Subject`. Omit it only to assert tags for an IAM user. */
  readonly id?: string;
  /** Policies refer to them as `aws:PrincipalTag/KEY`. */
  readonly attributes?: Tags | undefined;
}

/**
 * The identity to decide for. If all fields are omitted, it is the client's own. A field that is
 * present must not be empty, `null` or `undefined`.
 */
export interface Identity {
  /** The ARN of a user or role, or a caller token. */
  readonly principal?: string;
  /** Decide for this subject, as a session of the role in `principal`. */
  readonly subject?: Subject;
  /** Decide for the subject of this OpenID Connect token, as a session of that role. */
  readonly webIdentityToken?: string;
}

/** The optional parts of an authorization request. */
export interface RequestOptions extends Identity {
  /** Policies refer to them as `aws:ResourceTag/KEY`. */
  readonly tags?: Tags | undefined;
  /** Condition keys, such as `{ "docs:Amount": 50 }`. */
  readonly context?: Readonly<Record<string, ContextValue | readonly ContextValue[]>> | undefined;
  /** The resource's policy, as JSON text. */
  readonly resourcePolicy?: string | undefined;
  /**
   * The 12-digit ID of the account that owns the resource. If it is your own, another account's
   * bucket of the same name is ignored.
   */
  readonly resourceOwner?: string | undefined;
  /** Requests the access denied message. `require` does so by default. */
  readonly includeMessage?: boolean | undefined;
}

/** One request of a batch. */
export interface AuthorizationRequest extends RequestOptions {
  readonly action: string;
  readonly resource: string;
}

/**
 * A freshness requirement, in addition to the client's own tokens: every acknowledged write, a
 * maximum staleness, or the state that a consistency token identifies.
 */
export type Consistency = "strong" | { readonly boundedMs: number } | { readonly atLeast: string };

/** The options of every call. */
export interface CallOptions {
  readonly consistency?: Consistency | undefined;
  /** The time limit for the call, including failover. */
  readonly timeoutMs?: number | undefined;
}

export interface CheckOptions extends RequestOptions, CallOptions {}

export interface PlanOptions extends Omit<CheckOptions, "tags"> {
  /** Your application's condition keys that no check of these resources sends. */
  readonly absentKeys?: readonly string[] | undefined;
}

export interface WaitOptions {
  /** The nodes to wait for: all (the default), a majority of each region, or one region. */
  readonly scope?: "all" | "quorum" | { readonly region: string } | undefined;
  readonly timeoutMs?: number | undefined;
}

/** The freshness and origin of a response. */
export interface ConsistencyMetadata {
  /** Identifies the state that was read. */
  readonly token: string;
  /** An upper bound on the age of that state, if the node knows one. */
  readonly stalenessMs: number | undefined;
  readonly node: string;
  /** Identifies the response in the audit log. */
  readonly decisionId: string;
}

/** A policy statement that determined a decision. */
export interface Statement {
  readonly policy: string;
  /** Zero-based. */
  readonly index: number;
  readonly sid: string;
  readonly line: number;
  readonly column: number;
}

/** The quarantine that denied a request, regardless of policies. */
export interface Quarantine {
  readonly id: string;
  readonly reason: string;
  /** Undefined if the quarantine lasts until it is lifted. */
  readonly expires: Date | undefined;
}

/** The result of an authorization request. */
export interface Decision extends ConsistencyMetadata {
  readonly allowed: boolean;
  readonly effect: "allow" | "implicit_deny" | "explicit_deny";
  /** The access denied message. If policies denied the request, it needs `includeMessage`. */
  readonly message: string;
  readonly statements: readonly Statement[];
  readonly quarantine: Quarantine | undefined;
}

/** A decision with its reasons. */
export interface Explanation {
  readonly decision: Decision;
  readonly text: string;
  /** Condition keys that policies refer to but the request lacks. */
  readonly missingKeys: readonly string[];
}
