"""Uses two gateways with redis-py. Usage: redis_py.py HOST:PORT HOST:PORT"""

import sys

import redis


def connect(address: str) -> redis.Redis:
    return redis.Redis.from_url(f"redis://{address}/2", decode_responses=True)


def move(pipe: redis.client.Pipeline) -> None:
    balance = int(pipe.get("ann"))
    pipe.multi()
    pipe.set("ann", balance - 30)
    pipe.incrby("bob", 30)


def main() -> None:
    first, second = connect(sys.argv[1]), connect(sys.argv[2])

    first.mset({"ann": 100, "bob": 0})
    first.transaction(move, "ann")
    assert second.mget("ann", "bob") == ["70", "30"]

    with first.lock("lock", timeout=600):
        assert not second.lock("lock").acquire(blocking=False)
    assert second.lock("lock").acquire(blocking=False)

    pipe = first.pipeline(transaction=False)
    for i in range(1200):
        pipe.set(f"key:{i}", i)
    assert all(pipe.execute())
    assert len(set(second.scan_iter("key:*"))) == 1200
    assert second.flushdb() and first.dbsize() == 0


main()
