"""Counts the requests in the provider's log that were retried after an error.

Usage: retries.py LOG READS. Exits with 1 if there are retries and READS is not `eventual`.
"""

import re
import sys

METHOD = re.compile(r"rpc\.method=(\S+)")
ID = re.compile(r"tf_req_id=(\S+)")
STATUS = re.compile(r"http\.(?:response\.)?status_code=(\d+)")
ATTEMPT = re.compile(r"attempt=(\d+)")


def entries(path: str):
    """Yields log entries: a line that starts with a timestamp, plus its continuation lines."""
    entry = ""
    with open(path, encoding="utf-8", errors="replace") as log:
        for line in log:
            if re.match(r"\d{4}-\d\d-\d\dT", line):
                if entry:
                    yield entry
                entry = line
            else:
                entry += line
    if entry:
        yield entry


def extract(pattern: re.Pattern, entry: str, default: str) -> str:
    match = pattern.search(entry)
    return match.group(1) if match else default


def main() -> int:
    path, reads = sys.argv[1], sys.argv[2]
    calls, failed, retried = 0, {}, {}
    last: dict[tuple[str, str], int] = {}
    for entry in entries(path):
        # Identifies the provider operation on a resource, and the API method that it calls.
        call = (extract(ID, entry, ""), extract(METHOD, entry, "?"))
        if "HTTP Request Sent" in entry:
            calls += 1
            # A retry by either the SDK or the provider.
            if int(extract(ATTEMPT, entry, "1")) > 1 or last.get(call, 200) >= 400:
                retried[call[1]] = retried.get(call[1], 0) + 1
        elif "HTTP Response Received" in entry:
            code = int(extract(STATUS, entry, "0"))
            last[call] = code
            if code >= 400:
                failed[call[1]] = failed.get(call[1], 0) + 1
    print(f"{calls} requests, failed: {failed or 'none'}, retried: {retried or 'none'}")
    if calls == 0:
        print("the log contains no requests")
        return 1
    return 1 if retried and reads != "eventual" else 0


if __name__ == "__main__":
    sys.exit(main())
