// @module-tag long
// @module-tag build

// Follows each row of the README from the first run to the CI gate, which runs in another checkout.
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { findFix, rows } from "../support/readme-rows.ts";
import { bin, latestRun } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const COMMIT = "git add -A && git -c user.name=t -c user.email=t@example.com commit -qm Change";
/** Shortens the searches that would otherwise run for a fixed time. */
const SHORTER = { explore: "--time 1ms", converge: "--schedules 60 --threads 1" };
const makeCheckout = (files) => project(files, ["pg", "bullmq"]);

const bash = (script, cwd) =>
  execa("bash", ["-ec", script.replace(/npx (--no-install )?harness/g, `node ${bin}`)], {
    cwd,
    reject: false,
    all: true,
  });

/** Saves the latest run's counterexample as the CI guide says. Returns false if this kind of test writes none. */
function saveCounterexample(cwd) {
  const found = readdirSync(latestRun(cwd), { recursive: true }).find((name) =>
    /(^|\/)(counterexample|defect-1|counterexamples\/.+)\.json$/.test(name),
  );
  if (!found) return false;
  mkdirSync(join(cwd, "counterexamples"));
  cpSync(join(latestRun(cwd), found), join(cwd, "counterexamples/found.json"));
  return true;
}

test.each(rows)(
  "the gate for $subject fails on the bug, and passes on the fix",
  { timeout: 1_200_000 },
  async (row) => {
    const laptop = makeCheckout({ "package.json": '{ "type": "module" }', ".gitignore": "node_modules\n" });
    cpSync(row.folder, laptop, { recursive: true, filter: (path) => !path.endsWith("harness-results") });
    const command = row.command.replace(/^\w+/, (name) => `npx harness ${name} ${SHORTER[name] ?? ""}`);
    const first = await bash(`git init -q; ${command}`, laptop);
    expect(first.exitCode, first.all).toBe(1);
    const hasCounterexample = saveCounterexample(laptop);
    const init = await bash(`npx harness init --ci; ${COMMIT}`, laptop);
    expect(init).toMatchObject({ exitCode: 0, all: expect.stringMatching(/the copied run of .* FAILED/) });

    const runner = makeCheckout({});
    await execa("bash", ["-ec", `git init -q; git pull -q '${laptop}'`], { cwd: runner });
    rmSync(laptop, { recursive: true });
    const { steps } = parse(readFileSync(join(runner, ".github/workflows/holdfast.yml"), "utf8")).jobs.gate;
    // The other steps install packages and configure GitHub's runner.
    const [replay, search] = steps.filter(({ run }) => run?.includes("harness"));
    async function expectExitCode({ run }, expected) {
      const { exitCode, all } = await bash(run, runner);
      expect(exitCode, all).toBe(expected);
      return all;
    }

    // The replay step turns every error into exit code 1, so its verdict must be checked too.
    expect((await expectExitCode(replay, Number(hasCounterexample))).includes("FAILED")).toBe(hasCounterexample);
    await expectExitCode(search, 1);
    const { broken, fixed } = findFix(row.folder);
    cpSync(join(runner, fixed), join(runner, broken));
    await expectExitCode(replay, 0);
    await expectExitCode(search, 0);
  },
);
