import { replicasExample } from "./replicas.ts";

/** The files of `harness init`, by their path. */
export interface Template {
  path: string;
  does: string;
  contents: string;
  /** What the user must do or know before the file works. */
  notes?: readonly string[];
}

const configuration = `import { defineConfig } from "holdfast";

// If an option is set in several places, a flag takes precedence, then a HARNESS_* variable, then this file.
// \`harness lock --print-config\` shows every value and where it comes from.
export default defineConfig({
  lock: {
    lock: ["set-nx", "./my-lock.ts"],
    ttl: "15s",
    workers: 4,
    rate: "1200/min",
    faults: "default",
  },
  converge: {
    crdt: ["./my-replicas.ts", "./my-crdt.ts"],
    time: "10s",
  },
});
`;

const lock = `import { randomUUID } from "node:crypto";
import { defineLock, ioredisOptions, type LockContext } from "holdfast";
import { Redis } from "ioredis";

// Write this adapter around your lock. Each worker process calls \`createLock\` once. The types explain each field.
// \`harness lock --lock ./my-lock.ts\` tests it.
const releaseOwn = \`if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end return 0\`;

function createLock({ nodes, keyPrefix, commandTimeoutMs }: LockContext) {
  const [node] = nodes;
  if (!node) throw new Error("This lock needs one Redis node.");
  // The options have the address, login, TLS and database. If you use another client, pass them to it yourself.
  const redis = new Redis(ioredisOptions(node, { commandTimeoutMs }));
  // Each command reports its own error. Without this listener, the client prints the errors as well.
  redis.on("error", () => {});
  const redisKey = (key: string) => \`\${keyPrefix}lock:\${key}\`;
  return {
    capabilities,
    async acquire(key: string, ttlMs: number) {
      const token = randomUUID();
      try {
        const reply = await redis.set(redisKey(key), token, "PX", ttlMs, "NX");
        return reply === "OK" ? ({ outcome: "granted", token } as const) : ({ outcome: "refused" } as const);
      } catch (error) {
        // No answer came. The worker may have the lock.
        return { outcome: "indeterminate", error } as const;
      }
    },
    async release(key: string, token: string) {
      try {
        const deleted = await redis.eval(releaseOwn, 1, redisKey(key), token);
        return { outcome: deleted === 1 ? "released" : "not-owner" } as const;
      } catch (error) {
        return { outcome: "unknown", error } as const;
      }
    },
    redisKeys: (key: string) => [{ node: 1, db: node.db, key: redisKey(key) }],
    async close() {
      redis.disconnect();
    },
  };
}

const capabilities = { renewal: "none", fencing: "none", nodes: 1, client: "ioredis 6" } as const;

export default defineLock({ capabilities, createLock });
`;

const crdt = `import { defineCrdt, type CrdtAdapter, type Replica, type ReplicaContext } from "holdfast";

// Write this adapter around your replicated data type. The run gives operations to several replicas, passes messages
// between them, and lets them crash. It compares their values with the expected one: the sum of all increments.
// \`harness converge --crdt ./my-crdt.ts\` tests it. To see it fail, let \`mergeSlots\` add the two counts.
type Slots = Readonly<Record<string, number>>;

interface State {
  readonly plus: Slots;
  readonly minus: Slots;
}

const sum = (slots: Slots) => Object.values(slots).reduce((total, count) => total + count, 0);

const add = (slots: Slots, id: string, count: number): Slots => ({ ...slots, [id]: (slots[id] ?? 0) + count });

function mergeSlots(ours: Slots, theirs: Slots): Slots {
  const merged: Record<string, number> = { ...ours };
  for (const [id, count] of Object.entries(theirs)) merged[id] = Math.max(merged[id] ?? 0, count);
  return merged;
}

const merge = (ours: State, theirs: State): State => ({
  plus: mergeSlots(ours.plus, theirs.plus),
  minus: mergeSlots(ours.minus, theirs.minus),
});

function replica({ id }: ReplicaContext<State>, state: State): Replica<State, State> {
  return {
    apply({ amount }) {
      const { plus, minus } = state;
      state = amount > 0 ? { plus: add(plus, id, amount), minus } : { plus, minus: add(minus, id, -amount) };
      return undefined;
    },
    export: () => state,
    receive(message) {
      state = merge(state, message);
      return undefined;
    },
    value: () => ({ stock: sum(state.plus) - sum(state.minus) }),
    save: () => state,
    state: () => state,
  };
}

const adapter: CrdtAdapter<State, State> = {
  name: "my-crdt",
  style: "immutable",
  fields: [{ name: "stock", type: "counter" }],
  encodings: [{ name: "state", kind: "full" }],
  create: (context) => replica(context, { plus: {}, minus: {} }),
  load: (saved, context) => replica(context, saved),
};

export default defineCrdt({ createAdapter: () => adapter });
`;

const workflow = `name: Locks and replicas

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  harness:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
          cache: npm
      - run: npm ci
      # --no-install: if holdfast is missing in package.json, npx must not fetch another package named "harness".
      # Exit code 1: a lock failed, or replicas did not converge.
      # Exit code 2: too few jobs ran twice without the lock, so the run could not test it. Use a longer --duration or
      # longer jobs.
      # A fixed seed gives the same jobs and faults in every build. For new ones each day: --seed $(date +%Y%m%d).
      - run: npx --no-install harness lock --seed 7 --reporter terminal,html,markdown,github
      - run: npx --no-install harness converge --seed 7 --reporter terminal,html,markdown,github
        if: always()
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: harness-results
          path: harness-results
`;

export const templates: readonly Template[] = [
  { path: "harness.config.ts", does: "the configuration", contents: configuration },
  { path: "my-lock.ts", does: "an adapter for your lock", contents: lock },
  { path: "my-replicas.ts", does: "a test of your application's sync", contents: replicasExample },
  { path: "my-crdt.ts", does: "an adapter for your replicated data type", contents: crdt },
  { path: ".github/workflows/harness.yml", does: "runs these tests on pull requests and on main", contents: workflow },
];
