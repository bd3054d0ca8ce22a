import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { readProject } from "../../harness/cli/init/project.ts";
import { makeWorkflow } from "../../harness/cli/init/workflow.ts";
import { parseBaseOrHeadArgument } from "../../harness/commands/compare/request.ts";
import { folderForTest } from "../support/run-harness.ts";

const lock = { id: "lock", name: "the lock", gate: "lock", nightly: [], program: "" };
const scriptOf = (name, subject, cwd) =>
  parse(makeWorkflow([subject], readProject(cwd)).contents).jobs.compare.steps.find((step) =>
    step.name?.startsWith(name),
  ).run;

/** Replaces `npx harness`: the two comparisons end with $STORED and $INTERLEAVED. */
const STUB = `npx() {
  if [ "$3" = lock ]; then mkdir -p "$7/latest"; touch "$7/latest/report.html"; return; fi
  verdict=$STORED
  if [ "$4" = --run ]; then verdict=$INTERLEAVED; printf '%s\\n' "$5" "$8" > sides; fi
  mkdir -p harness-results/latest
  printf '{"verdict":"%s"}' $verdict > harness-results/latest/result.json
  [ $verdict != regressed ]
}
`;

test.each([
  ["unchanged", "regressed", 0, false],
  ["regressed", "unchanged", 1, false],
  ["inconclusive", "unchanged", 0, false],
  ["inconclusive", "regressed", 1, false],
  ["inconclusive", "inconclusive", 0, true],
])(
  "reports that are %s, and interleaved runs that are %s: exit %d, warning %s",
  async (STORED, INTERLEAVED, code, warns) => {
    const cwd = folderForTest();
    const env = { STORED, INTERLEAVED, RUNNER_TEMP: join(cwd, "my temp"), JOB: "it's $5" };
    const base = join(env.RUNNER_TEMP, "base");
    mkdirSync(base, { recursive: true });
    const script = scriptOf("Compare", { ...lock, interleaved: `lock --call 'run("a", work)' --job "$JOB"` }, cwd);
    const { exitCode, stdout } = await execa("bash", ["-ec", STUB + script], { cwd, env, reject: false });
    expect([exitCode, stdout.includes("::warning")]).toEqual([code, warns]);
    if (STORED !== "inconclusive") return;
    const [side, common] = readFileSync(join(cwd, "sides"), "utf8").split("\n");
    expect(parseBaseOrHeadArgument(side, common, cwd)).toMatchObject({
      cwd: base,
      args: ["--call", 'run("a", work)', "--job", env.JOB],
    });
  },
);

test("the base of a PHP lock gets its own packages", async () => {
  const cwd = folderForTest();
  mkdirSync(join(cwd, "base"));
  for (const folder of [".", "base"]) writeFileSync(join(cwd, folder, "composer.json"), "{}");
  const stubs = 'git() { :; }; npm() { :; }; composer() { echo "$1 in $PWD"; }\n';
  const script = stubs + scriptOf("Prepare", { ...lock, languages: ["php"] }, cwd);
  expect((await execa("bash", ["-ec", script], { cwd, env: { RUNNER_TEMP: cwd } })).stdout).toBe(
    `install in ${cwd}/base`,
  );
});
