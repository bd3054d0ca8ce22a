// BullMQ's keys must be told from a job's own data, whatever the prefix of its queues.
import { expect, test } from "vitest";
import { addsJob, listNonQueueKeys } from "../../harness/service/queues/job-commands.ts";
import { findLibrary } from "../../harness/service/queues/queues.ts";

const OUTBOX_JOB = { keys: [], tables: ["outbox"] };
const nameKeys = (roles: string): string[] => roles.split(" ").map((role) => `shop:ship:${role}`);
const script = (keys: string[]) => ({ words: ["evalsha", "1a2b", String(keys.length), ...keys] });
const ADD = script(nameKeys("wait paused meta id completed delayed active events marker"));

test.each([
  ["adds a job", ADD],
  ["reports progress", script(nameKeys("7 events meta"))],
  ["takes a job", script(nameKeys("wait active prioritized events stalled limiter delayed paused meta pc marker"))],
])("the BullMQ script that %s writes none of the job's own keys", (_, command) => {
  expect(listNonQueueKeys(command, OUTBOX_JOB)).toEqual([]);
  expect(addsJob(command)).toBe(command === ADD);
});

test.each([[nameKeys("id")], [nameKeys("id events")], [["shop:ship:meta", "shop:audit:events"]]])(
  "a script on %j belongs to the job",
  (keys) => {
    expect([listNonQueueKeys(script(keys), OUTBOX_JOB), addsJob(script(keys))]).toEqual([keys, false]);
  },
);

test("a queue without a worker belongs to BullMQ, but a counter with an event log does not", () => {
  const others = ["shop:orders:id", "shop:orders:events"];
  const { owns } = findLibrary(["shop:mail:stalled-check", ...nameKeys("id events meta wait"), ...others]);
  expect([...nameKeys("id events"), ...others].map(owns)).toEqual([true, true, false, false]);
});
