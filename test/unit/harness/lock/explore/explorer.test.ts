import { expect, test, vi } from "vitest";
import type { HistoryEvent } from "../../../../../harness/contracts/history.ts";
import { Explorer } from "../../../../../harness/lock/explore/explorer.ts";
import { createPlayer, type Subject } from "../../../../../harness/lock/explore/play.ts";
import { event } from "../../lock/checks/hand-written.ts";

vi.mock("../../../../../harness/lock/explore/play.ts", () => ({ createPlayer: vi.fn() }));

const subject = { lock: { capabilities: { renewal: "manual", fencing: "none", nodes: 1 } } } as Subject;

/** Searches for 1 s. Each schedule takes 20 ms of processor time, and the clock runs `slowdown` times as fast. */
async function explored({ loadMs = 0, slowdown = 1, events = [] as HistoryEvent[] }) {
  let usedMs = 0;
  let plays = 0;
  vi.mocked(createPlayer).mockReturnValue(async () => {
    usedMs += ++plays === 1 ? 20 + loadMs : 20;
    return { findings: [], round: { arm: "my-lock", round: 1, events }, broke: false, checkError: undefined };
  });
  vi.spyOn(process, "cpuUsage").mockImplementation((since) => ({ user: usedMs * 1e3 - (since?.user ?? 0), system: 0 }));
  const explorer = new Explorer(() => usedMs * slowdown, { progress() {}, found() {} });
  const { tried, warnings, doubt } = await explorer.explore(subject, { seed: 1, timeMs: 1_000 });
  return { schedules: tried.schedules, warnings, doubt };
}

/** The margins get 0.3 s, which is too short for them. */
const MARGINS_MISSING = expect.stringContaining("too short to measure everything that the lock tolerates");

test("a slow load and a busy machine take no time from the search", async () => {
  const usual = await explored({});
  expect(usual).toEqual({ schedules: 48, warnings: [MARGINS_MISSING] });
  expect(await explored({ loadMs: 5_000, slowdown: 5 })).toEqual(usual);
});

test("a search that did not get its processor time says so", async () => {
  expect(await explored({ slowdown: 12 })).toEqual({
    schedules: 23,
    warnings: [expect.stringContaining("only 50 % of its processor time"), MARGINS_MISSING],
  });
});

const released = event([3, "release", "ok", { outcome: "released" }]);
const watching = event([0, "trace", "info", { detail: { kind: "watching", node: 1 } }]);
const command = event([1, "trace", "info", { key: "k1", detail: { kind: "command", command: "SET", args: [] } }]);

test("a lock whose every release ends with an error cannot pass", async () => {
  const failed = event([2, "release", "info", { outcome: "unknown", error: "ERR no such command" }]);
  expect((await explored({ events: [watching, command, failed] })).doubt).toMatch(
    /each release .* ERR no such command/,
  );
  expect((await explored({ events: [watching, command, failed, released] })).doubt).toBeUndefined();
});

test("a lock that never uses the keys that it names cannot pass, and one that names none gets a warning", async () => {
  expect((await explored({ events: [watching, released] })).doubt).toContain("redisKeys");
  expect(await explored({ events: [released] })).toMatchObject({
    doubt: undefined,
    warnings: [expect.stringContaining("keys of this lock in Redis are not known"), MARGINS_MISSING],
  });
});
