import { createHash } from "node:crypto";
import { createRequire } from "node:module";
import { expect, test } from "vitest";
import { scriptNames } from "../../harness/jobs/infer/script-names.ts";
import { roundOf } from "./story.ts";

const commandsOf = (job: string, story: string) =>
  roundOf(2, story)
    .events.filter((event) => event.op === "trace" && event.job === job)
    .map(({ worker, detail }) => `${worker} ${detail.command}${detail.gets ? " gets" : ""}`);

test("a job's Redis commands are traced through its list element, excluding those of other jobs", () => {
  const story = `
    1 0 LPUSH waiting {"invoice":7} {"invoice":8} -> :2
    2 1 LMOVE waiting active RIGHT LEFT -> {"invoice":7}
    3 2 LMOVE waiting active RIGHT LEFT -> {"invoice":8}
    4 3 RPOPLPUSH active waiting -> {"invoice":7}
    5 3 RPOPLPUSH active waiting -> nil
    6 1 does 7
    7 1 LREM active 1 {"invoice":7} -> :0`;
  expect(commandsOf("7", story)).toEqual(["0 LPUSH", "1 LMOVE gets", "3 RPOPLPUSH gets", "1 LREM"]);
});

test("a job's Redis commands are traced through its stream entry id, or the key of the hash that stores its data", () => {
  const stream = `
    1 1 XREADGROUP GROUP g a STREAMS jobs > -> jobs 1700-0 invoice 7
    2 2 XAUTOCLAIM jobs g b 5000 0 -> 0-0 1700-0 invoice 7
    3 1 does /invoices/7
    4 1 XACK jobs g 1700-0 -> :1`;
  expect(commandsOf("/invoices/7", stream)).toEqual(["1 XREADGROUP gets", "2 XAUTOCLAIM gets", "1 XACK"]);
  const hash = `
    1 1 RPOP ids -> a1
    2 1 HGETALL job:a1 -> invoice 7
    3 1 does 7
    4 1 DEL job:a1 -> :1`;
  expect(commandsOf("7", hash)).toEqual(["1 RPOP gets", "1 HGETALL gets", "1 DEL"]);
});

test("tracing an undelivered job's commands ignores counts and ids that happen to equal its name", () => {
  const taken = [2, 3]
    .map(
      (n) => `
        ${n} 1 EVALSHA moveToActive 1 wait -> {"id":${n}} tries 1
        ${n} 1 does /orders/${n}`,
    )
    .join("\n");
  expect(
    commandsOf(
      "1",
      `
        1 0 adds 1
        1 0 EVALSHA addJob 1 wait {"id":1} -> :1
        ${taken}`,
    ),
  ).toEqual(["0 EVALSHA"]);
});

test("an unfinished job's name is read from the payload field that holds the names of finished jobs", () => {
  const done = [1, 2, 3]
    .map(
      (n) => `
        ${n} 1 RPOP waiting -> {"try":1,"id":"a${n}"}
        ${n} 1 does a${n}`,
    )
    .join("\n");
  expect(
    roundOf(
      2,
      `
        ${done}
        9 2 RPOP waiting -> {"try":1,"id":"a4"}`,
    ).undone,
  ).toEqual(["a4"]);
  const added = [1, 2, 3].map((n) => `${n} 0 LPUSH waiting a${n} -> :1`).join("\n");
  expect(
    roundOf(
      2,
      `
        ${added}
        5 1 does a1
        6 1 does a2`,
    ).undone,
  ).toEqual(["a3"]);
});

test("the installed BullMQ's Lua scripts are identified by their SHA-1 hashes", () => {
  const { content } = createRequire(import.meta.url)(
    "../../node_modules/bullmq/dist/cjs/scripts/index.js",
  ).moveToActive;
  expect(scriptNames(process.cwd()).get(createHash("sha1").update(content).digest("hex"))).toBe("moveToActive");
});
