import { listFaultsWith } from "../../harness/app/default-faults.ts";
import { machineNeeds } from "../../harness/cli/commands/list.ts";
import {
  COMMAND_FAULTS,
  LOCK_SEARCH_FAULTS,
  SEARCH_FAULTS,
  writeFault,
} from "../../harness/contracts/command-fault.ts";
import { type FaultDescription, type FaultParameter, TRIGGER_EVENTS } from "../../harness/contracts/fault.ts";
import { randomStream } from "../../harness/core/random-stream.ts";
import { faultRegistry } from "../../harness/faults/registry.ts";
import { written } from "../../harness/lock/explore/faults.ts";
import { drawFault, faultNamesOf, type KnownLock } from "../../harness/lock/explore/random-schedules.ts";
import { plainCapabilities } from "../../harness/lock/matrix/cells.ts";
import { MODEL_FAULTS } from "../../harness/test-redis/simulated-server.ts";
import { defaultFaultsSection } from "./default-faults.ts";
import { code, page, sentence, table } from "./markdown.ts";

const groups = { network: "Network", redis: "Redis", worker: "Workers" } as const;

export function faultsPage(): string {
  return page(
    "Faults",
    "Names and parameters for `--faults`. Every fault also has the parameters `at=` (time since the start of the round, default `0s`), " +
      "`every=` and `for=`. Instead of a time, a fault can wait for an event: " +
      code(`on=${TRIGGER_EVENTS.join("|")}(NAME, key)`) +
      ", with `nth=` and `after=`. `target=` names the targets, joined with `+`. " +
      "If a fault lists a parameter with one of these names, it has the meaning that is listed there.",
    [
      ...Object.entries(groups).map(([group, title]) =>
        [`## ${title}`, ...faultRegistry.filter((fault) => fault.group === group).map(section)].join("\n\n"),
      ),
      defaultFaultsSection(),
      shortForms(),
      lockSearchSection(),
      "## In the model of testRedis",
      `[The model](test-redis.md) can do every fault of the network, and these of servers: ${MODEL_FAULTS.map(code).join(", ")}.`,
    ],
  );
}

function shortForms(): string {
  return [
    "## Short forms in a simulation's search",
    "`harness explore FILE --faults` and `defineSimulation` take the names on the left. The search chooses the injection point (the process and the " +
      "command) and the length, here 30 ms. Its faults also meet HTTP requests, and spare the simulation's own connections. " +
      "In the fault language, give it with `target=`, and with `command=` and `nth=`, `on=` or `at=`.",
    table(
      ["short form", "as a report says it", "in the fault language", "what differs", "in `app --virtual`, a part of"],
      COMMAND_FAULTS.map((name) => [
        code(name),
        SEARCH_FAULTS[name].effect({ length: "30 ms", isBack: false, isBefore: false }),
        code(writeFault({ name, ms: 30 })),
        SEARCH_FAULTS[name].differs ?? "",
        listFaultsWith(name).map(code).join(", "),
      ]),
    ),
    "The last column has the names for `--only-faults` and `--skip-faults`. A kill also comes before the command leaves, and a clock also steps back.",
  ].join("\n\n");
}

/** The search itself draws the examples, so they cannot differ from what it does. */
function lockSearchSection(): string {
  const [single, several] = [makeLock(1), makeLock(3)];
  const rows = LOCK_SEARCH_FAULTS.map((name) => {
    const lock = faultNamesOf(single).includes(name) ? single : several;
    const { told, plan } = written(drawFault(randomStream(1, name), name, 2, lock));
    return [code(name), told, code(plan)];
  });
  return [
    "## In the search of a lock",
    "`harness explore --lock FILE --skip-faults` takes the names on the left. [The search](lock-search.md) chooses the parameters.",
    table(["fault", "an example, as a report says it", "in the fault language"], rows),
  ].join("\n\n");
}

const makeLock = (nodes: number): KnownLock => ({
  commands: ["SET", "EVAL"],
  capabilities: { ...plainCapabilities, nodes },
});

function section({
  name,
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
    `Target: ${targets.map(code).join(" or ")}${defaultTarget ? `, by default ${code(defaultTarget)}` : ""}.`,
    lasts ? "It lasts for some time." : "It happens at one instant.",
    ...(topologies ? [`Only with the topology ${topologies.map(code).join(" or ")}.`] : []),
    ...(needs ? [`It ${machineNeeds[needs]}.`] : []),
    ...(needsOwnServer === "always" ? ["Refused on a server that the run does not own."] : []),
    ...(needsOwnServer === "unless allowed"
      ? ["Refused on a server that the run does not own, unless `--allow-faults-on-external` is given."]
      : []),
  ];
  const rows = Object.entries(parameters);
  return [
    `### ${name}`,
    `${sentence(summary)}${aliases.length > 0 ? ` Also called ${aliases.map(code).join(", ")}.` : ""} ${facts.join(" ")}`,
    ...(rows.length === 0
      ? []
      : [
          table(
            ["parameter", "default", "what it does"],
            rows.map(([key, one]) => [code(`${key}=${kindOf(one)}`), presetOf(one), one.summary]),
          ),
        ]),
  ].join("\n\n");
}

const kindOf = ({ values, type }: FaultParameter): string => values?.join("/") ?? type;

const presetOf = ({ required, default: preset }: FaultParameter): string =>
  required ? "required" : preset === undefined ? "" : code(preset);
