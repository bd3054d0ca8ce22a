import { expect, test } from "vitest";
import { writeFault } from "../../harness/contracts/command-fault.ts";
import { COMMAND_FAULTS, SEARCH_FAULTS } from "../../harness/contracts/search-faults.ts";
import { randomStream } from "../../harness/core/random-stream.ts";
import { expandFaults, readFaultPlan } from "../../harness/faults/plan-language/fault-plan.ts";
import { faultRegistry } from "../../harness/faults/registry.ts";
import { definePostgresRestart } from "../../harness/postgres/faults.ts";
import { listFaultVariants } from "../../harness/search/strategy.ts";

const context = {
  faults: [...faultRegistry, definePostgresRestart()],
  counts: { nodes: 2, workers: 1 },
  topology: "replicated",
  roundMs: 60_000,
  rounds: 1,
};

const isOnlyInSearch = (name) => SEARCH_FAULTS[name].isOnlyInSearch;
const inLanguage = COMMAND_FAULTS.filter((name) => !isOnlyInSearch(name));

test.each(COMMAND_FAULTS.filter(isOnlyInSearch))(
  "a --faults plan rejects %s, which only searches can inject",
  (name) => {
    expect(() => readFaultPlan({ name: "test", text: name }, context)).toThrow("there is no fault");
  },
);

test.each(listFaultVariants(inLanguage, [1_650]))(
  "a search's fault %j is the fault of the same name in a plan, and loses the same keys",
  (variant) => {
    const plan = readFaultPlan({ name: "test", text: writeFault(variant) }, context);
    const [{ name, parameters, forMs }] = expandFaults(plan, context, () => randomStream(1, "target"));
    expect(name).toBe(variant.name.split("(")[0]);
    const { takesKeys } = context.faults.find((fault) => fault.name === name).effects(parameters);
    expect(takesKeys).toBe(variant.name === "redis-failover" ? "failover" : undefined);
    if (variant.ms !== undefined) expect([forMs, ...Object.values(parameters)]).toContain(variant.ms);
  },
);
