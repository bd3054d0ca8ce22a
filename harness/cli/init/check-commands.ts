// Checks a workflow's commands with `--dry-run`, so that `harness init --ci` never writes a step that Holdfast rejects.
import { shellLiteral } from "../../core/config/option.ts";
import { UsageError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import { runCommand } from "../../core/run-command.ts";
import type { Subject } from "./subjects.ts";

/**
 * Returns the subject without the nightly steps that Holdfast rejects, and a note on each of them.
 * @throws UsageError if Holdfast rejects a command for pull requests
 */
export async function checkCommands(subject: Subject, cwd: string): Promise<Subject> {
  const { name, gate, compared, nightly, program } = subject;
  const findRejection = (command: string) => dryRun(`${command} --dry-run ${program}`, cwd);
  for (const command of new Set([gate, compared ?? gate])) {
    const rejection = await findRejection(command);
    if (rejection === undefined) continue;
    throw new UsageError(
      `No workflow was written, because its test of ${name} cannot start:\n\n  ${`npx harness ${command} ${program}`.trim()}\n\n${rejection}\n\nCorrect that test and run it, and then run harness init --ci again.`,
      { code: "IMPOSSIBLE" },
    );
  }
  const checked = { ...subject, nightly: [] as Subject["nightly"], notes: [...(subject.notes ?? [])] };
  for (const step of nightly) {
    const rejection = await findRejection(step.command);
    if (rejection === undefined) checked.nightly.push(step);
    // Only the first sentence gives the reason. The advice after it concerns a command that the user never typed.
    else checked.notes.push(`The nightly job omits "${step.name}": ${rejection.split(/(?<=\.)\s/, 1)[0]}`);
  }
  return checked;
}

/**
 * Runs a `harness` command line in a shell, as the workflow does. Returns its error message, or undefined if it
 * succeeds.
 */
async function dryRun(line: string, cwd: string): Promise<string | undefined> {
  const harness = [process.execPath, resolveDistFile("harness/cli/bin.js")].map(shellLiteral).join(" ");
  const { exitCode, stderr } = await runCommand("/bin/sh", ["-c", `exec ${harness} ${line}`], { cwd });
  return exitCode === 0 ? undefined : stderr.trim();
}
