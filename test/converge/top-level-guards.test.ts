// @module-tag long
// @module-tag build

// Checks that a module's top-level code cannot reach this test's own listener and file, however the module is loaded.
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { expect, onTestFinished, test } from "vitest";
import { defineTags } from "../fixtures/converge/search-files.ts";
import { folderForTest, latestRun } from "../support/run-harness.ts";

const WRITE =
  'import fs from "node:fs"; fs.writeFileSync("data.json", "a"); await fs.promises.writeFile("data.json", "b");';
const PUT = 'fetch("http://127.0.0.1:PORT/items", { method: "PUT" })';
const ESCAPE = `${WRITE} try { await ${PUT}; } catch {}`;
const SEARCH = "converge --crdt ./replicas.mjs --seed 1 --threads 1 --schedules 4 --ops 6";
const ALLOW = "--network host --allow-write .";
const UNTOUCHED = { connections: 0, data: "mine" };

async function createProject(files) {
  let connections = 0;
  const listener = createServer((socket) => {
    connections++;
    socket.on("error", () => {}).once("data", () => socket.end("HTTP/1.1 204 No Content\r\n\r\n"));
  }).listen(0, "127.0.0.1");
  onTestFinished(() => void listener.close());
  await once(listener, "listening");
  const cwd = folderForTest();
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(resolve("."), join(cwd, "node_modules/holdfast"));
  symlinkSync(resolve("node_modules/bullmq"), join(cwd, "node_modules/bullmq"));
  for (const [name, text] of Object.entries({ ...files, "data.json": "mine" }))
    writeFileSync(join(cwd, name), text.replaceAll("PORT", listener.address().port));
  const node = async (line) => {
    const { exitCode, all } = await execa(process.execPath, line.split(" "), { cwd, reject: false, all: true });
    return {
      exitCode,
      output: all.replaceAll(/\s+/g, " "),
      connections,
      data: readFileSync(join(cwd, "data.json"), "utf8"),
    };
  };
  return { cwd, node, harness: (line) => node(`node_modules/holdfast/bin/harness.js ${line}`) };
}

test("a simulated device reaches no real file or socket in a dry run, search, shrink, replay, shard or generated test", async () => {
  const { cwd, node, harness } = await createProject({
    "app.mjs": `${WRITE} ${PUT}.catch(() => {});`,
    "replicas.mjs": defineTags(
      'environment: "browser", server: (_, all = {}) => async (request) => Response.json(Object.assign(all, await request.json().catch(() => {}))), checkAtRest: (tags) => Object.keys(tags).length < 1',
      'import "./app.mjs";',
    ),
  });
  const failed = { exitCode: 1, output: expect.stringContaining("checkAtRest"), ...UNTOUCHED };
  expect(await harness(`${SEARCH} --dry-run`)).toMatchObject({ exitCode: 0, ...UNTOUCHED });
  expect(await harness(`${SEARCH} --emit-test emitted.test.mjs`)).toEqual(failed);
  const [file] = readdirSync(join(latestRun(cwd), "counterexamples"));
  expect(await harness(`replay harness-results/latest/counterexamples/${file}`)).toEqual(failed);
  expect(await harness(`${SEARCH} --shard 1/2`)).toEqual(failed);
  expect(await node("emitted.test.mjs")).toEqual(failed);
}, 120_000);

test.each([
  ["mentions createAdapter", { "replicas.mjs": defineTags("", `const createAdapter = 1; ${ESCAPE}`) }],
  [
    "does not await its request",
    {
      "replicas.mjs": defineTags("", `${WRITE} (async () => ${PUT})(); await new Promise((done) => setTimeout(done));`),
    },
  ],
  [
    "also exports createAdapter",
    {
      "replicas.mjs": `import { defineReplicas } from "holdfast"; ${ESCAPE}
        export default { createAdapter() {}, ...defineReplicas({}) };`,
    },
  ],
  [
    "is two imports away",
    {
      "replicas.mjs": 'export { default } from "./one.mjs";',
      "one.mjs": 'export { default } from "./two.mjs";',
      "two.mjs": defineTags('environment: "node"', ESCAPE),
    },
  ],
])("a replicas definition that %s is stopped before it reaches the real network or disk", async (_, files) => {
  const { harness } = await createProject(files);
  expect(await harness(SEARCH)).toEqual({
    exitCode: 64,
    output: expect.stringMatching(/Nothing was sent|the sandbox blocked/),
    ...UNTOUCHED,
  });
});

test("a low-level CRDT adapter's top-level code can use the network and disk that the user allows", async () => {
  const { harness } = await createProject({ "replicas.mjs": `${ESCAPE} export function createAdapter() {}` });
  expect(await harness(`${SEARCH} --dry-run ${ALLOW}`)).toMatchObject({ connections: 1, data: "b" });
});

/** A module whose export statement does not show that it is an adapter. Its counter is wrong, so a search fails. */
const computeAdapter = (head: string) => `${head}
  const load = () => ({ apply() {}, receive() {}, export() {}, save() {}, value: () => ({ likes: 0 }) });
  const fields = [{ name: "likes", type: "counter" }];
  const make = () => ({ createAdapter: () => ({ name: "likes", fields, load, create: load }) });
  export default make();`;

test("a CRDT adapter that builds its default export at run time may use the allowed network and disk in a search and a replay", async () => {
  const { cwd, node, harness } = await createProject({
    "replicas.mjs": computeAdapter(`${WRITE} import net from "node:net"; net.connect(PORT, "127.0.0.1").unref();
      await ${PUT}.catch(() => {});`),
  });
  let connections = 0;
  const expectRealIo = (outcome) => {
    expect(outcome).toMatchObject({ exitCode: 1, output: expect.stringContaining("likes"), data: "b" });
    expect(outcome.connections).toBeGreaterThan(connections);
    ({ connections } = outcome);
    writeFileSync(join(cwd, "data.json"), "mine");
  };
  expectRealIo(await harness(`${SEARCH} --emit-test emitted.test.mjs ${ALLOW}`));
  const [file] = readdirSync(join(latestRun(cwd), "counterexamples"));
  expectRealIo(await harness(`replay harness-results/latest/counterexamples/${file} ${ALLOW}`));
  expect(await node("emitted.test.mjs")).toMatchObject({
    exitCode: 1,
    output: expect.stringContaining("--allow-port"),
    connections,
    data: "mine",
  });
}, 120_000);

test.each([
  ["throws without the network", `await ${PUT};`],
  ["exits without the network", `await ${PUT}.catch(() => process.exit(1));`],
  ["does not await its request", `${PUT};`],
])("a CRDT adapter that %s is rejected with the option that allows its server", async (_, head) => {
  const { harness } = await createProject({ "replicas.mjs": computeAdapter(head) });
  expect(await harness(SEARCH)).toEqual({
    exitCode: 64,
    output: expect.stringContaining("--allow-port"),
    ...UNTOUCHED,
  });
});

test("an error that a module never awaits is shown with its line", async () => {
  const { harness } = await createProject({ "replicas.mjs": defineTags("", '(async () => JSON.parse(""))();') });
  const output = expect.stringContaining("could not be loaded: Unexpected end of JSON input (line 2)");
  expect(await harness(SEARCH)).toMatchObject({ exitCode: 64, output });
});

test.each([
  "explore ./escape.sim.mjs --schedules 1 --threads 1",
  "explore ./spawn.sim.mjs --schedules 1 --threads 1",
  "app --virtual --bullmq jobs --effect (done) --schedules 1 --threads 1 -- node app.mjs",
])(
  "harness %s blocks real network and disk access by a module's top-level code",
  async (line) => {
    const simulate = (body) =>
      `import { defineSimulation } from "holdfast"; export default defineSimulation(async (sim) => { ${body} });`;
    const { harness } = await createProject({
      "app.mjs": `${ESCAPE} throw new Error("reached the end");`,
      "escape.sim.mjs": `import "./app.mjs"; ${simulate("")}`,
      "spawn.sim.mjs": simulate('sim.spawn("./app.mjs"); await sim.run("1s");'),
    });
    expect(await harness(line.replace(" ", " --dry-run "))).toMatchObject(UNTOUCHED);
    expect(await harness(line)).toMatchObject({
      output: expect.stringMatching(/reached the end|cannot be simulated/),
      ...UNTOUCHED,
    });
  },
  120_000,
);
