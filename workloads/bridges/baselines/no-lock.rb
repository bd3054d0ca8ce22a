# The baseline of the throughput benchmark: it crosses the bridge, and locks nothing.
def with_lock(_name, _ttl_ms)
  yield
end
