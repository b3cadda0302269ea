"""A producer and a worker that follow a planned switch: after READONLY, they try the other cluster.

usage: switch_jobs.py OLD NEW TOKEN. It prints "running", works until the new cluster has taken some jobs, and then checks all jobs.
"""
import sys
import threading
import time

import redis

clusters = [redis.Redis(*address.split(":"), password=sys.argv[3], socket_timeout=60) for address in sys.argv[1:3]]
pushed, taken, writes = [], [], [[], []]
switched = threading.Event()


def following(command):
    """Runs a command at the cluster that takes writes, and returns its number and the answer."""
    while True:
        for number, cluster in enumerate(clusters):
            try:
                return number, command(cluster)
            except redis.ReadOnlyError:
                pass
            except redis.ResponseError as e:
                if not str(e).startswith("UNAVAILABLE"):
                    raise
        time.sleep(0.02)


def work():
    while not switched.is_set():
        _, job = following(lambda c: c.blpop("shop/jobs", 1))
        if job:
            taken.append(int(job[1].split()[0]))
        time.sleep(0.02)  # slower than the producer, so that the queue is a tree


worker = threading.Thread(target=work, daemon=True)
worker.start()
while len(writes[1]) < 20:
    job = len(pushed)
    number, _ = following(lambda c: c.rpush("shop/jobs", f"{job} " + "j" * 4000))
    pushed.append(job)
    writes[number].append(time.monotonic())
    if job == 30:
        print("running", flush=True)
    time.sleep(0.01)
switched.set()
worker.join()
left = [int(job.split()[0]) for job in clusters[1].lrange("shop/jobs", 0, -1)]
assert taken + left == pushed, (taken, left, pushed)
print(f"each of {len(pushed)} jobs once; no write for {writes[1][0] - writes[0][-1]:.1f} s")
