"""The baseline of the throughput benchmark: it crosses the bridge, and locks nothing."""


def with_lock(name, ttl_ms, work):
    work()
