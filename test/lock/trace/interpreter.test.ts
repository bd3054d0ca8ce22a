import { describe, expect, test } from "vitest";
import { createMonitorInterpreter, type TracedRedisCommand } from "../../../harness/lock/trace/interpreter.ts";
import { createLockNameReader, type KeyTemplate } from "../../../harness/lock/trace/key-templates.ts";

const template = (role: KeyTemplate["role"], before: string): KeyTemplate => ({
  node: 1,
  db: 0,
  role,
  before,
  after: "",
});
const templates = [template("lock", "p:lock:"), template("counter", "p:fence:")];

/** Interprets MONITOR lines that are written as `client command arguments...`, separated by single spaces. */
function traced(...lines: string[]): TracedRedisCommand[] {
  const interpret = createMonitorInterpreter({
    node: 1,
    readKey: createLockNameReader(templates, 1),
    senderOf: (client) => (client === "watcher" ? "own" : client === "admin" ? "fault" : 1),
  });
  return lines.flatMap((line, index) => {
    const [client = "", ...words] = line.split(" ");
    return interpret({ serverMs: 1000 + index, db: 0, client, words });
  });
}
const brief = (lines: TracedRedisCommand[]) =>
  lines.map(({ key, detail: { client, command, scriptArgs } }) => [key, client, command, scriptArgs?.join(" ")]);

describe("the command trace", () => {
  test("the Redis command trace records commands on all keys except the queue's, with their sender and declared lock name", () => {
    const lines = traced(
      "c1 set p:lock:a t1 NX",
      "c1 incr p:fence:a",
      "c1 xadd holdfast:run:queue * x 1",
      "c1 get other",
      "c1 publish p:lock:a free",
    );
    expect(brief(lines)).toEqual([
      ["a", "c1", "SET", undefined],
      [undefined, "c1", "INCR", undefined],
      [undefined, "c1", "GET", undefined],
    ]);
    expect(lines[0]?.detail).toMatchObject({ physicalKey: "p:lock:a", args: ["p:lock:a", "t1", "NX"], worker: 1 });
  });

  test("the Redis command trace records a multi-key command once per key", () => {
    expect(traced("c1 del p:lock:a x p:lock:b").map(({ key }) => key)).toEqual(["a", undefined, "b"]);
  });

  test("the Redis command trace records a flush without a key", () => {
    expect(brief(traced("c1 flushall", "admin flushdb"))).toEqual([
      [undefined, "c1", "FLUSHALL", undefined],
      [undefined, "fault", "FLUSHDB", undefined],
    ]);
  });

  test("the Redis command trace records MULTI and EXEC only for clients that watch a key", () => {
    const lines = traced(
      "c1 watch p:lock:a",
      "c2 multi",
      "c1 multi",
      "c1 del p:lock:a",
      "c1 exec",
      "c2 exec",
      "c1 multi",
    );
    expect(brief(lines).map(([, client, command]) => [client, command])).toEqual([
      ["c1", "WATCH"],
      ["c1", "MULTI"],
      ["c1", "DEL"],
      ["c1", "EXEC"],
    ]);
  });

  test("the Redis command trace distinguishes scripts with the same prefix", () => {
    const begins = "s".repeat(70);
    const [release, renewal] = traced(`c1 eval ${begins}del 1 p:lock:a t1`, `c1 eval ${begins}pexpire 1 p:lock:a t1`);
    expect(release?.detail.args[0]).toMatch(/^s{55}#[0-9a-f]{8}$/);
    expect(renewal?.detail.args[0]).not.toBe(release?.detail.args[0]);
  });

  test("the Redis command trace truncates long arguments", () => {
    const [line] = traced(`c1 set p:lock:a ${"t".repeat(600)}`);
    expect(line?.detail.args[1]).toBe("t".repeat(512));
    const [script] = traced(`c1 eval ${"s".repeat(600)} 1 p:lock:a ${"t".repeat(100)}`);
    expect(script?.detail.args).toEqual([expect.stringMatching(/^.{64}$/), "1", "p:lock:a", "t".repeat(100)]);
  });
});

describe("tracing Lua scripts", () => {
  test("in the Redis command trace, commands inside a script carry the script's arguments", () => {
    expect(brief(traced("c1 evalsha abc 1 p:lock:a t1", "lua get p:lock:a", "lua DEL p:lock:a"))).toEqual([
      ["a", "c1", "EVALSHA", undefined],
      ["a", "lua", "GET", "p:lock:a t1"],
      ["a", "lua", "DEL", "p:lock:a t1"],
    ]);
  });

  test("the Redis command trace finds the keys of a Lua script that declares none from the commands that the script runs", () => {
    expect(brief(traced("c1 eval text 0 t1", "lua del p:lock:a")).slice(1)).toEqual([["a", "lua", "DEL", "t1"]]);
  });

  test("the Redis command trace marks scripts that fault injection sent, and omits the tracer's own", () => {
    expect(brief(traced("admin eval shift 0 500", "lua pexpire p:lock:a 10"))).toEqual([
      [undefined, "fault", "EVAL", undefined],
      ["a", "fault", "PEXPIRE", "500"],
    ]);
    expect(brief(traced("watcher get p:lock:a", "watcher eval x 0", "lua get p:lock:a"))).toEqual([]);
  });

  test("in the Redis command trace, the next client command does not inherit the previous script's sender or arguments", () => {
    expect(brief(traced("admin eval shift 0 5", "c1 del p:lock:a")).slice(1)).toEqual([["a", "c1", "DEL", undefined]]);
  });
});
