<?php
// A no-op lock. The throughput benchmark uses it to measure the cost of calling into this language.
function with_lock(string $name, int $ttlMs, callable $work): void
{
    $work();
}
