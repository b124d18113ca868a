// The driver for the shared cases. See clients/testdata/README.md.

import { createInterface } from "node:readline";

import { IAMClient, PutUserPolicyCommand } from "@aws-sdk/client-iam";
import { AccessDeniedError, Client, TidegateError } from "@tidegate/client";

const REQUEST_FIELDS = {
  principal: "principal",
  subject: "subject",
  web_identity_token: "webIdentityToken",
  tags: "tags",
  context: "context",
  resource_policy: "resourcePolicy",
  resource_owner: "resourceOwner",
  include_message: "includeMessage",
  absent_keys: "absentKeys",
};

function requestOptions(request) {
  const present = Object.entries(REQUEST_FIELDS).filter(([field]) => field in request);
  return Object.fromEntries(present.map(([field, option]) => [option, request[field]]));
}

function callOptions({ timeout_ms, consistency }) {
  const level =
    consistency && (consistency.strong ? "strong" : { boundedMs: consistency.bounded_ms });
  return { timeoutMs: timeout_ms, consistency: level };
}

function toArguments(request, command = request) {
  return [
    request.action,
    request.resource,
    { ...requestOptions(request), ...callOptions(command) },
  ];
}

function fromError(error) {
  if (!(error instanceof TidegateError)) throw error;
  const { reason, retryable, message, step = null, precondition = null } = error;
  const outcome_unknown = error.outcomeUnknown;
  return { error: { reason, retryable, message, step, precondition, outcome_unknown } };
}

function fromDecision(decision) {
  const { allowed, effect, message, token, node, statements, quarantine } = decision;
  return {
    ...{ allowed, effect, message, token, node },
    decision_id: decision.decisionId,
    statements: statements.map(({ policy, sid }) => ({ policy, sid })),
    quarantine: quarantine ? { id: quarantine.id, reason: quarantine.reason } : null,
    staleness_ms: decision.stalenessMs ?? null,
  };
}

function fromEvent(event) {
  if (event.type === "reset") return { reset: event.reason };
  if (event.type === "checkpoint") {
    return { checkpoint: { token: event.token, consistency_token: event.consistencyToken } };
  }
  return { changes: event.changes.map((c) => ({ ...c, revision: Number(c.revision) })) };
}

let client;
let watch;

const commands = {
  open({ endpoints, credentials: keys }) {
    client?.close();
    const credentials = keys && {
      accessKeyId: keys.access_key_id,
      secretAccessKey: keys.secret_access_key,
    };
    client = new Client({ endpoints, credentials });
  },
  check: (command) => client.check(...toArguments(command)).then(fromDecision),
  require: (command) =>
    client.require(...toArguments(command)).then(fromDecision, (error) => {
      if (error instanceof AccessDeniedError) return { denied: fromDecision(error.decision) };
      throw error;
    }),
  async batch(command) {
    const requests = command.requests.map((request) => {
      return { action: request.action, resource: request.resource, ...requestOptions(request) };
    });
    const results = await client.checkBatch(requests, callOptions(command));
    return { results: results.map((r) => (r instanceof Error ? fromError(r) : fromDecision(r))) };
  },
  async concurrent(command) {
    const check = (r) => client.check(...toArguments(r, command)).then(fromDecision, fromError);
    return { results: await Promise.all(command.requests.map(check)) };
  },
  async explain(command) {
    const { decision, text, missingKeys } = await client.explain(...toArguments(command));
    return { decision: fromDecision(decision), text, missing_keys: missingKeys };
  },
  async plan(command) {
    const plan = await client.plan(...toArguments(command));
    return { kind: plan.kind, matches: command.rows.map((r) => plan.matches(r.name, r.tags)) };
  },
  observe: ({ token }) => client.observe(token),
  token: () => ({ token: client.token }),
  wait: ({ token, timeout_ms }) => client.waitForPropagation(token, { timeoutMs: timeout_ms }),
  async put_user_policy({ user, name, document }) {
    const iam = client.attach(new IAMClient({ endpoint: process.env.AWS_ENDPOINT_URL_IAM }));
    const input = { UserName: user, PolicyName: name, PolicyDocument: document };
    await iam.send(new PutUserPolicyCommand(input));
    iam.destroy();
  },
  async apply({ steps, preconditions, dry_run, request_id, timeout_ms }) {
    const options = {
      preconditions,
      dryRun: dry_run,
      requestId: request_id,
      timeoutMs: timeout_ms,
    };
    const { outputs, token, revision, requestId } = await client.applyChangeSet(steps, options);
    return { outputs, token, revision: Number(revision), request_id: requestId };
  },
  watch({ token, all_accounts }) {
    watch = client.watch({ token, allAccounts: all_accounts });
  },
  next: async () => fromEvent((await watch[Symbol.asyncIterator]().next()).value),
  close_watch: () => watch.close(),
  async bench(command) {
    const args = toArguments(command.request, command);
    let remaining = command.count;
    const work = async () => {
      while (remaining-- > 0) await client.require(...args);
    };
    const start = process.cpuUsage();
    await Promise.all(Array.from({ length: command.concurrency }, work));
    const { user, system } = process.cpuUsage(start);
    return { cpu_seconds: (user + system) / 1e6 };
  },
};

// The last client is left open, so the process exits only if an idle client allows that.
for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  const result = await (async () => commands[command.op](command))().catch(fromError);
  console.log(JSON.stringify(result ?? {}));
}
