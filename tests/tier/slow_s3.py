"""One S3 bucket in memory, on loopback, whose GETs are slow. It checks no signature."""

import re
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from html import escape, unescape
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

BUCKET = "bucket"
MODIFIED, MODIFIED_ISO = "Thu, 01 Jan 2026 00:00:00 GMT", "2026-01-01T00:00:00.000Z"


class SlowS3(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, delay: float) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.delay = delay
        self.objects: dict[str, bytes] = {}
        # The size of each answer to a GET of an object.
        self.gets: list[int] = []

    def settings(self) -> dict[str, object]:
        return {
            "remote.storage.url": f"s3://{BUCKET}/tier",
            "remote.storage.endpoint": f"http://127.0.0.1:{self.server_port}",
            "rsm.config.storage.aws.access.key.id": "made-up",
            "rsm.config.storage.aws.secret.access.key": "made-up",
        }


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: SlowS3

    def handle(self) -> None:
        with suppress(ConnectionError):
            super().handle()

    def log_message(self, *_: object) -> None:
        pass

    def key(self) -> str:
        return unquote(urlsplit(self.path).path).removeprefix(f"/{BUCKET}").lstrip("/")

    def body(self) -> bytes:
        return self.rfile.read(int(self.headers["Content-Length"]))

    def answer(self, status: int, body: bytes | memoryview = b"", span: str = "") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("ETag", '"0"')
        self.send_header("Last-Modified", MODIFIED)
        if span:
            self.send_header("Content-Range", span)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def do_PUT(self) -> None:
        self.server.objects[self.key()] = self.body()
        self.answer(200)

    def do_DELETE(self) -> None:
        self.server.objects.pop(self.key(), None)
        self.answer(204)

    def do_POST(self) -> None:
        """DeleteObjects."""
        keys = re.findall("<Key>(.*?)</Key>", self.body().decode())
        for key in keys:
            self.server.objects.pop(unescape(key), None)
        deleted = "".join(f"<Deleted><Key>{it}</Key></Deleted>" for it in keys)
        self.answer(200, f"<DeleteResult>{deleted}</DeleteResult>".encode())

    def do_GET(self) -> None:
        time.sleep(self.server.delay)
        if not self.key():
            return self.answer(200, self.listing())
        if (data := self.server.objects.get(self.key())) is None:
            return self.answer(404, b"<Error><Code>NoSuchKey</Code></Error>")
        first, last = self.headers.get("Range", "0-").removeprefix("bytes=").split("-")
        start = int(first) if first else max(0, len(data) - int(last))
        part = memoryview(data)[start : int(last) + 1 if first and last else None]
        self.server.gets.append(len(part))
        if "Range" not in self.headers:
            return self.answer(200, part)
        return self.answer(206, part, f"bytes {start}-{start + len(part) - 1}/{len(data)}")

    do_HEAD = do_GET

    def listing(self) -> bytes:
        """ListObjectsV2, in one page."""
        query = dict(parse_qsl(urlsplit(self.path).query))
        prefix, entries = query.get("prefix", ""), {}
        for key, data in sorted(self.server.objects.copy().items()):
            if not key.startswith(prefix) or key <= query.get("start-after", ""):
                continue
            if "delimiter" in query and (end := key.find("/", len(prefix)) + 1):
                common = escape(key[:end])
                entries[common] = f"<CommonPrefixes><Prefix>{common}</Prefix></CommonPrefixes>"
            else:
                fields = f"<Size>{len(data)}</Size><LastModified>{MODIFIED_ISO}</LastModified>"
                entries[key] = f"<Contents><Key>{escape(key)}</Key>{fields}</Contents>"
        return f"<ListBucketResult>{''.join(sorted(entries.values()))}</ListBucketResult>".encode()


@contextmanager
def slow_s3(delay: float) -> Iterator[SlowS3]:
    with SlowS3(delay) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()
