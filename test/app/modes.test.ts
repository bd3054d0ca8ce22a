// @module-tag gate

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { command as appCommand } from "../../harness/cli/commands/app.ts";
import { formatHelp } from "../../harness/cli/help.ts";
import { validateAppOptions } from "../../harness/commands/app/check.ts";
import { APP_RUN_MODES } from "../../harness/commands/app/modes.ts";
import { prepareAppRun } from "../../harness/commands/app/prepare.ts";
import { commonOptions } from "../../harness/commands/config/common-options.ts";
import { appOptionTable } from "../../harness/commands/config/option-tables.ts";
import { prepareAppReplay } from "../../harness/commands/replay/app.ts";
import { flagName, optionSourceFromFlags, resolveOptions } from "../../harness/core/config/option.ts";
import { UsageError } from "../../harness/core/errors.ts";
import { appOptions } from "../../harness/jobs/options.ts";
import { DEFAULT_FAULTS } from "../../harness/jobs/situations.ts";
import { virtualOptions } from "../../harness/jobs/virtual/options.ts";
import { WORKER_FAULTS } from "../../harness/service/plan.ts";

const cwd = mkdtempSync(join(tmpdir(), "holdfast-modes-"));
for (const file of ["worker.mjs", "shop.scenario.mjs"]) writeFileSync(join(cwd, file), "");
afterAll(() => rmSync(cwd, { recursive: true }));

const context = { cwd, argv: [], file: undefined };
const [node, python] = [
  ["node", "worker.mjs"],
  ["python3", "worker.py"],
];
const virtual = "true";
const effect = "sent (\\S+)";
const scenario = "shop.scenario.mjs";

const toTexts = (options) => Object.fromEntries(Object.entries(options).map(([key, text]) => [key, [text]]));
const resolve = (options, ...more) =>
  resolveOptions(appOptionTable, [optionSourceFromFlags(toTexts(options)), ...more]);
const dryRun = async (options, command = node) =>
  JSON.parse((await prepareAppRun(resolve(options), command, context)).planText());

/** Returns the usage error's message, or an empty string if the command line is accepted. */
async function findRefusal(options, command = node) {
  try {
    await validateAppOptions(resolve(options), command, context);
    return "";
  } catch (error) {
    if (error instanceof UsageError && error.exitCode === 64) return error.message;
    throw error;
  }
}

/** A sample value for each option: the value that a user would write when an error message suggests the option. */
const SAMPLES = {
  workers: "2",
  role: "api=node worker.mjs",
  startWithin: "5s",
  env: "A=b",
  postgres: "empty",
  network: "private",
  scenario,
  tests: "npm test",
  backgroundWithin: "1s",
  showOutput: "true",
  effect,
  effectFile: "sent.log",
  effectCommand: "cat rows",
  effectSql: "SELECT 1",
  effectHttp: "path",
  guarantee: "at-least-once",
  check: "node worker.mjs",
  never: "STALE",
  recoverWithin: "5s",
  answerWithin: "2s",
  assume: "job-names",
  start: "node worker.mjs",
  due: "1h",
  bullmq: "q",
  jobOptions: "{}",
  http: "true",
  request: "GET /",
  header: "A: b",
  data: "{}",
  jobs: "5",
  rate: "5/s",
  faults: "worker-kill(at=1s)",
  skipFaults: "reset",
  onlyFaults: "drop-idle",
  bail: "true",
  duration: "5s",
  seed: "1",
  topology: "cluster",
  sentinelName: "main",
  redis: "redis://127.0.0.1:6390",
  listen: "0",
  redisBin: "redis-server",
  virtual,
  time: "5s",
  schedules: "3",
  cores: "1",
  shard: "1/2",
  jobName: "welcome",
  queuePrefix: "shop",
  allowPort: "27017",
  envDefaults: "worker.mjs",
};
const keyOf = (flag) => Object.keys(SAMPLES).find((key) => `--${flagName(key)}` === flag);

/** Returns only the options that select the mode. */
const choose = ({ work, isVirtual }) => ({ ...(work === "actions" && { scenario }), ...(isVirtual && { virtual }) });
const makeValid = (mode) => ({ ...choose(mode), ...(mode.work === "jobs" && { effect }) });
/** Adds a queue to a mode's valid options, because the fault `redeliver` needs jobs that the run itself adds. */
const withQueue = (mode) => ({ ...makeValid(mode), ...(mode.work === "jobs" && { bullmq: "q" }) });

/**
 * Lists each way to follow a usage error's advice: the flag to add (or, for `--virtual`, to remove), and the resulting
 * options.
 */
function listAdvised(refusal, options) {
  const lists =
    refusal.match(/(?<=\b([Aa]dd|[Uu]se|give|replace it with|check with|done:) )(--[\w-]+(, | or )?)+/g) ?? [];
  const ways = lists
    .flatMap((list) => list.match(/--[\w-]+/g))
    .map((flag) => {
      const replaced = refusal.includes(`replace it with ${flag}`) ? ["effectSql"] : [];
      const isOnly = refusal.includes(`${flag} as the only effect option`);
      const kept = Object.entries(options).filter(
        ([key]) => !replaced.includes(key) && !(isOnly && key.startsWith("effect")),
      );
      return { flag, next: { ...Object.fromEntries(kept), [keyOf(flag)]: SAMPLES[keyOf(flag)] } };
    });
  const dropped = /leave out (--virtual( and --[\w-]+)*)/i.exec(refusal)?.[1].split(" and ").map(keyOf);
  const real = Object.fromEntries(Object.entries(options).filter(([key]) => !dropped?.includes(key)));
  return dropped ? [...ways, { flag: "--virtual", next: real }] : ways;
}

/** Whether a usage error contradicts earlier advice to add this flag (or, for `--virtual`, to remove it). */
function undoes(refusal, flag) {
  if (flag === "--virtual") return /--virtual|virtual time|a real run|warm processes|does not work/.test(refusal);
  const names = new RegExp(`${flag}(?![\\w-])`);
  const isRival = / both /.test(refusal) && names.test(refusal);
  // An error that asks for another option or other values is no contradiction: it suggests removing the flag only as an
  // alternative.
  return (
    isRival ||
    new RegExp(`(Leave out|Remove) ${names.source}|--virtual, or leave out ${names.source}`, "").test(refusal)
  );
}

test("every option of harness app has a sample value in this test", () => {
  expect(Object.keys(SAMPLES).toSorted()).toEqual(Object.keys({ ...appOptions, ...virtualOptions }).toSorted());
});

describe.each(APP_RUN_MODES.map((mode) => [mode.name, mode]))("the harness app mode %s", (name, mode) => {
  test("harness app --dry-run shows the selected mode with its defaults and faults", async () => {
    expect(await dryRun(withQueue(mode))).toMatchObject({
      mode: name,
      workers: Number(mode.defaults.workers ?? 3),
      network: "private",
      possibleFaults: mode.faults.filter((fault) => fault !== "claim-race"),
    });
    expect(await dryRun({ ...makeValid(mode), workers: "5" })).toMatchObject({ workers: 5 });
  });

  test("each mode of harness app rejects unsupported options and faults by name", async () => {
    // These options are skipped, because they select another mode.
    const choosers = ["tests", ...(mode.isVirtual ? [] : ["start", "bullmq"])];
    for (const key of mode.refuses.flatMap(({ options }) => options).filter((key) => !choosers.includes(key)))
      expect(await findRefusal({ ...makeValid(mode), [key]: SAMPLES[key] })).toContain(`--${flagName(key)}`);
    for (const onlyFaults of DEFAULT_FAULTS) {
      const isTaken = mode.faults.includes(onlyFaults);
      const refusal = await findRefusal({ ...withQueue(mode), onlyFaults });
      expect(refusal).toMatch(isTaken ? /^$/ : `--only-faults ${onlyFaults} does not work`);
    }
    expect(await findRefusal({ ...makeValid(mode), topology: "single", faults: "none", http: "false" })).toBe("");
  });

  test("no usage error of harness app suggests an option that would then be rejected", async () => {
    const changes = [
      {},
      ...Object.entries(SAMPLES).map(([key, text]) => ({ [key]: text })),
      { env: "MAIL={effects}" },
      { effect: "sent" },
      { start: "python3 add.py" },
      { onlyFaults: "worker-clock" },
    ];
    const starts = [choose(mode), makeValid(mode)];
    // Each option is combined with one example of each kind of option that can make the advice wrong.
    const backgrounds = [{}, { due: "1h" }, { bullmq: "q" }, { start: "python3 add.py" }, { schedules: "3" }];
    backgrounds.push({ topology: "cluster" }, { effectCommand: "cat rows" }, { effectHttp: "path" }, { never: "A" });
    const lines = starts.flatMap((start) =>
      backgrounds.flatMap((one) => changes.map((other) => ({ ...start, ...one, ...other }))),
    );
    let followed = 0;
    for (const command of [node, python])
      for (const options of lines) {
        const refusal = await findRefusal(options, command);
        // Only the first line is advice for this mode. Later lines say what prevents the use of the other mode.
        for (const { flag, next } of listAdvised(refusal.split("\n")[0], options)) {
          const second = (await findRefusal(next, command)).split("\n")[0];
          if (undoes(second, flag)) expect.fail(`${JSON.stringify([options, command])}\n1. ${refusal}\n2. ${second}`);
          followed += 1;
        }
      }
    expect(followed).toBeGreaterThan(0);
  });

  test("harness app --help lists each mode with its summary", async () => {
    expect(await formatHelp(appCommand, "", 200, false)).toMatch(new RegExp(`${name} +${mode.summary}`));
  });

  test.each([
    [{ env: "MAIL={effects}/send" }, node, "--env MAIL contains {effects}"],
    [{}, [...node, "{effects}"], "A command contains {effects}"],
    [{ role: "api=node worker.mjs {effects}" }, node, "A command contains {effects}"],
  ])(
    "harness app rejects the {effects} placeholder in %j %j unless --effect-http is set",
    async (options, command, problem) => {
      expect(await findRefusal({ ...makeValid(mode), ...options }, command)).toContain(problem);
      if (mode.work === "jobs")
        expect(await findRefusal({ ...choose(mode), ...options, effectHttp: "path" }, command)).toBe("");
    },
  );
});

test("harness app --scenario supports five faults on real processes, and --virtual defaults to fewer workers and jobs", async () => {
  expect((await dryRun({ scenario })).possibleFaults.toSorted()).toEqual([
    "redeliver",
    "reset",
    "reset-after-apply",
    "worker-kill",
    "worker-stop",
  ]);
  expect(await dryRun({ virtual, effect, bullmq: "q" })).toMatchObject({ workers: 2, work: { jobs: 4 } });
  expect(await dryRun({ effect, bullmq: "q" })).toMatchObject({ workers: 3, work: { jobs: 100 } });
});

test("if a nightly job's clock cannot be faked, the suggested command is valid", async ({ onTestFinished }) => {
  const nightly = { due: "0 3 * * *", effect: "sent" };
  const { platform } = process;
  const runOn = (value) => void Object.defineProperty(process, "platform", { value });
  onTestFinished(() => runOn(platform));
  runOn("linux");
  expect(await findRefusal(nightly, python)).toBe("");
  expect(await findRefusal({ ...nightly, virtual }, python)).toContain("Leave out --virtual");
  expect(await findRefusal({ ...nightly, redis: "redis://127.0.0.1:1" }, python)).toContain("Leave out --redis");
  runOn("darwin");
  expect(await findRefusal(nightly, node)).toContain("Add --virtual");
  for (const options of [nightly, { ...nightly, virtual }]) {
    const refusal = await findRefusal(options, python);
    expect(refusal).not.toContain("--virtual");
    expect(refusal).toMatch(/macOS.*every 10s or more often/);
  }
  expect(await findRefusal({ ...nightly, due: "5s" }, python)).toBe("");
});

test.each([
  [{ virtual, effect, onlyFaults: "redis-kill" }, "choose among refuse,"],
  [{ virtual, tests: "npm test" }, "--tests does not work in virtual time. Leave out --virtual"],
  [{ effect, bullmq: "q", data: '{"url":"{effects}"}' }, "--data contains {effects}"],
])("harness app rejects the options %j with an explanation", async (options, text) => {
  expect(await findRefusal(options)).toContain(text);
});

test("harness app accepts search options from environment variables even in a mode that does not search", async () => {
  const variable = { kind: "environment", nameOf: () => "HARNESS_TIME", texts: { time: ["5s"] } };
  expect((await validateAppOptions(resolve({ effect }, variable), node, context)).mode.name).toBe(
    "jobs on real processes",
  );
});

async function storePlan(options, command, change = (plan) => plan) {
  const folder = join(cwd, "harness-results", "latest");
  mkdirSync(folder, { recursive: true });
  const { plan } = await validateAppOptions(resolve(options), command, context);
  writeFileSync(join(folder, "plan.json"), JSON.stringify(change(plan)));
  return join(folder, "plan.json");
}

test("an older plan without --effect-http replays with {effects} as an empty string", async () => {
  const given = { options: toTexts({ effect, env: "MAIL={effects}/send" }), command: [...node, "--to={effects}"] };
  const path = await storePlan({ effect }, node, (plan) => ({ ...plan, given }));
  const { planText } = await prepareAppReplay(path, resolveOptions(commonOptions, []), context);
  expect(JSON.parse(planText())).toMatchObject({ env: { MAIL: "/send" }, command: [...node, "--to="] });
});

const BULLMQ_FAULTS = WORKER_FAULTS.filter((fault) => fault !== "claim-race");

test.each([
  [{}, BULLMQ_FAULTS],
  [{ skipFaults: "redeliver" }, BULLMQ_FAULTS.slice(1)],
  [{ onlyFaults: "provider-error", recoverWithin: "5s" }, ["provider-error"]],
  [{ recoverWithin: "5s" }, undefined],
  [{ onlyFaults: "redeliver,worker-kill" }, ["redeliver", "worker-kill"]],
  [{ effect }, undefined],
])(
  "harness app --bullmq with the options %j runs its single-job test with the faults %j, or not at all if they are undefined",
  async (options, faults) => {
    expect((await dryRun({ bullmq: "q", ...options })).workerFaults).toEqual(faults);
  },
);
