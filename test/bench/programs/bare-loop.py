# Calls with_lock of a file at random times, without Holdfast. Prints the median time from the call to its work, in ns.
# Arguments: FILE CALLS_PER_SECOND SECONDS HOLD_MS. The address is in REDIS_URL.
import os
import random
import runpy
import statistics
import sys
import time

with_lock = runpy.run_path(sys.argv[1])["with_lock"]
per_second, seconds, hold_ms = map(float, sys.argv[2:])
took_ns = []


def work():
    took_ns.append(time.perf_counter_ns() - since_ns)
    time.sleep(hold_ms / 1000)


for call in range(int(per_second * seconds)):
    time.sleep(random.expovariate(1 / (1 / per_second - hold_ms / 1000)))
    name = f"bare:{os.getpid()}:{call}"
    since_ns = time.perf_counter_ns()
    with_lock(name, 15_000, work)
print(statistics.median(took_ns))
