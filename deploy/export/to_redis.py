"""Copies all keys from Kring's Redis port to an empty server, with the commands of each type: Kring has no DUMP.

usage: to_redis.py KRING_URL TARGET_URL
"""

import itertools
import sys
from collections.abc import Iterator
from typing import Any

import redis


def pieces(items: Iterator[Any]) -> Iterator[list[Any]]:
    while piece := list(itertools.islice(items, 500)):
        yield piece


def copy_stream(kring: redis.Redis, target: redis.Redis, key: bytes) -> None:
    target.xgroup_create(key, "new", mkstream=True)  # creates a stream without entries
    target.xgroup_destroy(key, "new")
    after = "-"
    while entries := kring.xrange(key, after, count=500):
        for id, fields in entries:
            target.xadd(key, fields, id)
        after = b"(" + id
    info = kring.xinfo_stream(key)
    target.execute_command("XSETID", key, info["last-generated-id"], "ENTRIESADDED", info["entries-added"],
                           "MAXDELETEDID", info["max-deleted-entry-id"])
    for group in kring.xinfo_groups(key):
        name, after = group["name"], "-"
        target.xgroup_create(key, name, group["last-delivered-id"], entries_read=group["entries-read"])
        for consumer in kring.xinfo_consumers(key, name):
            target.xgroup_createconsumer(key, name, consumer["name"])
        while pending := kring.xpending_range(key, name, after, "+", 500):
            for p in pending:
                target.xclaim(key, name, p["consumer"], 0, [p["message_id"]], idle=p["time_since_delivered"],
                              retrycount=p["times_delivered"], force=True, justid=True)
            after = b"(" + p["message_id"]


if len(sys.argv) != 3:
    sys.exit(__doc__)
if any("db" in redis.connection.parse_url(url) for url in sys.argv[1:]):  # it would replace each db below
    sys.exit("the script copies all databases: leave the number out of both addresses")
if redis.Redis.from_url(sys.argv[2]).info("keyspace"):
    sys.exit("the target has keys, which the copy could replace: name an empty server as the second address")

for db in range(16):
    kring, target = (redis.Redis.from_url(url, db=db) for url in sys.argv[1:])
    for key in kring.scan_iter(count=500):
        kind, expires = kring.type(key), kring.execute_command("PEXPIRETIME", key)
        target.delete(key)  # a scan may return a key twice
        if kind == b"string" and (value := kring.get(key)) is not None:
            target.set(key, value)
        elif kind == b"hash":
            for piece in pieces(kring.hscan_iter(key, count=500)):
                target.hset(key, mapping=dict(piece))
        elif kind == b"set":
            for piece in pieces(kring.sscan_iter(key, count=500)):
                target.sadd(key, *piece)
        elif kind == b"zset":
            for piece in pieces(kring.zscan_iter(key, count=500)):
                target.zadd(key, dict(piece))
        elif kind == b"list":
            for first in range(0, kring.llen(key), 500):
                target.rpush(key, *kring.lrange(key, first, first + 499))
        elif kind == b"stream":
            copy_stream(kring, target, key)
        if expires > 0:
            target.pexpireat(key, expires)
