# A no-op lock. The throughput benchmark uses it to measure the cost of calling into this language.
def with_lock(_name, _ttl_ms)
  yield
end
