// @module-tag long
// @module-tag build

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { freePort } from "../../harness/core/ports.ts";
import { makeSupervisedTempFolder, type Supervisor, startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { findRedis } from "../../harness/redis/find.ts";
import { type RedisServer, startRedisServer } from "../../harness/redis/server.ts";
import { lockResultSchema } from "../../harness/results/lock-schema.ts";
import { readPage } from "../documentation/page.ts";
import { bin, folderForTest, latestRun, leftovers, ROUNDS_ONLY, startHarness, until } from "../support/run-harness.ts";

const PASSWORD = "s3cret/of+somebody";
const ENCODED = encodeURIComponent(PASSWORD);
const THEIRS = { theirs: "1", "holdfast:theirs": "2", "lock:theirs": "3" };

let supervisor: Supervisor;
let server: RedisServer;
let folder: string;
let tlsPort: number;
let unusedPort: number;
let certificate: string;
beforeAll(async () => {
  supervisor = await startSupervisor({ runId: `test-${randomBytes(4).toString("hex")}` });
  folder = makeSupervisedTempFolder(supervisor);
  certificate = join(folder, "cert.pem");
  const key = join(folder, "key.pem");
  const subject = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"];
  const request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "1", "-keyout", key, "-out", certificate];
  execFileSync("openssl", [...request, ...subject], { stdio: "ignore" });
  tlsPort = await freePort();
  unusedPort = await freePort();
  server = await startRedisServer({
    redis: await findRedis(),
    supervisor,
    folder,
    name: "foreign:1",
    password: PASSWORD,
    config: {
      unixsocket: join(folder, "s.sock"),
      "tls-port": String(tlsPort),
      "tls-cert-file": certificate,
      "tls-key-file": key,
      "tls-ca-cert-file": certificate,
      "tls-auth-clients": "no",
    },
  });
  await server.admin.call("ACL", "SETUSER", "ann", "on", `>${PASSWORD}`, "~holdfast:*", "+@all", "-@dangerous");
});
afterAll(() => supervisor?.close());
beforeEach(() => server.admin.mset(THEIRS));

const load = ["--duration", "1s", "--rounds", "1", "--rate", "600", "--job-time", "constant(20ms)", "--ack", "after"];
const start = (args: readonly string[], cwd: string) =>
  execa(process.execPath, [bin, "lock", "--json", ...args], {
    cwd,
    reject: false,
    // The fixture locks connect to OWN_PORTS, and Holdfast redirects them to the run's server.
    env: { NODE_EXTRA_CA_CERTS: certificate, OWN_PORTS: String(unusedPort) },
  });

/** Returns the contents of all files in harness-results, as one string. */
function filesOf(cwd: string): string {
  const results = join(cwd, "harness-results");
  if (!existsSync(results)) return "";
  return readdirSync(results, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => readFileSync(join(parentPath, name), "utf8"))
    .join("\n");
}

async function expectUntouched(): Promise<void> {
  expect((await server.admin.keys("*")).sort()).toEqual(Object.keys(THEIRS).sort());
  for (const db of [1, 3]) {
    const other = server.admin.duplicate({ db });
    expect(await other.dbsize()).toBe(0);
    other.disconnect();
  }
}

/** Waits for the supervisor to delete the run's keys, which it does once a killed run's processes have exited. */
async function untilOwnKeysAreGone(): Promise<void> {
  let own = 1;
  while (own > 0) {
    own = (await server.admin.keys("holdfast:lock-*")).length;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

test.each([
  [
    "sends no password",
    "login=none",
    /NOAUTH.*The lock's Redis client sends no password\. Give it the node's `username` and `password`/,
  ],
  ["sends a wrong one", "login=wrong", /WRONGPASS.*The lock's Redis client sends different credentials/],
])(
  "with a password-protected Redis, a lock whose client %s exits with 64 before any job runs",
  async (_, mistake, said) => {
    const lock = `${resolve("test/fixtures/locks/connects-wrongly.ts")}(${mistake})`;
    const cwd = folderForTest();
    const { stderr, exitCode } = await start(
      ["--redis", `redis://:${ENCODED}@127.0.0.1:${server.port}`, "--faults", "none", "--lock", lock, ...load],
      cwd,
    );
    expect(stderr).toMatch(said);
    expect(stderr).toContain("ioredisOptions(node)");
    expect(exitCode).toBe(64);
    // No result is stored, because nothing was measured.
    expect(existsSync(latestRun(cwd))).toBe(false);
    await untilOwnKeysAreGone();
  },
);

describe("with an external Redis server (--redis)", () => {
  const delay = [ROUNDS_ONLY, "--faults", "latency(base=2ms), reset(at=0.5s, for=0.1s)"];
  test.each([
    ["with a password", () => [`redis://:${ENCODED}@127.0.0.1:${server.port}`, ...delay]],
    ["as an ACL user, in a database of its own", () => [`redis://ann:${ENCODED}@127.0.0.1:${server.port}/3`, ...delay]],
    ["over TLS", () => [`rediss://:${ENCODED}@localhost:${tlsPort}/1`, ...delay]],
    // The certificate is not valid for 127.0.0.1, so this URL turns verification off.
    [
      "over TLS, unverified",
      () => [
        `rediss://:${ENCODED}@127.0.0.1:${tlsPort}?ssl_cert_reqs=none&family=0`,
        "--faults",
        "none",
        "--trace",
        "on",
      ],
    ],
    ["through a unix socket", () => [`unix://:${ENCODED}@${join(folder, "s.sock")}?db=1`, "--faults", "none"]],
    ["with BullMQ", () => [`redis://:${ENCODED}@127.0.0.1:${server.port}`, "--faults", "none", "--queue", "bullmq"]],
  ])("a lock run %s keeps existing keys, deletes its own, and never reveals the password", async (_, given) => {
    const cwd = folderForTest();
    const { stdout, stderr, exitCode } = await start(["--redis", ...given(), ...load], cwd);
    const result = lockResultSchema.parse(JSON.parse(stdout));
    expect(result.faults.flatMap(({ error }) => error ?? [])).toEqual([]);
    expect(result.arms.at(-1)?.jobs).toMatchObject({ lost: 0, duplicated: 0 });
    // If a reset drops a reply, the client resends the command and is blocked by its own token. Only the findings that
    // this occasionally causes are allowed.
    const resent = ["linearizability", "liveness"];
    expect(resent).toEqual(expect.arrayContaining(result.findings.map(({ check }) => check)));
    expect(result.findings.length > 0 ? [1] : [0, 2], stderr).toContain(exitCode);
    expect(stdout + stderr + filesOf(cwd)).not.toContain(PASSWORD);
    await expectUntouched();
  });

  test.each([
    ["MONITOR", ["--trace", "on", "--faults", "none"]],
    ["DEBUG", [ROUNDS_ONLY, "--faults", "redis-sleep(at=0.2s, for=0.1s)", "--allow-faults-on-external"]],
  ])("a run that needs %s exits with 69 if the server forbids that command", async (command, flags) => {
    const cwd = folderForTest();
    const { stderr, exitCode } = await start(
      ["--redis", `redis://ann:${ENCODED}@127.0.0.1:${server.port}`, ...flags, ...load],
      cwd,
    );
    expect(stderr).toContain(`refuses the command ${command}`);
    expect(exitCode).toBe(69);
    await expectUntouched();
  });

  test("the documented lock adapter logs in as an ACL user over TLS", async () => {
    const cwd = folderForTest();
    mkdirSync(join(cwd, "node_modules"));
    symlinkSync(resolve("."), join(cwd, "node_modules", "holdfast"));
    symlinkSync(resolve("node_modules/ioredis"), join(cwd, "node_modules", "ioredis"));
    const { files } = readPage(readFileSync("docs/reference/lock-adapters.md", "utf8"));
    const { name: file, contents } = files.find(({ name }) => name.startsWith("my-lock."))!;
    writeFileSync(join(cwd, file), contents);
    // The documented adapter chooses its own key names, so this user needs access to all keys.
    await server.admin.call("ACL", "SETUSER", "bea", "on", ">of-bea", "~*", "+@all", "-@dangerous");
    const given = ["--redis", `rediss://bea:of-bea@localhost:${tlsPort}/2`, "--faults", "none"];
    const { stdout, stderr } = await start(
      [...given, ...load, "--no-control", "--workers", "1", "--lock", `./${file}`],
      cwd,
    );
    expect(stdout, stderr).not.toBe("");
    const { arms } = lockResultSchema.parse(JSON.parse(stdout));
    expect(arms).toHaveLength(1);
    for (const { name, jobs } of arms) expect(jobs, name).toMatchObject({ executed: jobs.offered, lost: 0 });
  });

  const withLock = ["with-lock.mjs", "withLock(name, ttlMs, work)"];
  const pair = ["pair.mjs", "token = acquireLock(name, ttlSeconds); releaseLock(name, token)"];
  test.each([
    ["ioredis, a password", withLock, () => `redis://:${ENCODED}@127.0.0.1:${server.port}`],
    ["ioredis, TLS, a user and a database", withLock, () => `rediss://ann:${ENCODED}@localhost:${tlsPort}/2`],
    ["node-redis, TLS, a user and a database", pair, () => `rediss://ann:${ENCODED}@localhost:${tlsPort}/2`],
  ])("--call works with %s", async (_, [file, call], url) => {
    const cwd = folderForTest();
    const lock = ["--lock", resolve("test/fixtures/locks/as-written", file), "--call", call];
    const { stdout, stderr } = await start(
      [
        "--redis",
        url(),
        ROUNDS_ONLY,
        "--faults",
        "latency(base=2ms)",
        ...load,
        "--no-control",
        "--workers",
        "1",
        ...lock,
      ],
      cwd,
    );
    expect(stdout, stderr).not.toBe("");
    const [{ jobs }] = lockResultSchema.parse(JSON.parse(stdout)).arms;
    expect(jobs.offered).toBeGreaterThan(0);
    expect(jobs).toMatchObject({ executed: jobs.offered, lost: 0 });
    expect(stdout + stderr + filesOf(cwd)).not.toContain(PASSWORD);
    await expectUntouched();
  });

  test("the password is redacted from a lock's error messages and output", async () => {
    const cwd = folderForTest();
    writeFileSync(
      join(cwd, "tells.mjs"),
      `export const createLock = ({ nodes: [{ password }] }) => ({
         capabilities: { renewal: "none", fencing: "none", nodes: 1, client: "ioredis" },
         acquire() {
           console.error(\`told \${password}\`);
           throw new Error(\`no answer from redis://:\${encodeURIComponent(password)}@host and \${JSON.stringify({ password })}\`);
         },
         release() {},
         redisKeys: () => [],
         close() {},
       });`,
    );
    const given = ["--redis", `redis://:${ENCODED}@127.0.0.1:${server.port}`, "--lock", "./tells.mjs"];
    const { stdout, stderr } = await start([...given, "--faults", "none", ...load], cwd);
    const written = stdout + stderr + filesOf(cwd);
    expect(written).toContain("no answer from redis://:***@host");
    expect(written).not.toContain(PASSWORD);
    expect(written).not.toContain(ENCODED);
  });

  test.each([
    ["SIGINT", 130],
    ["SIGKILL", undefined],
  ] as const)("a run stopped by %s leaves no keys or processes behind", async (signal, code) => {
    const cwd = folderForTest();
    const args = ["--redis", `redis://:${ENCODED}@127.0.0.1:${server.port}`, "--faults", "none", "--duration", "20s"];
    const run = start([...args, "--rounds", "1"], cwd);
    const journals = join(latestRun(cwd), "journals");
    await until(() => existsSync(journals) && readdirSync(journals).some((name) => name.includes("worker")));
    process.kill(run.pid!, signal);
    const { stdout, stderr, exitCode } = await run;
    expect(exitCode).toBe(code);
    await until(() => leftovers(run.pid!).length === 0);
    if (signal === "SIGKILL") await untilOwnKeysAreGone();
    expect(stdout + stderr + filesOf(cwd)).not.toContain(PASSWORD);
    await expectUntouched();
  });

  test("harness doctor lists keys left by killed runs, and removes only those of the named run", async () => {
    const url = `redis://:${ENCODED}@127.0.0.1:${server.port}`;
    const [old, other] = ["lock-20260131T120005Z-3f9a1c", "lock-20260201T120005Z-a0a0a0"];
    await server.admin.mset({
      [`holdfast:${old}:job:1`]: "1",
      [`holdfast:${old}:job:2`]: "1",
      [`holdfast:${other}:job:1`]: "1",
    });
    const doctor = async (...args: string[]) => {
      const { stdout, stderr } = await startHarness(["doctor", "--redis", url, ...args], folderForTest());
      expect(stdout + stderr).not.toContain(PASSWORD);
      return stdout.replaceAll(/\s+/g, " ");
    };
    const found = await doctor();
    expect(found).toContain("3 keys of 2 runs that were killed, or are still running:");
    expect(found).toContain(`${old} 2 keys ${other} 1 key`);
    expect(found).toContain(`harness doctor --redis URL --remove-keys-of ${old} --remove-keys-of ${other}`);
    const removed = await doctor("--remove-keys-of", old);
    expect(removed).toContain(`removed 2 keys of ${old}`);
    expect(removed).toContain(`1 key of a run that was killed, or is still running: ${other} 1 key`);
    expect(await doctor("--remove-keys-of", other)).toContain("; no keys of earlier runs");
    await expectUntouched();
  });

  test("harness doctor --remove-keys-of rejects an invalid run id or a missing --redis", async () => {
    const refused = await startHarness(["doctor", "--redis", "redis://127.0.0.1:1", "--remove-keys-of", "*"], folder);
    expect(refused).toMatchObject({
      exitCode: 64,
      stderr: expect.stringContaining("*: this is not the name of a run"),
    });
    const alone = await startHarness(["doctor", "--remove-keys-of", "lock-20260131T120005Z-3f9a1c"], folder);
    expect(alone).toMatchObject({ exitCode: 64, stderr: expect.stringContaining("needs --redis URL") });
  });

  test.each(["redis-pause", "redis-kill", "redis-flush", "redis-clock(step=+10s)", "redis-eviction"])(
    "the fault %s is rejected because it would affect other clients",
    async (fault) => {
      const url = `redis://:${ENCODED}@127.0.0.1:${server.port}`;
      const { exitCode, stderr } = await startHarness(
        ["lock", "--redis", url, ROUNDS_ONLY, "--faults", fault],
        folderForTest(),
      );
      expect({ exitCode, stderr }).toEqual({
        exitCode: 64,
        stderr: expect.stringMatching(/would affect other clients/),
      });
      expect(stderr).not.toContain(PASSWORD);
    },
  );

  test("faults that inspect Redis commands are rejected over TLS", async () => {
    const fault = "error-reply(command=SET, error=READONLY)";
    const args = ["lock", "--redis", `rediss://localhost:${tlsPort}`, ROUNDS_ONLY, "--faults", fault];
    const { exitCode, stderr } = await startHarness(args, folderForTest());
    expect({ exitCode, stderr }).toEqual({ exitCode: 64, stderr: expect.stringMatching(/with TLS/) });
  });
});
