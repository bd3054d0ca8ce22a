import { cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import type { Benchmark, Figure } from "./figure.ts";
import { harness } from "./simulation.ts";
import { sized } from "./size.ts";

const ROWS = [100, sized(100_000, 1_000)];
const ACTIONS = sized(20, 2);

/** Copies the fixture to a folder inside the repository, so that it can resolve the repository's packages. */
function makeProject(files: Record<string, string>): string {
  const folder = resolve("harness-results/bench/scenario");
  mkdirSync(folder, { recursive: true });
  cpSync("test/fixtures/scenario", folder, { recursive: true });
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  return folder;
}

/** A scenario in which only the last action has a race condition, and only if the service is not fixed. */
const MANY_ACTIONS = `const post = (path) => ({ client }) => client()(path, { method: "POST" });
const sound = Array.from({ length: ${ACTIONS - 1} }, (_, index) => ["sound" + index, post("/graphql")]);
export default { actions: { ...Object.fromEntries(sound), racy: post("/add") } };`;

export const scenarioRows: Benchmark = {
  name: "scenario",
  method: `${ACTIONS} actions that update one row of a table, in virtual time on one core. A schedule is the median of their processor times, with PostgreSQL. Memory is that of the largest process`,
  async run() {
    const schema = readFileSync("test/fixtures/scenario/schema.sql", "utf8");
    const runs = [];
    for (const rows of ROWS) {
      const filled = `${schema} INSERT INTO accounts (cents) SELECT generate_series(3, ${rows});`;
      const project = makeProject({ "schema.sql": filled, "many.mjs": MANY_ACTIONS });
      const flags = ["--virtual", "--cores", "1", "--faults", "none", "--schedules", String(sized(100, 6))];
      runs.push(
        await harness(project, [
          "app",
          ...flags,
          "--postgres",
          "schema.sql",
          "--scenario",
          "many.mjs",
          "--",
          "node server.mjs",
        ]),
      );
    }
    const [small, large] = runs;
    const rows = `${ROWS[1].toLocaleString("en")} rows`;
    return [
      compare(`a schedule with ${rows}`, measureSchedule(large), "with 100", measureSchedule(small), "ms", 2),
      {
        name: `memory with ${rows}`,
        measured: `${large.largestMb.toFixed(0)} MB`,
        peer: `with 100: ${small.largestMb.toFixed(0)} MB`,
        ratio: large.largestMb / small.largestMb,
      },
      {
        name: `schedules until the one race among ${ACTIONS} actions`,
        measured: String(large.result.counterexample.foundAfter),
      },
    ];
  },
};

export const measureSchedule = ({ result }): number => result.scheduleMs;

export const compare = (
  name: string,
  own: number,
  peer: string,
  other: number,
  unit: string,
  atMost: number,
): Figure => ({
  name,
  measured: `${own.toFixed(1)} ${unit}`,
  peer: `${peer}: ${other.toFixed(1)} ${unit}`,
  ratio: own / other,
  goal: { atMost },
});

/**
 * A test program that times the same requests twice: directly to an unrecorded process, and through the recording
 * proxy.
 */
const TIMED_TESTS = `import { writeFileSync } from "node:fs";
async function time(url) {
  const startMs = performance.now();
  for (let round = 0; round < process.env.ROUNDS; round++)
    for (const [method, route] of [["POST", "add"], ["GET", "tags"]]) await (await fetch(url + "/" + route, { method })).json();
  return performance.now() - startMs;
}
await time("http://127.0.0.1:3001");
const times = { ownMs: await time("http://127.0.0.1:3001"), recordedMs: await time(process.env.BASE_URL) };
writeFileSync("times.json", JSON.stringify({ ...times, testsMs: performance.now() }));`;

export const recording: Benchmark = {
  name: "recording",
  method:
    "Tests that send alternating writes and reads to a small service, without delays. The peer is a second process of the service, whose traffic is not recorded. It still uses the private server, with its journal",
  async run() {
    const project = makeProject({ "timed.mjs": TIMED_TESTS });
    const tests =
      "PORT=3001 node server.mjs >/dev/null 2>&1 & until curl -s localhost:3001/tags >/dev/null; do sleep 0.1; done; node timed.mjs; kill $!";
    const record = async (rounds: number) => {
      const flags = ["--workers", "1", "--faults", "none", "--env", "FIXED=1", "--env", `ROUNDS=${rounds}`];
      const run = await harness(project, [
        "app",
        ...flags,
        "--allow-write",
        ".",
        "--postgres",
        "schema.sql",
        "--tests",
        tests,
        "--",
        "node server.mjs",
      ]);
      return { ...run, ...JSON.parse(readFileSync(join(project, "times.json"), "utf8")) };
    };
    const [few, many] = [await record(sized(200, 1)), await record(sized(2_000, 2))];
    const measureRest = ({ seconds, testsMs }) => seconds - testsMs / 1e3;
    return [
      compare("4,000 requests of tests, recorded", many.recordedMs / 1e3, "not recorded", many.ownMs / 1e3, "s", 1.5),
      compare("the rest of that run", measureRest(many), "after 400 requests", measureRest(few), "s", 1.2),
      compare("Holdfast's own processes", many.ownMb, "the limit", 500, "MB", 1),
    ];
  },
};
