// @module-tag gate
// @module-tag build

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { globSync } from "tinyglobby";
import { expect, test } from "vitest";
import { INVENTED_SECRETS } from "../../fixtures/invented-secrets.ts";
import { latestRun, startHarness } from "../../support/run-harness.ts";
import { project, simulationOf } from "../../support/simulations/project.ts";

/** Returns everything that a run printed or stored, as one string. */
function everything(cwd, { stdout, stderr }) {
  const files = readdirSync(latestRun(cwd), { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  return [stdout, stderr, ...files.map(({ parentPath, name }) => readFileSync(join(parentPath, name), "utf8"))].join(
    "\n",
  );
}

const reporters = ["--reporter", "terminal,html,markdown,junit"];

test("`harness app` prints and stores no secret, even if the program prints it", async () => {
  const cwd = project({
    "server.mjs": `import { createServer } from "node:http";
import { Redis } from "ioredis";
const redis = new Redis(process.env.REDIS_URL);
createServer(async ({ url, headers }, response) => {
  await redis.set("last", process.env.STRIPE_KEY);
  console.log(\`did \${url}\`, headers.authorization, process.env.DATABASE_URL, process.env.STRIPE_KEY);
  if (url.startsWith("/2")) console.log(\`did \${url}\`);
  response.end();
}).listen(process.env.PORT);`,
  });
  const run = await startHarness(
    [
      "app",
      "--listen",
      "0",
      "--workers",
      "1",
      "--jobs",
      "3",
      "--faults",
      "none",
      "--show-output",
      ...reporters,
      "--request",
      "POST /{id}?api_key=SEKRET0",
      "--effect",
      "did (\\S+)",
      "--header",
      "Authorization: Bearer SEKRET1",
      "--env",
      "STRIPE_KEY=SEKRET2",
      "--env",
      "DATABASE_URL=postgres://u:SEKRET3@localhost/x",
      "--",
      "node",
      "server.mjs",
      "--password",
      "SEKRET4",
    ],
    cwd,
  );
  expect(run.exitCode).toBe(1);
  expect(run.stdout).toContain('"STRIPE_KEY=$STRIPE_KEY"');
  expect(everything(cwd, run)).not.toContain("SEKRET");
});

test("a simulation prints and stores no secret, and its counterexample runs again", async () => {
  const cwd = project({
    "pay.mjs": `console.log(process.env.STRIPE_KEY);
const pay = () => fetch("http://pay.example/charge?api_key=SEKRET");
await pay().catch(pay);`,
    "pay.sim.mjs": simulationOf(
      `let charges = 0;
sim.service("pay.example", () => Response.json(++charges));
sim.spawn("./pay.mjs", { env: { STRIPE_KEY: "SEKRET2" } });
await sim.run("1s");
assert.ok(charges <= 1);`,
      { faults: ["reset-after-apply"] },
    ),
  });
  const run = await startHarness(["explore", "pay.sim.mjs", "--seed", "1", "--cores", "1", ...reporters], cwd);
  expect(run.stdout).toContain("pay.example/charge?api_key=***");
  expect(everything(cwd, run)).not.toContain("SEKRET");
  expect((await startHarness(["replay", join(latestRun(cwd), "counterexample.json")], cwd)).exitCode).toBe(1);
});

test("no secret under an ordinary name reaches a result or the workflow", async () => {
  const lines = INVENTED_SECRETS.map(([name, value]) => `${name}=${value}`);
  const cwd = project({
    ".env": lines
      .filter((_, index) => index % 2 === 0)
      .map((line) => `${line.replace("=", "='")}'`)
      .join("\n"),
    "server.mjs": `import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { Redis } from "ioredis";
const redis = new Redis(process.env.REDIS_URL);
createServer(async ({ url }, response) => {
  console.log(process.env, readFileSync(".env", "utf8"));
  await redis.set("last", process.env.STRIPE_SK);
  console.log("did", url);
  if (url === "/order-2") console.log("did", url);
  response.end();
}).listen(process.env.PORT);`,
  });
  await execa("git", ["init"], { cwd });
  const env = lines.filter((_, index) => index % 2 === 1).flatMap((line) => ["--env", line]);
  const work = [
    "--workers",
    "1",
    "--jobs",
    "2",
    "--faults",
    "none",
    "--request",
    "POST /order-{id}",
    "--effect",
    "did (\\S+)",
  ];
  const run = await startHarness(
    ["app", ...work, ...env, "--show-output", ...reporters, "--", "node", "server.mjs"],
    cwd,
  );
  expect(run.exitCode, run.stdout).toBe(1);
  expect(run.stdout).toContain("/order-2");
  const init = await startHarness(["init", "--ci"], cwd);
  expect(init.exitCode, init.stderr).toBe(0);
  const [workflow] = globSync(".github/workflows/*", { cwd, absolute: true }).map((file) => readFileSync(file, "utf8"));
  expect(workflow).toContain("secrets.STRIPE_SK");
  const output = [everything(cwd, run), init.stdout, workflow].join("\n");
  expect(INVENTED_SECRETS.filter(([, , secret]) => output.includes(secret.slice(-10)))).toEqual([]);
  expect((await execa("git", ["status", "--short", "-uall", "harness-results"], { cwd })).stdout).toBe("");
});
