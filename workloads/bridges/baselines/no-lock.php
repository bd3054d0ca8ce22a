<?php
// The baseline of the throughput benchmark: it crosses the bridge, and locks nothing.
function with_lock(string $name, int $ttlMs, callable $work): void
{
    $work();
}
