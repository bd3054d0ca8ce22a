import { expect, test } from "vitest";
import { optionSourceFromFlags, resolveOptions } from "../../harness/core/config/option.ts";
import { UsageError } from "../../harness/core/errors.ts";
import { lockOptions, rejectConflictingOptions } from "../../harness/lock/options.ts";

const check = (flags: Readonly<Record<string, readonly string[]>>) => {
  const { values, origins } = resolveOptions(lockOptions, [optionSourceFromFlags(flags)]);
  rejectConflictingOptions(values, origins);
};

test.each([
  [{ redis: ["redis://h"], redisBin: ["/x"] }, "use only one of them"],
  [{ virtual: ["true"], redisBin: ["/x"] }, "--virtual simulates servers"],
  [{ remoteWorkers: ["5"] }, "raise --workers 4"],
  [{ joinPort: ["7070"] }, "--join-port applies only to remote workers: add --remote-workers."],
  [{ remoteWorkers: ["1"], rate: ["max"] }, "remove --remote-workers"],
  [{ remoteWorkers: ["1"], redis: ["rediss://h"] }, "use a server without TLS"],
  [{ runtime: ["docker"], redis: ["redis://h"] }, "--redis selects existing servers"],
  [{ runtime: ["docker"], redisBin: ["/x"] }, "--redis-bin selects a local executable"],
  [{ redis: ["redis://h"], topology: ["single"] }, "use only one of them"],
  [{ allowFaultsOnExternal: ["true"] }, "requires --redis"],
  [{ redis: ["redis://h"], rate: ["max"] }, /--rate max would put your Redis under full load.*--allow-saturation/],
  [{ redis: ["redis://h"], sweep: ["rate"] }, /--sweep rate would put your Redis under full load/],
  [{ redis: ["redis://h"], sweep: ["workers=1,2"], rate: ["max"] }, /--sweep workers would put your Redis/],
  [{ redis: ["redis://h"], rate: ["max"], allowSaturation: ["true"] }, ""],
  [{ commandTimeout: ["15s"] }, "--command-timeout 15s is not shorter than the TTL of 15s"],
  [{ duration: ["1s"], rounds: ["10"] }, "The shortest --duration for them is 2s."],
  [{ duration: ["140h"], rate: ["max"] }, ""],
  [{ rate: ["max"], faults: ["article"] }, "--rate max measures only performance, without faults"],
  [{ rate: ["max"], keys: ["3"] }, ""],
  [{ hold: ["2ms"] }, "--hold applies only to workers that compete for keys: add --rate max --keys 1"],
  [{ rate: ["max"], retryAfter: ["2ms"] }, "--retry-after applies only to workers that compete for keys"],
  [{ rate: ["max"], keys: ["1"], hold: ["20s"] }, "not shorter than the TTL"],
  [{ rate: ["max"], keys: ["1"], hold: ["1s"] }, "Use --duration 30s or more"],
  [{ sweep: ["rate"] }, ""],
  [{ sweep: ["worker=1,2"] }, '"worker" cannot be swept. Did you mean'],
  [{ sweep: ["workers"] }, "it needs two or more comma-separated values, such as workers=1,2,4,8"],
  [{ sweep: ["keys=1,,8"] }, "such as keys=1,8,64"],
  [{ sweep: ["workers=1,2,1"] }, "1 is in the list twice"],
  [{ sweep: ["workers=1,0"] }, "0 is too small"],
  [{ sweep: ["workers=1,x"] }, '"x"'],
  [{ sweep: ["rate=10/s,max"] }, '"max" is not a valid rate in a sweep'],
  [{ sweep: ["workers=1,2"], workers: ["3"] }, "remove --workers"],
  [{ sweep: ["rate"], rate: ["max"] }, "remove --rate max."],
  [{ sweep: ["rate"], keys: ["1"], retryAfter: ["2ms"] }, ""],
  [{ sweep: ["rate"], keys: ["1"], hold: ["10ms"] }, "replace --hold with --job-time"],
  [{ sweep: ["rate"], rate: ["1/s for 1s, 9/s for 1s"] }, "remove the stages"],
  [{ rate: ["max"], keys: ["zipf(9)"] }, "needs jobs at a fixed rate"],
  [{ keys: ["zipf(9, 2)"] }, "zipf(1000, exponent=1.2)"],
  [{ keys: ["zipf(9, exponent=0)"] }, "must be greater than 0"],
  [{ rate: ["20/s for 1min, 200/s"] }, '"200/s" is not a valid stage'],
  [{ rate: ["1,200 for 1min"] }, "is ambiguous"],
  [{ rate: ["20 to 100/s over 1min"] }, "give both rates a unit"],
  [{ rate: ["max for 1min"] }, "cannot have the rate max"],
  [{ rate: ["0/s for 1min"] }, "less than one job"],
  [{ sweep: ["workers=1.5"] }, '"1.5" is not a whole number.'],
  [{ sweep: ["clock-offset=-1min,0"] }, ""],
  [{ sweep: ["ttl=1s,5s"], rate: ["max"] }, "--sweep ttl needs jobs and faults"],
  [{ sweep: ["ttl=1s,5s"], renewEvery: ["2s"] }, "--renew-every 2s is not shorter than the TTL of 1s"],
  [{ sweep: ["job-time=1s,5s"], jobTime: ["2s"] }, "remove --job-time"],
  [{ sweep: ["pause"] }, "such as pause=0,2s,10s"],
  [{ sweep: ["workers=1,2"], faults: ["article"] }, "remove --faults"],
  [{ lock: ["none"] }, "--lock none is a baseline"],
  [{ lock: ["none-literal"] }, "--lock none-literal is a baseline"],
  [{ queueOn: ["lock"], topology: ["redlock"] }, "remove --queue-on"],
  [{ toxiproxy: ["foo"] }, '"foo" is not a valid address'],
  [{ lock: ["set-nx", "set-nx"] }, "--lock set-nx is given twice"],
])(
  "harness lock accepts the options %j only if they are valid together, and otherwise explains why not",
  (flags, message) => {
    if (message === "") check(flags);
    else {
      expect(() => check(flags)).toThrow(message);
      expect(() => check(flags)).toThrow(UsageError);
    }
  },
);

test("compatible lock options are accepted", () => {
  check({});
  check({ rate: ["max"], faults: ["none"] });
  check({ rate: ["max"], lock: ["none"] });
  check({ queue: ["bullmq"] });
  check({ redis: ["redis://h"], allowFaultsOnExternal: ["true"] });
  check({ duration: ["20m"] });
});
