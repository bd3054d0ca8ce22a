// One ordinary use of every option of the commands that plan a run. An option that is not listed here gets its first
// example, or each of its choices. One that has neither makes `listOptionSamples` throw, so that no new option escapes
// the tests that use it.

import { commonOptions, knownFindingsOptions } from "../../harness/commands/config/common-options.ts";
import type { OptionTable } from "../../harness/core/config/option.ts";
import { sandboxOptions } from "../../harness/sandbox/options.ts";

/** Option values by key, including the other options that the sampled one requires. */
export type Sample = Record<string, string>;

/** Nothing listens here, and no test connects: these samples are only planned. */
const REDIS = "redis://127.0.0.1:1";
const HOT_KEY = { rate: "max", keys: "1" };
const REMOTE = { remoteWorkers: "1" };
const NO_JOBS = { start: "", effect: "" };
const REQUESTS = { start: "", request: "POST /orders/{id}" };
const BULLMQ = { start: "", bullmq: "mail" };
const VIRTUAL = { virtual: "true" };
const AGENTS = { agents: REDIS, schedules: "30" };
const OWN_LOCK = { lock: "examples/lock/lock.ts" };
const CALLED_LOCK = { ...OWN_LOCK, call: "withLock(name, ttlMs, work)" };
const EXHAUSTIVE = { exhaustive: "true", depth: "1" };

/**
 * For each option: its values, and optionally the options that it requires. An empty text removes one of the test's own
 * options.
 */
const SAMPLES: Record<string, Record<string, [values: string[], requires?: Sample]>> = {
  lock: {
    workers: [["1", "8"]],
    rate: [["600", "max"]],
    duration: [["5s"]],
    rounds: [["1"]],
    keys: [["50"]],
    hold: [["5ms"], HOT_KEY],
    retryAfter: [["5ms"], HOT_KEY],
    job: [["email"]],
    lock: [["set-nx-renewing", "bullmq"]],
    call: [["withLock(name, ttlMs, work)", 'withLock("one", ttlMs, work)'], { lock: "examples/lock/lock.ts" }],
    renews: [["true"], { lock: "examples/lock/lock.ts", call: "withLock(name, ttlMs, work)" }],
    check: [["test/fixtures/locks/passing-check.mjs"]],
    assert: [["acquire.p99<5ms"]],
    ttl: [["30s"]],
    renewEvery: [["2s"], { lock: "simple-redis-mutex" }],
    commandTimeout: [["5s"]],
    queue: [["bullmq"]],
    visibility: [["1s"]],
    claimInterval: [["100ms"]],
    concurrency: [["1"]],
    faults: [["default", "harsh", "none", "redis-pause(at=1s, for=2s)"]],
    redis: [[REDIS]],
    toxiproxy: [["http://127.0.0.1:1"], { faults: "latency(base=1ms)" }],
    allowFaultsOnExternal: [["true"], { redis: REDIS, faults: "redis-flush(at=1s)" }],
    allowSaturation: [["true"], { redis: REDIS }],
    remoteWorkers: [["1"]],
    joinHost: [["127.0.0.2"], REMOTE],
    joinPort: [["7071"], REMOTE],
    joinToken: [["a-token"], REMOTE],
    redisBin: [["redis-server"]],
    seed: [["2"]],
  },
  app: {
    workers: [["1"]],
    postgres: [["empty"]],
    startWithin: [["1m"]],
    scenario: [["../../../../examples/checkout/checkout.scenario.mjs"], NO_JOBS],
    tests: [["npm test"], NO_JOBS],
    backgroundWithin: [["5s"], { ...NO_JOBS, tests: "npm test" }],
    effectFile: [["worker.log"]],
    effectCommand: [["cat sent.txt"], { effect: "" }],
    effectSql: [["SELECT id FROM sent"], { effect: "", postgres: "empty" }],
    effectHttp: [["path"], { effect: "" }],
    recoverWithin: [["1m"]],
    answerWithin: [["5s"], REQUESTS],
    due: [["5s"], { start: "" }],
    bullmq: [["mail"], BULLMQ],
    jobName: [["send"], BULLMQ],
    queuePrefix: [["shop"], BULLMQ],
    jobOptions: [['{"attempts":3}'], BULLMQ],
    data: [['{"id":"{id}"}'], BULLMQ],
    request: [["POST /orders/{id}"], REQUESTS],
    header: [["Idempotency-Key: {id}"], REQUESTS],
    jobs: [["10"]],
    rate: [["5/s"]],
    duration: [["20s"]],
    sentinelName: [["primary"], { topology: "sentinel" }],
    listen: [["0"]],
    envDefaults: [["enqueue.mjs"]],
    redisBin: [["redis-server"]],
    time: [["5s"], VIRTUAL],
    schedules: [["50"], VIRTUAL],
    cores: [["1"], VIRTUAL],
    shard: [["1/2"], VIRTUAL],
    start: [["node enqueue.mjs"]],
    redis: [[REDIS]],
    faults: [["none", "redis-pause(at=1s, for=2s)"]],
    assume: [["no-restorable-state"]],
    skipFaults: [["worker-kill", "redeliver"]],
    onlyFaults: [["worker-kill", "redeliver"]],
    seed: [["2"]],
  },
  matrix: {
    call: [["withLock(name, ttlMs, work)"], OWN_LOCK],
    renews: [["true"], CALLED_LOCK],
    repeat: [["2"]],
    seed: [["2"]],
    sideBySide: [["3"]],
    redisBin: [["redis-server"]],
  },
  explore: {
    lock: [["set-nx-renewing"]],
    call: [["withLock(name, ttlMs, work)"], OWN_LOCK],
    renews: [["true"], CALLED_LOCK],
    check: [["test/fixtures/locks/passing-check.mjs"]],
    time: [["5s"]],
    schedules: [["50"]],
    cores: [["1"]],
    seed: [["2"]],
    agents: [[REDIS], AGENTS],
    shards: [["2"], AGENTS],
    agentQueue: [["other"], AGENTS],
  },
  compare: { settle: [["test"]], pairs: [["3"]], round: [["1s"]], seed: [["2"]] },
  converge: {
    crdtArgs: [['{"width":2}'], { crdt: "document" }],
    assert: [["state.bytes<1MB"]],
    regions: [["2"]],
    zoo: [["true"], { crdt: "" }],
    ops: [["1"]],
    schedules: [["1"]],
    time: [["1s"], { schedules: "" }],
    threads: [["0"]],
    seed: [["2"]],
    index: [["0"], { schedules: "" }],
    journal: [["journal.ndjson"]],
    stepDeadline: [["60s"]],
    agents: [[REDIS], AGENTS],
    shards: [["2"], AGENTS],
    agentQueue: [["other"], AGENTS],
    exhaustive: [["true"], { ...EXHAUSTIVE, schedules: "" }],
    depth: [["2"], { ...EXHAUSTIVE, schedules: "" }],
    alphabet: [["full"], { ...EXHAUSTIVE, schedules: "" }],
    symmetry: [["false"], { ...EXHAUSTIVE, schedules: "" }],
  },
};

/**
 * Lists the samples of a command's own options. Those for output, known findings and the sandbox are the same for all
 * commands, and have their own tests.
 */
export function listOptionSamples(command: string, table: OptionTable): Sample[] {
  const own = Object.entries(table).filter(
    ([key]) => !(key in commonOptions || key in knownFindingsOptions || key in sandboxOptions),
  );
  return own.flatMap(([key, option]) => {
    const example = option.examples?.slice(0, 1).map((text) => text.replace(/^'(.*)'$/, "$1"));
    const usual = option.boolean ? [String(option.default !== "true")] : (option.choices ?? example);
    const [values = usual, requires] = SAMPLES[command]?.[key] ?? [];
    if (!values) throw new Error(`Add a sample of ${command}'s option ${key} to test/support/option-samples.ts.`);
    // The sampled option comes last.
    const { [key]: _, ...others } = requires ?? {};
    return values.map((value) => ({ ...others, [key]: value }));
  });
}
