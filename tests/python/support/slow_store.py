"""A minimal S3 store behind a slow link."""

import contextlib
import http.server
import threading
import time

# The client's limit on idle time. Each transfer takes longer.
IDLE_SECONDS = 2
STEPS = 15
STEP_SECONDS = 0.2


class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self, status: int, length: int, headers: dict) -> None:
        self.send_response(status)
        for name, value in (headers | {"Content-Length": length}).items():
            self.send_header(name, value)
        self.send_header("Last-Modified", self.date_time_string())
        self.end_headers()

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        body = b"<Result><UploadId>1</UploadId><ETag>1</ETag></Result>"
        self.respond(200, len(body), {})
        self.wfile.write(body)

    def do_PUT(self):
        length, content = int(self.headers["Content-Length"]), b""
        for step in range(1, STEPS + 1):
            time.sleep(STEP_SECONDS)
            content += self.rfile.read(length * step // STEPS - len(content))
        self.server.content = content
        self.respond(200, 0, {"ETag": "1"})

    def do_HEAD(self):
        self.respond(200, len(self.server.content), {})

    def do_GET(self):
        """Stalls before the last byte, unless the client resumes a download."""
        content = self.server.content
        length = len(content)
        if wanted := self.headers["Range"]:
            start = int(wanted.removeprefix("bytes=").removesuffix("-"))
            sent = {"Content-Range": f"bytes {start}-{length - 1}/{length}"}
            self.respond(206, length - start, sent)
            self.wfile.write(content[start:])
            return
        self.respond(200, length, {})
        for step in range(STEPS):
            time.sleep(STEP_SECONDS)
            start, end = ((length - 1) * n // STEPS for n in (step, step + 1))
            self.wfile.write(content[start:end])
        self.rfile.read()

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def slow_store():
    """Yields the environment of a client. The store keeps the last part that it received."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        try:
            yield {
                "AWS_ENDPOINT_URL": url,
                "AWS_ENDPOINT_URL_S3": url,
                "AWS_ACCESS_KEY_ID": "example",
                "AWS_SECRET_ACCESS_KEY": "example",
                "AWS_EC2_METADATA_DISABLED": "true",
                "AWS_TIMEOUT": f"{IDLE_SECONDS}s",
            }
        finally:
            server.shutdown()
