// @module-tag gate
// @module-tag build

import { readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { runLock } from "../../harness/api/library.ts";
import {
  evaluateConfigModule,
  readConfigFile,
  warnOfMisnamedConfigFiles,
} from "../../harness/commands/config/config-file.ts";
import { lockOptionTable } from "../../harness/commands/config/option-tables.ts";
import { makeLockRequest } from "../../harness/commands/lock/request.ts";
import { isSimulationCounterexample, readCounterexample } from "../../harness/commands/simulation/counterexample.ts";
import { parseWorkloadText } from "../../harness/commands/workload-text.ts";
import { optionSourceFromFlags, resolveOptions } from "../../harness/core/config/option.ts";
import { parseRate } from "../../harness/core/config/units.ts";
import { findEnvFiles } from "../../harness/core/env-files.ts";
import { loadModule } from "../../harness/core/load-module.ts";
import { parseRedisUrl } from "../../harness/core/redis-url.ts";
import { parseJson, readTextFile } from "../../harness/core/text-file.ts";
import { readHistoryEvents } from "../../harness/history/read.ts";
import { loadWorkload } from "../../harness/lock/call/project.ts";
import { readResult } from "../../harness/results/store.ts";
import { folderForTest } from "../support/run-harness.ts";

function saved(name, content) {
  const folder = folderForTest();
  writeFileSync(join(folder, name), content);
  return { folder, path: join(folder, name) };
}

async function planOf(flags, cwd = ".") {
  const options = resolveOptions(lockOptionTable, [optionSourceFromFlags({ seed: ["1"], rounds: ["1"], ...flags })]);
  return (await makeLockRequest(options, { cwd, argv: [], file: undefined })).plan;
}

const known = { property: "zwölf", seed: 1, faults: [] };
const counterexample = { schema: "harness.simulation-counterexample/1", simulation: "./a.sim.mjs", ...known };

function readSavedCounterexample(content) {
  const { folder, path } = saved("counterexample.json", content);
  writeFileSync(join(folder, "a.sim.mjs"), "");
  expect(isSimulationCounterexample(path)).toBe(true);
  return readCounterexample(path, folder).known;
}

test("a counterexample file may contain comments, and only an unknown schema is reported as coming from a newer version", () => {
  const text = JSON.stringify(counterexample);
  expect(readSavedCounterexample(`// a bug\n${text.replace('"schema":', "schema :")}`)).toEqual(known);
  expect(() => readSavedCounterexample(text.slice(0, -1))).toThrow("its end is missing. Restore the file");
  expect(() => readSavedCounterexample(text.replace('"seed":1', '"seed":"x"'))).toThrow(/seed.*Restore the file/s);
  expect(() => readSavedCounterexample(text.replace("/1", "/2"))).toThrow("a newer version");
});

const utf16 = (text) => Buffer.from(text, "utf16le");

describe.each([
  ["with a byte order mark", (text) => `\ufeff${text}`],
  ["with CR LF", (text) => text.replaceAll("\n", "\r\n")],
  ["with CR", (text) => text.replaceAll("\n", "\r")],
  ["as UTF-16", (text) => utf16(`\ufeff${text}`)],
  ["as UTF-16, big-endian", (text) => utf16(`\ufeff${text}`).swap16()],
])("input files that were saved %s", (_how, save) => {
  test("a re-encoded text file reads unchanged", () => {
    expect(readTextFile(saved("a.txt", save("250µs\nzwölf\n")).path)).toBe("250µs\nzwölf\n");
  });

  test("a re-encoded fault file yields the same faults", async () => {
    const { path } = saved("plan (copy 2).yaml", save("# one fault\n- redis-pause(at=1s, for=2s)\n"));
    const [round] = (await planOf({ faults: [path] })).rounds;
    expect(round.faults).toMatchObject([{ name: "redis-pause", trigger: { atMs: 1_000 }, forMs: 2_000 }]);
  });

  test("a re-encoded counterexample yields the same schedule", () => {
    expect(readSavedCounterexample(save(JSON.stringify(counterexample, null, 2)))).toEqual(known);
  });

  test("a re-encoded configuration file yields the same values", async () => {
    const { folder } = saved("harness.config.yaml", save("lock:\n  workers: 6\n  rate: 1.200\n  ttl:\nconverge:\n"));
    expect((await readConfigFile({ cwd: folder, evaluate: evaluateConfigModule })).given("lock").texts).toEqual({
      workers: ["6"],
      rate: ["1.200"],
    });
  });
});

test.each([
  ["Windows-1252", Buffer.from("a\nzwölf\n", "latin1"), 2],
  ["UTF-16 without a mark", utf16("a\n"), 1],
])("a file in %s is refused, not guessed", (_, content, line) => {
  expect(() => readTextFile(saved("a.txt", content).path)).toThrow(`a.txt is not UTF-8 text (line ${line}). Save it`);
});

test.each(["lock:\n\u00a0\u00a0workers: 6\n", "lock:\n  workers:\u00a06\n"])(
  "YAML with no-break spaces is refused, not misread: %j",
  async (text) => {
    const { folder } = saved("harness.config.yaml", text);
    await expect(async () =>
      (await readConfigFile({ cwd: folder, evaluate: evaluateConfigModule })).given("lock"),
    ).rejects.toMatchObject({
      exitCode: 64,
    });
  },
);

test("a huge .env is refused with its size", () => {
  const { folder, path } = saved(".env", "A=1");
  truncateSync(path, 3e9);
  expect(() => findEnvFiles(folder)).toThrow(".env is too large: it has 3,000 MB, and the limit is 10 MB.");
});

test.each([
  ["a byte order mark and CR LF", (text) => `\ufeff${text.replaceAll("\n", "\r\n")}`],
  ["UTF-16", (text) => utf16(`\ufeff${text}`)],
])("a history file saved with %s yields the same events", async (_how, save) => {
  const eventsOf = async (file) => {
    const events = [];
    for await (const batch of readHistoryEvents(file)) events.push(...batch);
    return events;
  };
  const clean = "test/fixtures/histories/late-trace.ndjson";
  const events = await eventsOf(clean);
  expect(events.length).toBeGreaterThan(50);
  expect(await eventsOf(saved("history.ndjson", save(readFileSync(clean, "utf8"))).path)).toEqual(events);
});

describe("JSON", () => {
  test("JSON configuration and fault files may have comments and trailing commas", async () => {
    const config = saved(
      "harness.config.json",
      '{\n // why\n "lock": { "redis": "redis://h", /* n */ "workers": 6, },\n}',
    );
    const { texts } = (await readConfigFile({ cwd: config.folder, evaluate: evaluateConfigModule })).given("lock");
    expect(texts).toEqual({ redis: ["redis://h"], workers: ["6"] });
    const { path } = saved("plan.json", '// why\n[\n { "name": "redis-pause", /* long */ "for": "2s", }, // end\n]');
    expect((await planOf({ faults: [path] })).rounds[0].faults).toMatchObject([{ name: "redis-pause", forMs: 2_000 }]);
  });

  test.each([
    ['{\n "a": 1\n "b": 2\n}', "line 3, column 2"],
    ["{\n “a”: 1 }", "write straight quotes"],
    ['{ "a": [1, ', "its end is missing"],
    [" \n", "the file is empty"],
  ])("invalid JSON is reported with its position and cause: %j", (text, message) => {
    expect(() => parseJson(text)).toThrow(message);
    expect(() => readResult(saved("result.json", text).folder)).toThrow(message);
  });
});

test.each(["", "# later\n", "---\n"])(
  "a fault file that contains only %j is rejected as empty, instead of meaning no faults",
  async (text) => {
    await expect(planOf({ faults: [saved("plan.yaml", text).path] })).rejects.toThrow("plan.yaml is empty");
  },
);

test("a misnamed configuration file causes a warning", () => {
  expect(warnOfMisnamedConfigFiles(saved("harness.config.toml", "").folder)).toEqual([
    expect.stringContaining(".toml is ignored"),
  ]);
  expect(warnOfMisnamedConfigFiles(saved("harness.config.schema.json", "").folder)).toEqual([]);
});

test.each(["ts", "mjs", "cjs"])("a .%s module may be in UTF-16", async (ending) => {
  const source = ending === "cjs" ? 'exports.name = "é";' : 'export const name = "é";';
  const { path } = saved(`stubs.${ending}`, utf16(`\ufeff${source}\r\n`));
  for (const load of [loadModule, loadWorkload]) expect(await load(path)).toMatchObject({ name: "é" });
});

test("a module path with inline options may contain parentheses in a folder name", () => {
  expect(parseWorkloadText("./a (2)/lock.ts(retries=3)")).toMatchObject({
    place: "./a (2)/lock.ts",
    options: { retries: 3 },
  });
});

test("a rate with an ambiguous thousands separator is rejected, as is one that yields no jobs", async () => {
  for (const text of ["1.200", "1,200", "1 200"]) expect(() => parseRate(text)).toThrow("write 1200 or 1.2.");
  expect(() => parseRate("1.234/min")).toThrow("write 1234/min or 1.2340/min.");
  expect(parseRate("1.2340/min")).toEqual({ perMinute: 1.234 });
  expect(parseRate("1.500/s")).toEqual({ perMinute: 90 });
  await expect(planOf({ rate: ["1.2"] })).rejects.toThrow("less than one job in 15s");
});

test("a 50 MB option value is rejected with the length limit", async () => {
  await expect(runLock({ lock: "x".repeat(50e6) })).rejects.toMatchObject({
    exitCode: 64,
    message: expect.stringMatching(/^.{0,80}50,000,000 characters, and the limit is 100,000\.$/),
  });
});

test("hosting providers' Redis URLs parse, and a bare socket path gets a unix:// hint", () => {
  expect(parseRedisUrl("redis://h:1/2?family=0")).toEqual({ host: "h", port: 1, db: 2 });
  const unverified = { host: "h", port: 1, db: 0, tls: true, tlsSkipsVerification: true };
  expect(parseRedisUrl("rediss://h:1?ssl_cert_reqs=none")).toEqual(unverified);
  expect(parseRedisUrl("redis://h:1?ssl=True&ssl_cert_reqs=CERT_NONE")).toEqual(unverified);
  expect(parseRedisUrl("rediss://h:1?ssl_cert_reqs=required")).not.toHaveProperty("tlsSkipsVerification");
  expect(() => parseRedisUrl("rediss://h?ssl_cert_reqs=no")).toThrow('"no" is not a valid value of ?ssl_cert_reqs');
  expect(() => parseRedisUrl("/run/redis.sock")).toThrow("a socket is written unix:///run/redis.sock");
});
