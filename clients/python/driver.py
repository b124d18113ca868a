"""Runs the shared cases: see ../testdata/README.md. With `--async`, it uses `AsyncClient`."""

import asyncio
import dataclasses
import inspect
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import botocore.session
from botocore.credentials import Credentials

import tidegate

IS_ASYNC = "--async" in sys.argv
ERROR_FIELDS = ("reason", "retryable", "message", "step", "precondition", "outcome_unknown")


async def resolve(value):
    return await value if inspect.isawaitable(value) else value


def arguments(fields: dict) -> dict:
    fields = dict(fields)
    if "subject" in fields:
        fields["subject"] = tidegate.Subject(**fields["subject"])
    if "timeout_ms" in fields:
        fields["timeout"] = fields.pop("timeout_ms") / 1000
    if level := fields.get("consistency"):
        bound = level.get("bounded_ms")
        fields["consistency"] = "strong" if bound is None else timedelta(milliseconds=bound)
    return fields


def encode(result) -> dict:
    match result:
        case tidegate.Failure(error):
            return encode(error)
        case tidegate.TidegateError():
            return {"error": {name: getattr(result, name) for name in ERROR_FIELDS}}
        case tidegate.AccessDenied(decision=decision):
            return {"denied": encode(decision)}
        case BaseException():
            raise result
    plain = ("allowed", "effect", "message", "token", "node", "decision_id")
    quarantine, staleness = result.quarantine, result.staleness
    return {name: getattr(result, name) for name in plain} | {
        "statements": [{"policy": s.policy, "sid": s.sid} for s in result.statements],
        "quarantine": quarantine and {"id": quarantine.id, "reason": quarantine.reason},
        "staleness_ms": None if staleness is None else staleness.total_seconds() * 1000,
    }


class Driver:
    client = iam = feed = None

    async def open(self, endpoints=None, credentials=None):
        if self.client:
            await resolve(self.client.close())
        if credentials:
            credentials = Credentials(
                credentials["access_key_id"], credentials["secret_access_key"]
            )
        kind = tidegate.AsyncClient if IS_ASYNC else tidegate.Client
        self.client, self.iam = kind(endpoints, credentials=credentials), None

    async def check(self, **request):
        return encode(await resolve(self.client.check(**request)))

    async def require(self, **request):
        return encode(await resolve(self.client.require(**request)))

    async def batch(self, requests, **options):
        batch = [tidegate.Request(**arguments(request)) for request in requests]
        results = await resolve(self.client.check_batch(batch, **options))
        return {"results": list(map(encode, results))}

    async def concurrent(self, requests, **options):
        def check(request):
            return self.client.check(**arguments(request), **options)

        if IS_ASYNC:
            results = await asyncio.gather(*map(check, requests), return_exceptions=True)
        else:
            with ThreadPoolExecutor(len(requests)) as pool:
                futures = [pool.submit(check, request) for request in requests]
            results = [future.exception() or future.result() for future in futures]
        return {"results": list(map(encode, results))}

    async def explain(self, **request):
        result = await resolve(self.client.explain(**request))
        decision = encode(result.decision)
        return {"decision": decision, "text": result.text, "missing_keys": result.missing_keys}

    async def plan(self, resource, rows, **request):
        plan = await resolve(self.client.plan(resource_prefix=resource, **request))
        return {"kind": plan.kind, "matches": [plan.matches(**row) for row in rows]}

    async def observe(self, token):
        self.client.observe(token)

    async def token(self):
        return {"token": self.client.token}

    async def wait(self, **options):
        await resolve(self.client.wait_for_propagation(**options))

    async def put_user_policy(self, user, name, document):
        if not self.iam:
            url = os.environ["AWS_ENDPOINT_URL_IAM"]
            iam = botocore.session.Session().create_client("iam", endpoint_url=url)
            self.iam = self.client.track(iam)
        self.iam.put_user_policy(UserName=user, PolicyName=name, PolicyDocument=document)

    async def apply(self, steps, preconditions=(), **options):
        steps = [tidegate.Step(**step) for step in steps]
        required = [tidegate.Precondition(**precondition) for precondition in preconditions]
        applied = self.client.apply_change_set(steps, preconditions=required, **options)
        return dataclasses.asdict(await resolve(applied))

    async def watch(self, **options):
        self.feed = self.client.watch(**options)

    async def next(self):
        match await anext(self.feed) if IS_ASYNC else next(self.feed):
            case tidegate.Changes() as changes:
                return dataclasses.asdict(changes)
            case tidegate.Checkpoint(token, consistency_token):
                return {"checkpoint": {"token": token, "consistency_token": consistency_token}}
            case tidegate.Reset(reason):
                return {"reset": reason}

    async def close_watch(self):
        self.feed.close()

    async def bench(self, request, count, concurrency):
        request = arguments(request)
        shares = [len(range(worker, count, concurrency)) for worker in range(concurrency)]

        def work(share):
            for _ in range(share):
                self.client.require(**request)

        async def work_async(share):
            for _ in range(share):
                await self.client.require(**request)

        start = time.process_time()
        if IS_ASYNC:
            await asyncio.gather(*map(work_async, shares))
        else:
            with ThreadPoolExecutor(concurrency) as pool:
                list(pool.map(work, shares))
        return {"cpu_seconds": time.process_time() - start}


async def main():
    driver = Driver()
    for line in sys.stdin:
        command = json.loads(line)
        try:
            result = await getattr(driver, command.pop("op"))(**arguments(command))
        except (tidegate.TidegateError, tidegate.AccessDenied) as error:
            result = encode(error)
        print(json.dumps(result or {}), flush=True)


asyncio.run(main())
