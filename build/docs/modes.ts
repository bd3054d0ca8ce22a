import {
  type AppOptionKey,
  describeChoice,
  HARMLESS_VALUES,
  MODES,
  type Mode,
  NEEDS,
} from "../../harness/api/app/modes.ts";
import { appOptions } from "../../harness/app/options.ts";
import { flagName } from "../../harness/core/config/option.ts";
import { code, page, table } from "./markdown.ts";

const RUNNER_PAGES: Record<Mode["runner"], string> = {
  trials: "app-trials.md",
  virtualSearch: "app-trials.md#in-virtual-time",
  warmSearch: "warm-processes.md",
};

/** The four modes of `harness app`. */
export function modesPage(): string {
  const overview = MODES.map((mode) => [
    mode.name,
    describeChoice(mode).replaceAll(/--\w+/g, code),
    `[${mode.summary}](${mode.work === "actions" && mode.isVirtual ? "scenario-file.md" : RUNNER_PAGES[mode.runner]})`,
    mode.defaults.workers ?? String(appOptions.workers.default),
    mode.work === "jobs" ? (mode.defaults.jobs ?? String(appOptions.jobs.default)) : "",
    mode.defaults.network,
  ]);
  return page(
    "The modes of `harness app`",
    "`harness app` gives your program jobs or actions, and runs it on real processes or in virtual time. Actions come from `--scenario` or `--tests`. " +
      "All other work is [jobs](app.md#where-the-jobs-come-from). `--dry-run` prints the mode of a command line, and starts nothing.",
    [
      table(["mode", "chosen by", "the run", "`--workers`", "`--jobs`", "`--network`"], overview),
      "The last three columns are defaults. A mode takes [every option](commands.md#harness-app) that it does not refuse below. A refusal has exit code 64.",
      ...MODES.map(describeMode),
    ],
  );
}

function describeMode({ name, needs, refuses, ignores, faults, ignoredFaults }: Mode): string {
  const flag = (key: AppOptionKey) => code(`--${flagName(key)}`);
  const refused = [...new Set(refuses.flatMap(({ options }) => options))].map((key) => {
    const harmless = HARMLESS_VALUES[key];
    return harmless === undefined ? flag(key) : `any ${flag(key)} but ${code(harmless)}`;
  });
  const lists = {
    Needs: needs.map((need) => NEEDS[need]).join("; "),
    Faults: faults.map(code).join(", "),
    Refuses: refused.join(", "),
    Ignores: ignores.map(flag).join(", "),
    "Ignores in `--only-faults`": ignoredFaults.map(code).join(", "),
  };
  const lines = Object.entries(lists).flatMap(([title, text]) => (text === "" ? [] : `- **${title}:** ${text}.`));
  return `## ${name[0]!.toUpperCase()}${name.slice(1)}\n\n${lines.join("\n")}`;
}
