// @module-tag gate

import { describe, expect, test } from "vitest";
import { COMMAND_FAULTS, SEARCH_FAULTS } from "../../harness/contracts/search-faults.ts";
import { randomStream } from "../../harness/core/random-stream.ts";
import { expandFaults, readFaultPlan } from "../../harness/faults/plan-language/fault-plan.ts";
import { formatFaults, readParameter } from "../../harness/faults/plan-language/parse.ts";
import { faultProfiles } from "../../harness/faults/profiles.ts";
import { faultNamed, faultRegistry } from "../../harness/faults/registry.ts";
import { POSTGRES_RESTART } from "../../harness/postgres/faults.ts";
import { demonstrations } from "../soak/shown/demonstrations.ts";

const counts = { nodes: 5, workers: 4, sentinels: 3 };
const explicit = (text: string, roundMs: number, seed = 1) => {
  const context = { faults: faultRegistry, topology: "replicated" as const, counts, roundMs, rounds: 3 };
  return expandFaults(readFaultPlan({ name: "--faults", text }, context), context, (entry) =>
    randomStream(seed, entry),
  );
};

test("fault names, aliases and profile names are all unique", () => {
  const names = faultRegistry.flatMap(({ name, aliases = [] }) => [name, ...aliases]);
  expect(new Set(names).size).toBe(names.length);
  const others = ["random", ...faultProfiles.map(({ name }) => name)];
  expect(names.filter((name) => others.includes(name))).toEqual([]);
});

test.each(COMMAND_FAULTS)("the search's %s is a fault of plans too, unless its entry says otherwise", (name) => {
  const isInPlans = faultNamed(name.split("(")[0]) !== undefined || name === POSTGRES_RESTART.name;
  expect(isInPlans).toBe(!SEARCH_FAULTS[name].isOnlyInSearch);
});

test("every registered fault has a demonstration in test/soak/shown/demonstrations.ts", () => {
  const shown = demonstrations.map(({ fault }) => fault.split(/[ ,]/)[0] ?? "");
  expect(
    faultRegistry
      .filter(({ name, aliases = [] }) => ![name, ...aliases].some((one) => shown.includes(one)))
      .map(({ name }) => name),
  ).toEqual([]);
});

test.each([
  ["delay-request", { delay: 1 }, {}],
  ["delay-request", { delay: 300 }, { link: "interrupted" }],
  ["delay-request", {}, { link: "interrupted" }],
  ["delay-reply", { base: 5, jitter: 2 }, {}],
  ["delay-reply", { base: 5, p99: 300 }, { link: "interrupted", holdsReplies: true }],
  ["pause-between", { pause: 1 }, {}],
] as const)(
  "the delay fault %s with %j declares that it interrupts the connection only if the delay is long",
  (name, parameters, effects) => {
    expect(faultNamed(name)?.effects(parameters)).toEqual(effects);
  },
);

describe.each(faultRegistry.map((fault) => [fault.name, fault] as const))(
  "the definition of the fault %s",
  (_, fault) => {
    test("has a summary, a target and valid parameters", () => {
      expect(fault.summary).toMatch(/[^.]$/);
      expect(fault.targets.length).toBeGreaterThan(0);
      for (const [name, parameter] of Object.entries(fault.parameters)) {
        expect(name).toMatch(/^[a-z][a-z0-9-]*$/i);
        expect(parameter.summary).toMatch(/[^.]$/);
        if (parameter.default !== undefined) readParameter(parameter, parameter.default);
        if (parameter.type === "enum") expect(parameter.values?.length).toBeGreaterThan(1);
        if (parameter.needs !== undefined) expect(fault.parameters).toHaveProperty(parameter.needs);
      }
    });
  },
);

test.each(faultProfiles.map((profile) => [profile.name, profile] as const))(
  "the fault profile %s expands to valid faults that round-trip as text, for any allowed round length",
  (name, { minRoundMs, summary }) => {
    expect(summary).toMatch(/[^.]$/);
    for (const roundMs of [Math.max(minRoundMs, 200), 5_000, 7_777, 30_000]) {
      const faults = explicit(name, roundMs);
      if (name !== "none") expect(faults.length).toBeGreaterThan(0);
      expect(explicit(formatFaults(faults, faultRegistry) || "none", roundMs)).toEqual(faults);
    }
  },
);

test("random fault plans round-trip through formatting and parsing", () => {
  for (let seed = 0; seed < 150; seed += 1) {
    const faults = explicit("random(faults=4)", 5_000, seed);
    expect(explicit(formatFaults(faults, faultRegistry), 5_000)).toEqual(faults);
  }
});
