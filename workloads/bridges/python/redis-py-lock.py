import os

import redis

client = redis.Redis.from_url(os.environ["REDIS_URL"])


def with_lock(name, ttl_ms, work):
    lock = client.lock(name, timeout=ttl_ms / 1000)
    if not lock.acquire(blocking=False):
        return
    try:
        work()
    finally:
        lock.release()
