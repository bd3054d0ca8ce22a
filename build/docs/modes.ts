import {
  APP_MODE_REQUIREMENTS,
  APP_RUN_MODES,
  type AppRunMode,
  describeFlagsSelectingMode,
  REUSED_PROCESSES_MODE,
} from "../../harness/commands/app/modes.ts";
import { appOptions } from "../../harness/jobs/options.ts";
import { code, table } from "./markdown.ts";

/** The four modes of `harness app`. */
export function modesSection(): string {
  const overview = APP_RUN_MODES.map((mode) => [
    mode.name,
    describeFlagsSelectingMode(mode).replaceAll(/--\w+/g, code),
    mode.defaults.workers ?? String(appOptions.workers.default),
    mode.work === "jobs" ? (mode.defaults.jobs ?? String(appOptions.jobs.default)) : "",
  ]);
  const { workers } = REUSED_PROCESSES_MODE.defaults;
  return [
    "### Modes",
    "`harness app` has four modes: it tests either [jobs](app.md) or the requests (_actions_) of a [race test](scenarios.md), on real processes or in virtual time. " +
      "`--dry-run` prints the selected mode. Each mode rejects the options of the others, and has its own defaults:",
    table(["mode", "selected by", "`--workers`", "`--jobs`"], overview),
    `The [worker test](app.md#the-worker-test), and a run with only the \`redeliver\` fault, default to ${code(`--workers ${workers}`)}.`,
    ...APP_RUN_MODES.map(describeMode),
  ].join("\n\n");
}

function describeMode({ name, needs, faults }: AppRunMode): string {
  const lists = {
    Requires: needs.map((need) => APP_MODE_REQUIREMENTS[need]).join("; "),
    Faults: faults.map(code).join(", "),
  };
  const lines = Object.entries(lists).flatMap(([title, text]) => (text === "" ? [] : `- **${title}:** ${text}.`));
  return `#### ${name[0]!.toUpperCase()}${name.slice(1)}\n\n${lines.join("\n")}`;
}
