// Checks a workflow's commands with `--dry-run`, so that `harness init --ci` never writes a step that Holdfast rejects.
import { shellLiteral } from "../../core/config/option.ts";
import { UsageError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import { runCommand } from "../../core/run-command.ts";
import type { PullRequestTest, Subject } from "./subjects.ts";

/**
 * Returns the subject with the first test for pull requests that Holdfast accepts. It omits the nightly steps that
 * Holdfast rejects, with a note on each of them.
 * @throws UsageError if Holdfast rejects every test for pull requests
 */
export async function checkCommands(subject: Subject, cwd: string): Promise<Subject> {
  const { nightly, program } = subject;
  const findRejection = (command: string) => dryRun(`${command} --dry-run ${program}`, cwd);
  const test = await chooseTest(subject, findRejection);
  const notes = [...(test.sizeNote ? [test.sizeNote] : []), ...(subject.notes ?? [])];
  const checked = { ...subject, ...test, nightly: [] as Subject["nightly"], notes };
  for (const step of nightly) {
    const rejection = await findRejection(step.command);
    if (rejection === undefined) checked.nightly.push(step);
    // Only the first sentence gives the reason. The advice after it concerns a command that the user never typed.
    else checked.notes.push(`The nightly job omits "${step.name}": ${rejection.split(/(?<=\.)\s/, 1)[0]}`);
  }
  return checked;
}

async function chooseTest(
  subject: Subject,
  findRejection: (command: string) => Promise<string | undefined>,
): Promise<PullRequestTest> {
  const { name, program, fallbacks = [] } = subject;
  let rejection: string | undefined;
  for (const test of [subject, ...fallbacks]) {
    rejection = (await findRejection(test.gate)) ?? (test.compared && (await findRejection(test.compared)));
    if (rejection === undefined) return test;
  }
  const { gate } = fallbacks.at(-1) ?? subject;
  throw new UsageError(
    `No workflow was written, because its test of ${name} cannot start:\n\n  ${`npx harness ${gate} ${program}`.trim()}\n\n${rejection}\n\nCorrect that test and run it, and then run harness init --ci again.`,
    { code: "IMPOSSIBLE" },
  );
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
