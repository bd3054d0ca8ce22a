import { isDeepStrictEqual } from "node:util";
import { machineNeeds } from "../../harness/cli/commands/list.ts";
import { effectOf, LOCK_SEARCH_FAULTS } from "../../harness/contracts/command-fault.ts";
import type { FaultDescription, FaultParameter } from "../../harness/contracts/fault.ts";
import { COMMAND_FAULTS, SEARCH_FAULTS, type SearchFault } from "../../harness/contracts/search-faults.ts";
import { faultRegistry } from "../../harness/faults/registry.ts";
import { defaultFaultsSection } from "./default-faults.ts";
import { code, definitions, page, sentence } from "./markdown.ts";

const groups = { network: "Network", redis: "Redis", worker: "Workers" } as const;
const USUAL_TARGETS: Record<string, string[]> = {
  network: ["client", "link", "node"],
  redis: ["node"],
  worker: ["worker"],
};

export function faultsPage(): string {
  return page(
    "Faults",
    [
      "This page lists the faults for `--faults`, with their parameters. [The fault language](fault-language.md) explains how to time a fault.",
      "`target=` chooses where a fault hits. A network fault can hit a `node` (a Redis server), a `client`, or the `link` between the two. A Redis fault hits a `node`, and a worker fault hits a `worker`.",
      "An instantaneous fault takes no `for=`. Redis faults need a server that Holdfast starts, unless their entry mentions `--allow-faults-on-external`.",
    ].join("\n\n"),
    [
      ...Object.entries(groups).map(([group, title]) =>
        [`## ${title}`, ...faultRegistry.filter((fault) => fault.group === group).map(section)].join("\n\n"),
      ),
      defaultFaultsSection(),
      searchFaultsSection(),
      "## Faults in a lock search",
      `\`harness explore --lock\` injects these faults, which \`--skip-faults\` can disable: ${LOCK_SEARCH_FAULTS.map(code).join(", ")}.`,
    ],
  );
}

function searchFaultsSection(): string {
  const list = (isListed: (fault: SearchFault) => unknown) =>
    COMMAND_FAULTS.filter((name) => isListed(SEARCH_FAULTS[name]))
      .map(code)
      .join(", ");
  return [
    "## Faults in a simulation",
    `A simulation's search chooses when each fault starts, and how long it lasts. By default, \`harness explore FILE\` injects ${list(({ isOptional }) => !isOptional)}.`,
    `To inject others, name them in \`--faults\` or \`defineSimulation\`: ${list(({ isOptional }) => isOptional)}.`,
    "Only a search can inject the following faults, so you cannot give them a time. A finding describes them like this:",
    definitions(
      COMMAND_FAULTS.filter((name) => SEARCH_FAULTS[name].isOnlyInSearch).map((name) => [
        name,
        sentence(effectOf({ name, ms: 30 })),
      ]),
    ),
  ].join("\n\n");
}

function section({
  name,
  group,
  aliases = [],
  summary,
  parameters,
  targets,
  defaultTarget,
  lasts,
  needsOwnServer,
  needs,
  topologies,
}: FaultDescription): string {
  const facts = [
    ...(aliases.length > 0 ? [`Alias: ${aliases.map(code).join(", ")}.`] : []),
    ...(isDeepStrictEqual(targets.toSorted(), USUAL_TARGETS[group])
      ? []
      : [`Can target: ${targets.map(code).join(", ")}.`]),
    ...(defaultTarget ? [`Default target: ${code(defaultTarget)}.`] : []),
    ...(lasts ? [] : ["Instantaneous."]),
    ...(topologies ? [`Topologies: ${topologies.map(code).join(", ")}.`] : []),
    ...(needs ? [`This fault ${machineNeeds[needs]}.`] : []),
    ...(needsOwnServer === "unless allowed" ? ["On your own Redis, requires `--allow-faults-on-external`."] : []),
  ];
  return [`### ${name}`, [sentence(summary), ...facts].join(" "), ...describeParameters(name, parameters)].join("\n\n");
}

/** A parameter that several faults share is described once, at the first of them. */
function describeParameters(fault: string, parameters: FaultDescription["parameters"]): string[] {
  const findFirstFault = (key: string) =>
    faultRegistry.find((other) => isDeepStrictEqual(other.parameters[key], parameters[key]))?.name;
  const keys = Object.keys(parameters);
  const own = Object.entries(parameters).filter(([key]) => findFirstFault(key) === fault);
  const earlierFaults = [...new Set(keys.map(findFirstFault))].filter((name) => name !== fault);
  const lines = [
    ...own.map(([key, one]) => definitions([[`${key}=${kindOf(one)}`, `${one.summary}${presetOf(one)}`]])),
    ...earlierFaults.map((name) => {
      const shared = keys.filter((key) => findFirstFault(key) === name);
      return `- ${shared.map(code).join(", ")}: see [${name}](#${name}).`;
    }),
  ];
  return lines.length === 0 ? [] : [lines.join("\n")];
}

const kindOf = ({ values, type }: FaultParameter): string => values?.join("/") ?? type;

const presetOf = ({ required, default: preset }: FaultParameter): string =>
  required ? " (required)" : preset === undefined ? "" : ` (default ${code(preset)})`;
