import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { afterAll, expect, test } from "vitest";
import { findRedis } from "../../harness/redis/find.ts";
import { freePort } from "../../harness/redis/server.ts";
import { appResultSchema } from "../../harness/results/app-schema.ts";
import { readPage } from "../documentation/page.ts";
import { canBeAlone, harnessAlone } from "./one-loopback-address.ts";
import { leftoversOf, startHarness } from "./run-harness.ts";

/** Tests that run at the same time have it together. */
const home = mkdtempSync(join(tmpdir(), "holdfast-e2e-app-"));
afterAll(() => rmSync(home, { recursive: true, force: true }));

const fixture = (name: string) => resolve("test/fixtures/app", name);
const enqueue = `node ${fixture("enqueue.mjs")}`;

/** Runs `harness app` on a program and reads its result. */
async function runApp(options: readonly string[], program: readonly string[]) {
  const run = startHarness(["app", "--json", "--quiet", ...options, "--", ...program], home);
  const { stdout, stderr, exitCode } = await run;
  expect(leftoversOf(`app-${run.pid}-`)).toEqual([]);
  return { stderr, exitCode, result: stdout === "" ? undefined : appResultSchema.parse(JSON.parse(stdout)) };
}

test("a worker whose lock runs out does jobs twice, and the verdict says how", async () => {
  const options = ["--effect", "sent invoice (\\S+)", "--start", enqueue];
  const { result, exitCode, stderr } = await runApp(options, ["node", fixture("worker.mjs")]);
  expect({ status: result?.status, exitCode }, result?.statusReason).toEqual({ status: "failed", exitCode: 1 });
  expect(stderr).not.toContain("Warning");
  expect(result?.jobs).toMatchObject({ expected: 40, done: 40, lost: 0 });
  expect(result?.jobs.twice).toBeGreaterThan(0);
  expect(result?.locks).toMatchObject([{ name: "lock:*", leaseMs: 1_000 }]);
  const classes = result?.findings.map((finding) => finding.class);
  // Which of its mistakes show depends on when the faults hit.
  expect(classes?.length).toBeGreaterThan(0);
  expect(classes).not.toContain("unexplained");

  const checked = await startHarness(["check", `harness-results/${result?.id}`, "--json"], home);
  expect(checked.exitCode).toBe(1);
  expect(JSON.parse(checked.stdout)).toEqual(result);

  const history = join(home, "harness-results", result!.id, "history.ndjson");
  writeFileSync(history, `${readFileSync(history, "utf8").trimEnd().split("\n").slice(0, -40).join("\n")}\n`);
  const shortened = await startHarness(["check", `harness-results/${result?.id}`, "--json"], home);
  expect(JSON.parse(shortened.stdout)).toMatchObject({
    status: "unknown",
    statusReason: expect.stringContaining("The history is incomplete"),
    findings: [],
  });
});

test("the same worker passes when the receiver knows each effect again", async () => {
  const options = ["--effect-http", "path", "--start", enqueue, "--env", "IDEMPOTENT=1"];
  const { result, exitCode } = await runApp(options, ["node", fixture("worker.mjs")]);
  expect({ status: result?.status, exitCode }, result?.statusReason).toEqual({ status: "passed", exitCode: 0 });
  expect(result?.jobs).toMatchObject({ expected: 40, done: 40, twice: 0, lost: 0 });
  expect(result?.takeOvers).toBeGreaterThan(0);
});

test("a copy that starts again and takes back the jobs of others is told, with its command", async () => {
  const faults = "worker-kill(on=effect, nth=2, after=100ms, target=worker:2)";
  const options = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", faults, "--duration", "10s"];
  const { result } = await runApp(options, ["node", fixture("takes-back.mjs")]);
  expect(result?.status, result?.statusReason).toBe("failed");
  expect(result?.findings[0]).toMatchObject({
    class: "taken back at a start",
    message: expect.stringMatching(
      /^Worker 2 was started again, and took back job \d+ \(RPOPLPUSH active waiting\), although worker [13] still worked on it\./,
    ),
  });
});

test("a copy that deletes the lock of another is told, whether or not a job was done twice for it", async () => {
  const faults = "worker-stop(on=grant, nth=2, for=2500ms, target=worker:1)";
  const options = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", faults, "--duration", "10s"];
  const { result } = await runApp(options, ["node", fixture("deletes-lock.mjs")]);
  expect(result?.status, result?.statusReason).toBe("failed");
  expect(result?.statusReason).toMatch(/Worker \d deleted the lock lock:invoices \(1 s\) of worker \d\./);
});

test("a job is lost if its copy gave up the command that takes it, and Redis carried the command out", async () => {
  const faults =
    "worker-kill(on=effect, nth=2, target=worker:2), pause-between(command=LMOVE, key=waiting, on=effect#20, for=3s)";
  const options = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", faults, "--duration", "10s"];
  const { result } = await runApp(options, ["node", fixture("gives-up.mjs")]);
  expect(result).toMatchObject({ status: "failed", jobs: { expected: 40, unfinished: 0 } });
  // The kill may also come after an invoice and before its job is taken off the list. Then that invoice goes out twice.
  expect(result?.findings).toContainEqual(
    expect.objectContaining({ class: "forgotten", message: expect.stringContaining("LMOVE waiting") }),
  );
});

test("effects that the worker writes to a file are counted, and its jobs done twice are found", async () => {
  const log = join(home, "sent.log");
  // The jobs are long, so that a copy surely stands still in the middle of one. There are few, so that the third copy soon has time for it.
  const faults = [1, 2].map((worker) => `worker-stop(on=grant, nth=2, for=6s, target=worker:${worker})`).join(", ");
  const options = [
    "--effect-file",
    log,
    "--effect",
    "sent invoice (\\S+)",
    ...["--env", `SENT_LOG=${log}`, "--env", "JOB_MS=400", "--faults", faults, "--duration", "10s"],
    "--start",
    `${enqueue} 9`,
  ];
  const { result } = await runApp(options, ["node", fixture("worker.mjs")]);
  const round = readFileSync(log, "utf8").trim().split("\n").slice(9);
  expect(result?.jobs).toMatchObject({ done: 9, lost: 0 });
  // A job may also be done three times.
  const repeated = new Set(round.filter((line, index) => round.indexOf(line) < index));
  expect(result?.jobs.twice).toBe(repeated.size);
  expect(result?.jobs.twice).toBeGreaterThan(0);
});

test("--show-output shows each line with the number of its copy", async () => {
  const options = [
    "app",
    "--show-output",
    "--effect",
    "sent invoice (\\S+)",
    "--faults",
    "none",
    "--start",
    `${enqueue} 9`,
  ];
  const { stderr, exitCode } = await startHarness([...options, "--", "node", fixture("worker.mjs")], home);
  expect(exitCode).toBe(0);
  expect(stderr.match(/^worker [123] \| sent invoice \d$/gm)).toHaveLength(9);
});

test("a thousand jobs on a calm day: none twice, none lost", async () => {
  const options = [
    "--effect",
    "sent invoice (\\S+)",
    "--start",
    `${enqueue} 1000`,
    "--faults",
    "none",
    "--workers",
    "8",
  ];
  const { result, exitCode } = await runApp(options, ["node", fixture("worker.mjs")]);
  expect(result?.jobs).toMatchObject({ done: 1000, twice: 0, lost: 0, unfinished: 0 });
  expect(exitCode).toBe(0);
});

test("copies that all look for Redis at one port are told apart by their processes", async () => {
  const port = await freePort("127.0.0.1");
  const options = ["--listen", `${port}`, "--env", `REDIS_URL=redis://127.0.0.1:${port}`];
  const work = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", "none"];
  const { result } = await runApp([...options, ...work], ["node", fixture("worker.mjs")]);
  expect(result?.jobs).toMatchObject({ done: 40, twice: 0 });
  expect(result?.locks).toMatchObject([{ name: "lock:*", granted: 40, ofJobs: true }]);
});

test.runIf(canBeAlone())("programs that always use port 6379 find Redis there", async () => {
  const usual = "REDIS_URL=redis://127.0.0.1:6379";
  const work = ["--effect", "sent invoice (\\S+)", "--start", `${usual} ${enqueue}`, "--faults", "none"];
  const program = ["env", usual, "node", fixture("worker.mjs")];
  const { stdout, stderr } = await harnessAlone(["app", "--json", "--quiet", ...work, "--", ...program], home);
  if (stdout === "") throw new Error(stderr);
  const result = appResultSchema.parse(JSON.parse(stdout));
  expect(result.jobs).toMatchObject({ done: 40, twice: 0 });
  expect(result.locks).toMatchObject([{ name: "lock:*", granted: 40, ofJobs: true }]);
});

test.runIf(canBeAlone())(
  "a Redis with data at port 6379 is left alone, unless the program does not use it",
  async () => {
    const { server: binary, env } = await findRedis();
    const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`);
    const server = ["env", ...variables, binary, "--port", "6379", "--save", "''"].join(" ");
    const beside = { server, before: `REDIS_URL=redis://127.0.0.1:6379 node ${fixture("add-one.mjs")}` };
    const work = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", "none", "--quiet"];
    const program = ["--", "node", fixture("worker.mjs")];
    const refused = await harnessAlone(["app", ...work, ...program], home, beside);
    expect(refused).toMatchObject({ exitCode: 64, stderr: expect.stringMatching(/Redis with data runs at port 6379/) });
    for (const option of ["--listen=0", "--redis=redis://127.0.0.1:6379"]) {
      const passed = await harnessAlone(["app", ...work, option, ...program], home, beside);
      expect(passed.exitCode, passed.stdout + passed.stderr).toBe(0);
    }
  },
);

test("a program that does jobs of another Redis is ended", async () => {
  const program = ["node", "-e", "setInterval(() => console.log('sent ' + Date.now()), 50)"];
  const { stderr, exitCode } = await runApp(["--effect", "sent (\\S+)", "--start", enqueue], program);
  expect(exitCode).toBe(64);
  expect(stderr).toMatch(/did a job before it connected to the Redis of this run/);
});

test("a program that does not end after SIGTERM is killed, and told as such", async () => {
  const options = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", "none", "--env", "STUBBORN=1"];
  const { result, exitCode } = await runApp(options, ["node", fixture("worker.mjs")]);
  expect(result?.warnings).toEqual([expect.stringMatching(/did not end within 10 s after SIGTERM/)]);
  expect(exitCode).toBe(0);
});

test.runIf(spawnSync("prlimit", ["--version"]).status === 0)(
  "a daemon that the program starts ends with the run",
  async () => {
    const options = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", "none"];
    // No other process sleeps for so long.
    const daemon = `sleep ${1e6 + process.pid}`;
    const script = `env -i setsid ${daemon} & exec node ${fixture("worker.mjs")}`;
    const { exitCode } = await runApp(options, ["sh", "-c", script]);
    expect(exitCode).toBe(0);
    expect(spawnSync("pgrep", ["-fx", daemon], { encoding: "utf8" }).stdout).toBe("");
  },
);

const worker = ["node", fixture("worker.mjs")];

// This one and the next mostly wait. So they run at the same time.
test.concurrent("a job that its queue keeps for an hour after its worker crashed is done in the same run", async ({
  expect,
}) => {
  const options = ["--effect", "sent invoice (\\S+)", "--start", enqueue, "--faults", "none"];
  const { result } = await runApp(options, ["node", fixture("hour.mjs")]);
  expect(result?.jobs).toMatchObject({ done: 40, twice: 0, lost: 0, unfinished: 0 });
  expect(result?.warnings).toEqual([
    expect.stringMatching(/^A copy was started again, because worker \d ended by itself \(exit code 1\)/),
    expect.stringMatching(/for a long time, in unacked_index\./),
  ]);
});

test.concurrent.for([
  {
    what: "ends at once",
    program: ["node", "-e", "console.error('no such queue'); process.exit(3)"],
    says: [/ended by itself with code 3 after .* before it had done any work/, / {2}no such queue/],
  },
  {
    what: "goes into the background",
    program: ["sh", "-c", `setsid ${worker.join(" ")} & exit 0`],
    says: [/ended by itself with code 0 .* start it in the foreground/],
  },
  {
    what: "never connects to Redis",
    program: ["node", "-e", "console.log('hello'); setInterval(() => {}, 1000)"],
    says: [/has not connected to Redis within \d+ s/, /--listen PORT/, / {2}hello/],
  },
  {
    what: "writes no line that matches",
    program: worker,
    effect: "mailed (\\S+)",
    says: [/No line of the output matched mailed/, / {2}sent invoice \d+/],
  },
  {
    what: "is not there",
    program: ["./no-such-worker", "invoices"],
    says: [/no-such-worker invoices cannot be started/],
  },
])(
  "a program that $what is told as such, and nothing stays",
  async ({ program, effect = "sent (\\S+)", says }, { expect }) => {
    const { result, exitCode, stderr } = await runApp(["--effect", effect, "--start", enqueue], program);
    expect({ result, exitCode }).toEqual({ result: undefined, exitCode: 64 });
    for (const words of says) expect(stderr).toMatch(words);
  },
);

/** A Python with the package redis, if this machine has one. */
const python = ["python3", "/usr/bin/python3"].find((each) => spawnSync(each, ["-c", "import redis"]).status === 0);

test.skipIf(python === undefined)(
  "the Python worker of the documentation does jobs, and its locks are seen",
  async () => {
    const page = readPage(readFileSync("docs/your-application.md", "utf8"));
    const file = join(home, "worker.py");
    writeFileSync(file, page.files.find(({ name }) => name === "worker.py")?.contents ?? "");
    const options = ["--effect", "sent invoice (\\S+)", "--start", `${enqueue} 20`, "--faults", "none"];
    const { result, exitCode } = await runApp(options, [python ?? "", file]);
    expect(result?.jobs).toMatchObject({ done: 20, twice: 0 });
    expect(result?.locks).toMatchObject([{ name: "lock:*", leaseMs: 5_000, ofJobs: true }]);
    expect(exitCode).toBe(0);
  },
);
