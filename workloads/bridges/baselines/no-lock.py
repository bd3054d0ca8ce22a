"""A no-op lock. The throughput benchmark uses it to measure the cost of calling into this language."""


def with_lock(name, ttl_ms, work):
    work()
