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
    "`harness app` tests either [jobs](app.md) or the [actions](scenarios.md) of `--scenario` and `--tests`. " +
      "`--dry-run` prints the selected mode. A mode rejects the options that are only for another, and has its own defaults:",
    table(["mode", "selected by", "`--workers`", "`--jobs`"], overview),
    `For the worker test, and with only the \`redeliver\` fault, the default is ${code(`--workers ${workers}`)}.`,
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
