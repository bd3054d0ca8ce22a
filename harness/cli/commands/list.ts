import { formatHelpTable, type HelpTableRow, wrapAtSpaces } from "../../commands/terminal.ts";
import type { Check } from "../../contracts/check.ts";
import { type FaultDescription, type MachineNeed, TRIGGER_EVENTS } from "../../contracts/fault.ts";
import type { Scenario } from "../../contracts/scenario.ts";
import { flag } from "../../core/config/option.ts";
import { defineCommand } from "../command.ts";

interface Listed {
  name: string;
  summary: string;
}

/** A list. Its registry is loaded only if the list is needed, because some registries take long to load. */
interface Listing {
  summary: string;
  load(): Promise<readonly Listed[]>;
  /** The text of the list, if it has more than names and summaries. */
  text?(entries: readonly Listed[], width: number): string[];
}

const listings: Readonly<Record<string, Listing>> = {
  locks: {
    summary: "Locks for --lock",
    load: async () => (await import("../../../workloads/locks/registry.ts")).lockRegistry,
  },
  faults: {
    summary: "Faults for --faults, with their parameters",
    // JSON omits a fault's functions. These two fields may be functions or text, and are omitted in both cases.
    async load() {
      const { faultRegistry } = await import("../../faults/registry.ts");
      const { POSTGRES_RESTART } = await import("../../postgres/faults.ts");
      return [...faultRegistry, POSTGRES_RESTART].map((fault) => ({
        ...fault,
        inVirtualTime: undefined,
        inServedModel: undefined,
      }));
    },
    text: (faults, width) => faultTexts(faults as readonly FaultDescription[], width),
  },
  profiles: {
    summary: "Named fault plans for --faults",
    load: async () => (await import("../../faults/profiles.ts")).faultProfiles,
  },
  presets: {
    summary: "Sets of values for --preset",
    load: async () => (await import("../../lock/options.ts")).lockPresets,
  },
  queues: {
    summary: "Queues for --queue",
    load: async () => (await import("../../../workloads/queues/registry.ts")).queueRegistry,
  },
  jobs: {
    summary: "Jobs for --job",
    load: async () => (await import("../../../workloads/jobs.ts")).jobRegistry,
  },
  scenarios: {
    summary: "Cases for --scenario of harness matrix",
    load: async () =>
      (await import("../../../workloads/matrix-cases/registry.ts")).scenarioRegistry.map(listedScenario),
  },
  topologies: {
    summary: "Redis topologies for --topology",
    load: async () => (await import("../../redis/topologies/shapes.ts")).topologies,
  },
  checks: {
    summary: "Checks that are applied to a run's history",
    load: async () => (await import("../../lock/checks/registry.ts")).checkRegistry,
    text: (checks, width) => (checks as readonly Check[]).flatMap((check) => [...checkText(check, width), ""]),
  },
  crdts: {
    summary: "Replicated data types (CRDTs) for --crdt",
    load: async () => (await import("../../../workloads/crdts/registry.ts")).crdtRegistry,
  },
  simulations: {
    summary: "Simulations for harness explore and harness init",
    load: async () =>
      (await import("../../../workloads/simulations/registry.ts")).simulationRegistry.flatMap(({ bug, ...correct }) => [
        correct,
        { ...correct, name: `broken/${correct.name}`, summary: bug },
      ]),
  },
  oracles: {
    summary: "Oracles that judge replicas",
    load: async () => (await import("../../converge/oracles/registry.ts")).ORACLES,
  },
  benchmarks: {
    summary: "Micro-benchmarks of harness bench",
    async load() {
      const { benchmarkRegistry, BenchServers } = await import("../../commands/bench/benchmarks.ts");
      return benchmarkRegistry(new BenchServers());
    },
  },
  reporters: {
    summary: "Reports for --reporter",
    load: async () => (await import("../../../reports/registry.ts")).builtInReporters,
  },
  scenes: {
    summary: "Scenes of harness lab",
    load: async () =>
      (await import("../../../workloads/lab/registry.ts")).labScenes.map(({ id, title }) => ({
        name: id,
        summary: title,
      })),
  },
};

const group = "Output";

export const command = defineCommand({
  name: "list",
  positionals: [{ name: "WHAT", summary: "What to list", choices: Object.keys(listings) }],
  options: { json: flag({ group, summary: "One JSON document" }) },
  examples: [
    { command: "list faults", does: "lists every fault with its parameters" },
    { command: "list locks --json", does: "lists the locks as JSON" },
  ],
  async run({ options, positionals: [what] }, io) {
    const listing = what === undefined ? overview : listings[what];
    const entries = (await listing?.load()) ?? [];
    const text = listing?.text ?? ((listed, width) => formatHelpTable(listed.map(rowOf), width));
    io.stdout(
      options.values.json ? `${JSON.stringify(entries, null, 2)}\n` : `${text(entries, io.width).join("\n")}\n`,
    );
    return 0;
  },
});

const overview: Listing = {
  summary: "What can be listed",
  load: async () => Object.entries(listings).map(([name, { summary }]) => ({ name, summary })),
};

const listedScenario = ({ name, summary, correctLock, reach }: Scenario) => ({
  name,
  summary: `${summary}. ${correctLock}`,
  correctLock,
  reachedIf: reach.map((condition) => condition.name),
});

const rowOf = ({ name, summary, ...more }: Listed): HelpTableRow => {
  const { needsPackage } = more as { needsPackage?: string };
  return [name, needsPackage === undefined ? summary : `${summary} (needs ${needsPackage})`];
};

function checkText({ name, summary, classes = {} }: Check, width: number): string[] {
  const rows = Object.entries(classes).flatMap(([kind, { title, why, fix }]): HelpTableRow[] => [
    [`  ${kind}`, `${title}.`],
    ["", why],
    ...(fix === undefined ? [] : [["", `Fix: ${fix}`] satisfies HelpTableRow]),
  ]);
  return [name, ...wrapAtSpaces(`${summary}.`, width - 2).map((line) => `  ${line}`), ...formatHelpTable(rows, width)];
}

function faultTexts(faults: readonly FaultDescription[], width: number): string[] {
  const shared = wrapAtSpaces(
    "Every fault also has these parameters: at= (time since the start of the round, default 0s), every=, and for= (default: to the end of the " +
      `round). Instead of a time, a fault can wait for an event: on=${TRIGGER_EVENTS.join("|")}(NAME, key), with nth= and after=. After a ` +
      "command, the fault begins before the client gets the reply, unless there is after=. target= names the targets, joined with +: worker:2, " +
      "worker:any (a random one), node:all, client:1-node:3. random(faults=3, of=NAME+NAME, longest=1s) makes random faults.",
    width,
  );
  return [...faults.flatMap((fault) => [...faultText(fault, width), ""]), ...shared];
}

export const machineNeeds: Readonly<Record<MachineNeed, string>> = {
  faketime: "requires libfaketime, which is downloaded on Debian and Ubuntu",
  "small-disk": "requires root, to mount a small disk",
};

function faultText(fault: FaultDescription, width: number): string[] {
  const { name, aliases = [], summary, parameters, targets, topologies, lasts, needsOwnServer, needs } = fault;
  const title = aliases.length > 0 ? `${name} (also ${aliases.join(", ")})` : name;
  const facts = [
    `target: ${targets.join(" or ")}`,
    lasts ? "lasts" : "happens at one instant",
    ...(topologies ? [`takes --topology ${topologies.join(" or ")}`] : []),
    ...(needsOwnServer ? ["only on servers that the run starts itself"] : []),
    ...(needs === undefined ? [] : [machineNeeds[needs]]),
  ];
  const rows = Object.entries(parameters).map(([key, parameter]): [string, string] => {
    const kind = parameter.values?.join("|") ?? parameter.type;
    const preset = parameter.required
      ? "required"
      : parameter.default === undefined
        ? ""
        : `default ${parameter.default}`;
    return [`  ${key}=${kind}`, preset === "" ? parameter.summary : `${parameter.summary} (${preset})`];
  });
  const body = wrapAtSpaces(`${summary}. ${facts.join("; ")}.`, width - 2).map((line) => `  ${line}`);
  return [title, ...body, ...(rows.length > 0 ? formatHelpTable(rows, width) : [])];
}
