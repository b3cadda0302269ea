# Follows the code of docs/rest-clients.md and docs/recipes.md, and runs the other recipes with the example client.
import json
import uuid
from concurrent.futures import ThreadPoolExecutor

from client import KringError, watch

own = f"shop/{uuid.uuid4()}/"
kv = "/v1/kv/" + own


def outcome(function, *arguments):
    try:
        return function(*arguments)
    except KringError as error:
        return error.code


def transaction(*lines):
    answer = call("POST", "/v1/batch?atomic=true&current=true", "\n".join(map(json.dumps, lines)).encode())
    return [json.loads(line) for line in answer.body.splitlines()]


# one-time token, sliding session
results = list(ThreadPoolExecutor().map(outcome, [redeem] * 5, [issue("ann")] * 5))
assert sorted(results) == ["ann"] + ["not_found"] * 4, results
session = str(uuid.uuid4())
call("PUT", f"/v1/kv/shop/session:{session}?ttl=1m", b"cart")
expires = lambda: transaction({"op": "get", "key": f"shop/session:{session}"})[0]["expires"]
before = expires()
assert load_session(session) == b"cart" and expires() > before
assert outcome(load_session, "other") == "not_found"

# transfer
transaction({"key": own + "ann", "value": "100"}, {"key": own + "bob", "value": "0"})
move = [{"key": k["key"], "value": "50", "if_version": k["version"]}
        for k in transaction({"op": "get", "key": own + "ann"}, {"op": "get", "key": own + "bob"})]
transaction(*move)
try:
    transaction(*move)
    raise AssertionError("the versions are outdated")
except KringError as error:
    assert [k["value"] for k in error.keys] == ["50", "50"]

# lock, leader election
held = call("PUT", kv + "leader?ttl=1m", b"a", {"If-None-Match": "*"})
assert outcome(call, "PUT", kv + "leader?ttl=1m", b"b", {"If-None-Match": "*"}) == "precondition_failed"
assert call("GET", kv + "leader?wait=10ms", None, {"If-None-Match": "*"}).status == 304
call("PATCH", kv + "leader?ttl=1m", None, {"If-Match": held.etag})
assert outcome(call, "DELETE", kv + "leader", None, {"If-Match": held.etag}) == "precondition_failed"

# rate limit
assert [int(call("POST", kv + "rate?incr=1&ttl=60s").body) for _ in range(2)] == [1, 2]

# service discovery, cache
assert outcome(call, "PATCH", kv + "web/1?ttl=1m") == "not_found"
call("PUT", kv + "web/1?ttl=1m", b"here")
events = watch(own + "web/", skip_renewals="true")
assert next(events)["value"] == "here" and next(events)["event"] == "synced"
call("PATCH", kv + "web/1?ttl=1m")
call("DELETE", kv + "web/1")
assert next(e for e in events if "key" in e)["event"] == "delete"
