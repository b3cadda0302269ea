"""A client for Kring's REST API that survives the loss of a gateway. It needs only the standard library.

Set KRING_ADDR (gateways, separated by commas), and KRING_TOKEN and KRING_CA if the cluster needs them. Then run:
    python3 client.py incr KEY
    python3 client.py watch PREFIX
"""

import json
import os
import ssl
import sys
import time
import uuid
from collections.abc import Iterator
from http.client import HTTPException, HTTPResponse
from typing import Any, NamedTuple
from urllib.error import HTTPError
from urllib.parse import parse_qs, quote, urlencode, urlsplit
from urllib.request import HTTPRedirectHandler, HTTPSHandler, Request, build_opener

GATEWAYS = [address.strip().rstrip("/") for address in os.environ["KRING_ADDR"].split(",")]
AUTHORIZATION = {"Authorization": "Bearer " + token} if (token := os.environ.get("KRING_TOKEN")) else {}
TLS = ssl.create_default_context(cafile=os.environ.get("KRING_CA"))
current = 0  # the gateway that requests try first


class NoRedirects(HTTPRedirectHandler):
    """Makes a proxy's redirect an error. urllib would send the token to any host, and turn a POST into a GET."""

    def http_error_304(self, request: Request, response: HTTPResponse, *args: Any) -> HTTPResponse:
        return response  # "not modified" is an answer

    def redirect_request(self, *args: Any, **kwargs: Any) -> None:
        return None


OPENER = build_opener(HTTPSHandler(context=TLS), NoRedirects())


class KringError(Exception):
    """An error from a gateway, or from a proxy in front of it."""

    def __init__(self, problem: dict[str, Any], retry_after: float = 0) -> None:
        super().__init__(problem.get("detail") or problem.get("error"))
        self.code: str = problem.get("code", "")  # such as "not_found"
        self.retryable: bool = problem["retryable"]
        self.retry_after = retry_after
        self.keys: list[dict[str, Any]] = problem.get("keys", [])  # after a 412: the present versions


class Answer(NamedTuple):
    status: int
    body: bytes
    etag: str  # the version, for If-Match and If-None-Match


def send(gateway: int, method: str, path: str, body: bytes | None, headers: dict[str, str], timeout: float) -> HTTPResponse:
    request = Request(GATEWAYS[gateway] + path, body, AUTHORIZATION | headers, method=method)
    try:
        return OPENER.open(request, timeout=timeout)
    except HTTPError as response:
        with response:
            problem: dict[str, Any] = {"detail": str(response), "retryable": response.code >= 500}
            if method != "HEAD" and response.headers.get_content_type() == "application/problem+json":
                problem = json.load(response)
            retry_after = response.headers.get("Retry-After", "")  # a proxy may send a date
            raise KringError(problem, int(retry_after) if retry_after.isdecimal() else 0) from None


def fail_over(gateway: int, error: Exception) -> None:
    """Raises a final error. After any other, it selects the next gateway and pauses."""
    global current
    if isinstance(error, KringError) and not error.retryable:
        raise error
    print(f"{GATEWAYS[gateway]}: {error}", file=sys.stderr)
    current = (gateway + 1) % len(GATEWAYS)
    time.sleep(max(0.2, error.retry_after if isinstance(error, KringError) else 0))


def call(method: str, path: str, body: bytes | None = None, headers: dict[str, str] | None = None) -> Answer:
    """Sends a request for one key or a transaction, and retries it for a minute. A write is applied at most once."""
    # All attempts have the same Idempotency-Key, which the cluster remembers for 10 minutes.
    headers = {"Idempotency-Key": str(uuid.uuid4()), "Request-Timeout": "5s"} | (headers or {})
    deadline, is_long_poll = time.monotonic() + 60, "wait" in parse_qs(urlsplit(path).query)
    while time.monotonic() < deadline:
        gateway = current
        try:
            with send(gateway, method, path, body, headers, timeout=60 if is_long_poll else 10) as response:
                return Answer(response.status, response.read(), response.headers.get("ETag", ""))
        except (KringError, OSError, HTTPException) as error:
            fail_over(gateway, error)
    raise TimeoutError("no attempt has succeeded; a write may still have been applied")


def watch(prefix: str, **options: str) -> Iterator[dict[str, Any]]:
    """Yields the current keys, and then every change. Events can repeat after a broken connection."""
    query = {"prefix": prefix, "initial": "true", "values": "true"} | options
    while True:
        gateway = current
        try:
            # A gateway sends a position at least every 15 s, so a longer silence means that it is gone.
            with send(gateway, "GET", "/v1/watch?" + urlencode(query), None, {"Accept": "application/x-ndjson"}, timeout=45) as lines:
                for line in filter(bytes.strip, lines):
                    event = json.loads(line)
                    if event["event"] == "error":
                        raise KringError(event)
                    if event["event"] != "position":
                        yield event
                    if "position" in event:
                        query["since"] = event["position"]
            raise ConnectionError("the watch has ended")
        except (KringError, OSError, HTTPException) as error:
            fail_over(gateway, error)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["incr", key]:
            print(int(call("POST", f"/v1/kv/{quote(key, safe='')}?incr=1").body))
        case ["watch", prefix]:
            for change in watch(prefix):
                print(*(change[field] for field in ("event", "key", "value") if field in change), flush=True)
        case _:
            sys.exit(__doc__)
