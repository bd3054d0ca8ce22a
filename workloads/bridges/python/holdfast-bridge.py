"""Lets Holdfast call with_lock(name, ttl_ms, work) in the file named on the command line. Each call runs in its own thread."""
import importlib.util
import inspect
import json
import os
import queue
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from time import perf_counter_ns

# Redirect the lock's own output to stderr, because stdout carries the messages to Holdfast.
reports = os.fdopen(os.dup(1), "w")
os.dup2(2, 1)
reporting = threading.Lock()
endings = {}


class JobFailed(Exception):
    pass


def report(*words):
    with reporting:
        print(json.dumps(words), file=reports, flush=True)


def run(call, name, ttl_ms):
    def work(*_):
        nonlocal since_ns
        report("work", call, perf_counter_ns() - since_ns)
        error = endings[call].get()
        since_ns = perf_counter_ns()
        if error is not None:
            raise JobFailed(error)

    error = None
    since_ns = perf_counter_ns()
    try:
        with_lock(name, ttl_ms, work)
    except BaseException as thrown:
        error = str(thrown) if isinstance(thrown, JobFailed) else f"{type(thrown).__name__}: {thrown}"
    report("over", call, perf_counter_ns() - since_ns, error)
    del endings[call]


sys.dont_write_bytecode = True
sys.path[:1] = [os.path.dirname(sys.argv[1]), os.getcwd()]
spec = importlib.util.spec_from_file_location("holdfast_lock", sys.argv[1])
module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
spec.loader.exec_module(module)
with_lock = getattr(module, "with_lock", None)
if not callable(with_lock) or inspect.iscoroutinefunction(with_lock):
    sys.exit("it must define with_lock(name, ttl_ms, work), without async")
threads = ThreadPoolExecutor(max_workers=100_000)
report("ready")
for line in sys.stdin:
    step, call, *arguments = json.loads(line)
    if step == "run":
        endings[call] = queue.SimpleQueue()
        threads.submit(run, call, *arguments)
    else:
        endings[call].put(*arguments)
# Holdfast has closed stdin. Exit immediately, because the pending lock calls would never be finished.
os._exit(0)
