"""Watches a prefix with requests, and prints each event. The script watches runs it."""

import json
import os
import sys
import time
from collections.abc import Iterator
from typing import Any

import requests


def stream(accept: str, since: str) -> Iterator[dict[str, Any]]:
    """Yields the events of one stream. The ID of a server-sent event becomes its position."""
    headers = {"Accept": accept, "Authorization": "Bearer " + os.environ["KRING_TOKEN"]}
    url = os.environ["KRING_ADDR"] + "/v1/watch"
    with requests.get(url, {"prefix": "text/", "values": "true", "since": since}, headers=headers, stream=True, timeout=45) as answer:
        answer.raise_for_status()
        event: dict[str, Any] = {}
        for line in answer.iter_lines(decode_unicode=True):
            if accept == "application/x-ndjson":
                yield from [json.loads(line)] if line else []
            elif line.startswith("data: "):
                event = json.loads(line.removeprefix("data: "))
            elif line.startswith("id: "):
                event["position"] = line.removeprefix("id: ")
            elif not line and event:
                yield event
                event = {}


def main() -> None:
    accept = {"requests-lines": "application/x-ndjson", "requests-events": "text/event-stream"}[sys.argv[1]]
    since = ""
    while True:
        try:
            for event in stream(accept, since):
                since = event.get("position", since)
                line = " ".join(event[field] for field in ("event", "key", "value") if field in event)
                os.write(1, line.encode() + b"\n")
        except requests.RequestException:
            pass  # the gateway restarts
        time.sleep(0.2)


main()
