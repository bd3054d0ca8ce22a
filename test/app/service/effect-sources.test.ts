// @module-tag gate

import { appendFileSync, existsSync, mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import pg from "pg";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { startSupervisor } from "../../../harness/core/supervisor/parent.ts";
import { followList, listRows } from "../../../harness/service/effect-lists.ts";
import { watchEffects } from "../../../harness/service/effects.ts";
import { startProgram } from "../../../harness/service/program.ts";

const pattern = "sent (\\S+)";

async function watch(source, more = {}) {
  const seen = [];
  const onEffect = (effect, worker) => seen.push({ ...effect, worker });
  const watching = await watchEffects(source, { workers: 2, onEffect, ...more });
  onTestFinished(() => watching.close());
  return { ...watching, seen, names: () => seen.map(({ identity }) => identity) };
}

function temporaryFile() {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-effects-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return join(folder, "effects.log");
}

test("a worker's output line counts as a side effect only if output is being watched and the line matches the pattern", async () => {
  const [lines, none] = [await watch({ in: "output", pattern }), await watch(undefined)];
  for (const line of ["  sent 7 today ", "idle"]) for (const one of [lines, none]) one.read(2, line);
  expect(lines.seen).toEqual([{ identity: "7", text: "sent 7 today", worker: 2 }]);
  expect([none.seen, lines.urlOf(1), lines.hang()()]).toEqual([[], undefined, undefined]);
});

describe("a file that is watched for a job's side effects", () => {
  test("yields one effect per complete new line, whatever the line's length or ending", async () => {
    const path = temporaryFile();
    writeFileSync(path, "sent old\n");
    const { close, seen, names } = await watch({ in: "file", path, pattern: "^sent (.+)$" });
    const long = "ä".repeat(70_000);
    appendFileSync(path, `sent ${long}\r\r\nsent \u001b[1m2\u001b[22m\nsent 3`);
    await close();
    expect(names()).toEqual([long, "2"]);
    expect(seen[1].worker).toBe(0);
  });

  test("has been read to its end once caughtUp() resolves", async () => {
    const path = temporaryFile();
    const { caughtUp, close, names } = await watch({ in: "file", path, pattern });
    writeFileSync(path, "sent 1\n");
    await caughtUp();
    expect(names()).toEqual(["1"]);
    await close();
  });

  test("need not exist at the start, and may be truncated later", async () => {
    const path = temporaryFile();
    const { close, names } = await watch({ in: "file", path, pattern });
    writeFileSync(path, "sent first\n");
    await expect.poll(names, { timeout: 30_000 }).toEqual(["first"]);
    writeFileSync(path, "sent 2\n");
    await close();
    expect(names()).toEqual(["first", "2"]);
  });
});

describe("an HTTP request that is recorded as a job's side effect", () => {
  const field = { in: "field", name: "invoice.id" };

  test.each([
    [{ in: "path" }, {}, "/mail?to=1"],
    [{ in: "path" }, { method: "GET" }, undefined],
    [{ in: "path" }, { method: "HEAD" }, undefined],
    [{ in: "header", name: "X-Job" }, { headers: { "x-job": "7" } }, "7"],
    [{ in: "header", name: "X-Job" }, {}, undefined],
    [field, { body: '{"invoice":{"id":7}}' }, "7"],
    [field, { body: '{"invoice":{"id":"a"}}' }, "a"],
    [field, { body: '{"invoice":{"id":[7]}}' }, "[7]"],
    [field, { body: '{"invoice":{"id":null}}' }, undefined],
    [field, { body: '{"note":"&invoice.id=7&"}' }, undefined],
    [field, { body: "a=1&invoice.id=7" }, "7"],
    [field, { body: "a=1" }, undefined],
  ])("with the id source %j and the request options %j gets the job id %s", async (identity, init, name) => {
    const { urlOf, names } = await watch({ in: "requests", identity });
    const response = await fetch(`${urlOf(1)}/mail?to=1`, { method: "POST", ...init });
    expect([response.status, response.headers.get("content-type")]).toEqual([200, "application/json"]);
    expect(names()).toEqual(name === undefined ? [] : [name]);
  });

  test("is recorded immediately while the stub server is hanging, and is answered afterwards", async () => {
    const { urlOf, hang, seen, close } = await watch({ in: "requests", identity: { in: "path" } });
    const answer = hang();
    const answered = vi.fn((response) => response.json());
    const sent = fetch(`${urlOf(2)}/a`, { method: "PUT", body: "b", headers: { "Idempotency-Key": "k" } }).then(
      answered,
    );
    const effect = { identity: "/a", text: "PUT /a b", key: "k", worker: 2 };
    await expect.poll(() => seen, { timeout: 30_000 }).toEqual([effect]);
    expect(answered).not.toHaveBeenCalled();
    answer();
    expect(await sent).toEqual({});
    expect(urlOf(3)).toBeUndefined();
    await close();
    await expect(fetch(urlOf(1))).rejects.toThrow();
  });
});

describe("a list that is polled for a job's side effects", () => {
  const untilClosed = (_, signal) => new Promise((resolve) => signal.addEventListener("abort", resolve));
  const listOf = (read) => ({ read, pause: untilClosed, close: vi.fn() });

  test("yields one effect per line added since the first poll, including a repeated line", async () => {
    let lines = ["old", "old"];
    const list = listOf(async () => lines);
    const seen = [];
    const { caughtUp, close } = await followList(list, (line) => seen.push(line));
    for (lines of [
      ["old", "old", " a ", "", "b"],
      ["b", "old", "a", "old", "a", "old"],
    ])
      await caughtUp();
    await close();
    expect(seen).toEqual(["a", "b", "old", "a"]);
    expect(list.close).toHaveBeenCalledOnce();
  });

  test("is polled again after a poll fails", async () => {
    const readings = [[], new Error("busy"), ["a"]];
    const read = async () => {
      const reading = readings.shift() ?? ["a"];
      if (reading instanceof Error) throw reading;
      return reading;
    };
    const seen = [];
    const pause = (...given) => (readings.length > 0 ? Promise.resolve() : untilClosed(...given));
    const { close } = await followList({ read, pause }, (line) => seen.push(line));
    await expect.poll(() => seen).toEqual(["a"]);
    await close();
  });

  test("is closed if the first poll fails", async () => {
    const list = listOf(() => Promise.reject(new Error("no")));
    await expect(followList(list, () => {})).rejects.toThrow("no");
    expect(list.close).toHaveBeenCalledOnce();
  });

  test("consists of the stdout of --effect-command, without its stderr", async () => {
    const path = temporaryFile();
    writeFileSync(path, "");
    const supervisor = await startSupervisor({ runId: `effects-${process.pid}` });
    onTestFinished(() => supervisor.close());
    const shell = { cwd: tmpdir(), env: process.env, supervisor };
    const command = `cat ${path} && sed s/7/8/ ${path} >&2`;
    const { caughtUp, names } = await watch({ in: "command", command, pattern }, { shell });
    writeFileSync(path, "sent 7\n");
    await caughtUp();
    expect(names()).toEqual(["7"]);
    rmSync(path);
    await expect(caughtUp()).rejects.toThrow(/^--effect-command cat .* ended with code 1/);
  });

  test("consists of the first column of --effect-sql, whose table may be missing only at the first poll", async () => {
    const missing = Object.assign(new Error("no such table"), { code: "42P01" });
    const query = vi.spyOn(pg.Pool.prototype, "query");
    onTestFinished(() => query.mockRestore());
    const list = listRows("SELECT 1", { address: {} });
    query.mockRejectedValue(missing);
    expect(await list.read()).toEqual([]);
    await expect(list.read()).rejects.toThrow("--effect-sql SELECT 1: no such table. Give one SELECT");
    query.mockResolvedValue({ rows: [["a  \n  b\nc d", "x"], [null]] } as never);
    expect(await list.read()).toEqual(["a b c d", "null"]);
    expect(query.mock.lastCall![0]).toMatchObject({ text: "SELECT 1", rowMode: "array" });
    expect(query.mock.contexts[0].options.options).toContain("read_only=on");
    query.mockRejectedValue(new Error("syntax"));
    await expect(listRows("SELEC", { address: {} }).read()).rejects.toMatchObject({ code: "NO_EFFECTS" });
  });
});

test("a command's output is complete even if Holdfast stalls right after the command has exited", async () => {
  const [supervisor, marker, lines] = [await startSupervisor({ runId: `stall-${process.pid}` }), temporaryFile(), []];
  onTestFinished(() => supervisor.close());
  // A background process writes the line during the stall, so that the exit is certain to be seen first.
  const write = `until [ -e ${marker} ]; do sleep 0.01; done; echo sent 1; touch ${marker}.done`;
  const onLine = (line) => lines.push(line);
  const { pid, exited } = startProgram({ supervisor, command: [`(${write}) &`], cwd: ".", env: process.env, onLine });
  while (existsSync(`/proc/${pid}`)) await nextTurn();
  writeFileSync(marker, "");
  do Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_000);
  while (!existsSync(`${marker}.done`));
  await exited;
  expect(lines).toEqual(["sent 1"]);
});

test.each([
  ["is cleared, and one job is done again at once", "sent old\nsent 1\n", ["1"]],
  ["keeps its lines", "sent old\nsent 1\nsent 2\n", []],
])("when a batch is added again, only new effects count if the list of --effect-command %s", async (_, after, jobs) => {
  const [supervisor, path] = [await startSupervisor({ runId: `rerun-${process.pid}` }), temporaryFile()];
  onTestFinished(() => supervisor.close());
  writeFileSync(path, "sent old\nsent 1\nsent 2\n");
  writeFileSync(`${path}.next`, after);
  const shell = { cwd: tmpdir(), env: process.env, supervisor };
  const { watchRerun, names, close } = await watch({ in: "command", command: `cat ${path}`, pattern }, { shell });
  await watchRerun(async () => renameSync(`${path}.next`, path), new Set(["1", "2"]));
  await close();
  expect(names()).toEqual(jobs);
});
