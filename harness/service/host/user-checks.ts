// Applies the user's `--never` patterns and `--check` command to a job that is stepped through its situations.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { makeSupervisedTempFolder } from "../../core/supervisor/parent.ts";
import type { SeenEffect } from "../effects.ts";
import type { AppPlan } from "../plan.ts";
import { type Environment, quotable, runCommand, type Shell } from "../shell.ts";

const CHECK_TIMEOUT_MS = 300_000;

/** Runs the `--check` command, which finds the effects so far in EFFECTS_FILE. @param effects as NDJSON */
export function runCheckCommand(
  command: string,
  {
    shell,
    folder,
    effects,
    signal,
    onLine,
  }: { shell: Shell; folder: string; effects: string; signal: AbortSignal; onLine?(line: string): void },
): ReturnType<typeof runCommand> {
  const file = join(folder, "effects.ndjson");
  writeFileSync(file, effects);
  const limited = AbortSignal.any([signal, AbortSignal.timeout(CHECK_TIMEOUT_MS)]);
  return runCommand(command, { ...shell, env: { ...shell.env, EFFECTS_FILE: file } }, { signal: limited, onLine });
}

export interface CheckFailure {
  check: "never" | "check";
  /** A sentence that says what was observed. */
  message: string;
  lines: readonly string[];
}

interface UserCheckOptions extends Omit<Shell, "env"> {
  plan: Pick<AppPlan, "never" | "check">;
  signal: AbortSignal;
  makeEnvironment(): Promise<Environment>;
}

export class UserChecks {
  /** True while lines are not checked, because the workers' clocks run so fast that their timeouts expire. */
  isMuted = false;
  /** False if the command fails after a single job without any fault, so that it can say nothing about a fault. */
  hasCommand: boolean;
  private readonly options: UserCheckOptions;
  private readonly patterns: RegExp[];
  private failures = new Map<CheckFailure["check"], CheckFailure>();
  private shell: (Shell & { folder: string }) | undefined;

  constructor(options: UserCheckOptions) {
    this.options = options;
    this.patterns = (options.plan.never ?? []).map((pattern) => new RegExp(pattern));
    this.hasCommand = options.plan.check !== undefined;
  }

  noteLine(process: string, line: string): void {
    const pattern = this.isMuted ? undefined : this.patterns.find((one) => one.test(line));
    if (pattern)
      this.note({
        check: "never",
        message: `${process} printed "${quotable(line)}", which matches ${pattern.source}.`,
        lines: [],
      });
  }

  note(failure: CheckFailure): void {
    if (!this.failures.has(failure.check)) this.failures.set(failure.check, failure);
  }

  /** Returns the first failure of each check since the last call. */
  takeFailures(): CheckFailure[] {
    const failures = [...this.failures.values()];
    this.failures.clear();
    return failures;
  }

  /** Runs the `--check` command on the current data, and resolves with its failure. */
  async runCommand(effects: readonly Pick<SeenEffect, "identity" | "key">[]): Promise<CheckFailure | undefined> {
    if (!this.hasCommand) return undefined;
    const { plan, supervisor, cwd, signal, makeEnvironment } = this.options;
    this.shell ??= { supervisor, cwd, env: await makeEnvironment(), folder: makeSupervisedTempFolder(supervisor) };
    const lines = effects.map(({ identity, key }, index) => {
      const harmless = key !== undefined && effects.findIndex((other) => other.key === key) < index;
      return `${JSON.stringify({ job: identity, timeMs: Date.now(), worker: 0, text: identity, key, harmless })}\n`;
    });
    const { shell } = this;
    const end = await runCheckCommand(plan.check!, { shell, folder: shell.folder, effects: lines.join(""), signal });
    signal.throwIfAborted();
    return end.failure === undefined
      ? undefined
      : { check: "check", message: `The command ${plan.check} ${end.failure}.`, lines: end.lastLines.map(quotable) };
  }
}
