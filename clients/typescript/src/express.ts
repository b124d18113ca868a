/** Express middleware, for versions 4 and 5. */

import type { Request, RequestHandler, Response } from "express";

import type { Client } from "./client.js";
import { TidegateError } from "./errors.js";
import type { CheckOptions } from "./types.js";

/** The resource that an HTTP request refers to, and the identity that sent it. */
export interface Target extends CheckOptions {
  readonly resource: string;
}

/**
 * Returns middleware that runs the next handler only if `action` is allowed on the target, and
 * stores the decision in `res.locals.decision`.
 *
 * A deny responds with 403 and reveals nothing about policies. A failure to decide is passed to
 * Express's error handler, with the `status` 503 if it is retryable and 500 otherwise.
 */
export function authorize<Params = Record<string, string>>(
  client: Client,
  action: string,
  target: (req: Request<Params>, res: Response) => Target | Promise<Target>,
): RequestHandler<Params> {
  return async (req, res, next) => {
    try {
      const { resource, ...options } = await target(req, res);
      if (!("principal" in options)) {
        // Otherwise a missing user would get the service's own permissions.
        throw new TidegateError("VALIDATION_ERROR", "the target must have a principal");
      }
      const decision = await client.check(action, resource, options);
      res.locals["decision"] = decision;
      if (!decision.allowed) return void res.status(403).json({ error: "access denied" });
    } catch (cause) {
      return next(toHttpError(cause));
    }
    next();
  };
}

function toHttpError(cause: unknown): Error {
  // Express would continue with the next handler for a value such as `undefined` or "route".
  if (cause instanceof Error && !(cause instanceof TidegateError)) return cause;
  const status = cause instanceof TidegateError && cause.retryable ? 503 : 500;
  return Object.assign(new Error(`authorization failed: ${String(cause)}`, { cause }), { status });
}
