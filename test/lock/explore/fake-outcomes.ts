import type { Finding } from "../../../harness/contracts/check.ts";
import type { ScenarioLock } from "../../../harness/contracts/scenario.ts";

export const lock: ScenarioLock = {
  name: "my-lock",
  family: "own",
  capabilities: { renewal: "none", fencing: "none", nodes: 1, client: "ioredis" },
};

export const finding = (check: string, kind: string): Finding => ({
  check,
  class: kind,
  arm: "my-lock",
  count: 1,
  message: "",
  evidence: [],
});

export const holder = {
  worker: 2,
  commands: [
    { name: "SET", atMs: 0 },
    { name: "DEL", atMs: 300 },
  ],
  longestTtlMs: 0,
};

/** Returns the outcome of an uneventful schedule, with the overrides in `over`. */
export const outcomeWith = (over = {}) => ({
  findings: [],
  warnings: [],
  moments: {},
  targets: {},
  commands: [],
  properties: [],
  leftOut: [],
  faults: [],
  broke: false,
  ...over,
});

export const held = (name, tested = {}) => ({ arm: "my-lock", name, state: "held", tested });
export const notTested = (name, message = "Nothing came.") => ({ arm: "my-lock", name, state: "not tested", message });
