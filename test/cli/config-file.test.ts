// @module-tag gate

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { evaluateConfigModule, readConfigFile } from "../../harness/commands/config/config-file.ts";
import { UsageError } from "../../harness/core/errors.ts";

let folder: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-config-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const write = (name: string, text: string) => writeFileSync(join(folder, name), text);
const read = (cwd = folder, named?: string) => readConfigFile({ named, cwd, evaluate: evaluateConfigModule });

describe("finding the configuration file", () => {
  test.each([
    ["harness.config.ts", "const workers: number = 6;\nexport default { out: 'o', lock: { workers, ttl: '15s' } };"],
    ["harness.config.mjs", "export default { out: 'o', lock: { workers: 6, ttl: '15s' } };"],
    ["harness.config.cjs", "module.exports = { out: 'o', lock: { workers: 6, ttl: '15s' } };"],
    ["harness.config.json", '{ "out": "o", "lock": { "workers": 6, "ttl": "15s" } }'],
    ["package.json", '{ "name": "x", "harness": { "out": "o", "lock": { "workers": 6, "ttl": "15s" } } }'],
  ])("the configuration file %s is found and loaded", async (name, text) => {
    write(name, text);
    const file = await read();
    expect(file?.path).toBe(join(folder, name));
    const given = file?.given("lock");
    expect(given?.texts).toEqual({ out: ["o"], workers: ["6"], ttl: ["15s"] });
    expect(given?.nameOf("workers")).toBe(`${name}: lock.workers`);
    expect(given?.nameOf("out")).toBe(`${name}: out`);
  });

  test("the configuration file is searched for in parent folders, up to the package root", async () => {
    write("harness.config.json", "{}");
    const inner = join(folder, "a", "b");
    mkdirSync(inner, { recursive: true });
    expect((await read(inner))?.path).toBe(join(folder, "harness.config.json"));
    write("a/package.json", '{ "name": "other" }');
    expect(await read(inner)).toBeUndefined();
  });

  test("a configuration file is optional, but one named by --config must exist", async () => {
    write("package.json", '{ "name": "x" }');
    expect(await read()).toBeUndefined();
    await expect(read(folder, "nowhere.ts")).rejects.toThrow("--config nowhere.ts: there is no such file.");
  });
});

describe("the configuration file's contents", () => {
  test("a configuration file's lists and structured faults are converted to option strings", async () => {
    write(
      "harness.config.json",
      '{ "seed": 7, "lock": { "lock": ["a", "b"], "faults": [{ "name": "redis-pause", "for": "2s" }], "allowFaultsOnExternal": true } }',
    );
    expect((await read())?.given("lock").texts).toEqual({
      seed: ["7"],
      lock: ["a", "b"],
      faults: ['{"name":"redis-pause","for":"2s"}'],
      allowFaultsOnExternal: ["true"],
    });
  });

  test.each([
    ['{ "lock": { "wrokers": 4 } }', 'harness.config.json: there is no option "lock.wrokers". Did you mean "workers"?'],
    ['{ "workers": 4 }', 'there is no option "workers". It is written lock: { workers: ... }.'],
    ['{ "lock": { "job-time": "3s" } }', "It is written lock: { jobTime: ... }."],
    ['{ "lock": { "out": "x" } }', "out belongs at the top level, not under a command."],
    ['{ "config": "x" }', 'there is no option "config".'],
    ['{ "lokc": {} }', 'Did you mean "lock"?'],
    ['{ "lock": { "workers": [1, 2] } }', "lock.workers must be a string, a number, true or false"],
    ['{ "lock": { "workers": null } }', "lock.workers must be a string"],
    ['["lock"]', "it must be an object"],
    ["{ not json", "harness.config.json does not load:"],
  ])("the invalid configuration %s is rejected with a usage error", async (text, message) => {
    write("harness.config.json", text);
    await expect(read()).rejects.toThrow(message);
    await expect(read()).rejects.toThrow(UsageError);
  });

  test("a configuration file that exports null is rejected with the expected format", async () => {
    write("harness.config.mjs", "export default null;");
    await expect(read(folder, "harness.config.mjs")).rejects.toThrow(
      "it must be an object, such as { lock: { workers: 4 } }.",
    );
  });

  test("an exception in the configuration file is reported", async () => {
    write("harness.config.ts", "throw new Error('no database');");
    await expect(read()).rejects.toThrow("harness.config.ts does not load: no database");
  });
});
