import { expect, test, vi } from "vitest";
import { Explorer } from "../../../../../harness/simulation/explore/explorer.ts";
import { createPlayer, type Subject } from "../../../../../harness/simulation/explore/play.ts";

vi.mock("../../../../../harness/simulation/explore/play.ts", () => ({ createPlayer: vi.fn() }));

const subject = { lock: { capabilities: { renewal: "manual", fencing: "none", nodes: 1 } } } as Subject;

/** Searches for 1 s. Each schedule takes 20 ms of processor time, and the clock runs `slowdown` times as fast. */
async function explored({ loadMs = 0, slowdown = 1 }) {
  let usedMs = 0;
  let plays = 0;
  vi.mocked(createPlayer).mockReturnValue(async () => {
    usedMs += ++plays === 1 ? 20 + loadMs : 20;
    return { findings: [], round: { arm: "my-lock", round: 1, events: [] }, broke: false, checkError: undefined };
  });
  vi.spyOn(process, "cpuUsage").mockImplementation((since) => ({ user: usedMs * 1e3 - (since?.user ?? 0), system: 0 }));
  const explorer = new Explorer(() => usedMs * slowdown, { progress() {}, found() {} });
  const { tried, warnings } = await explorer.explore(subject, { seed: 1, timeMs: 1_000 });
  return { schedules: tried.schedules, warnings };
}

/** The margins get 0.3 s, which is too short for them. */
const MARGINS_MISSING = expect.stringContaining("too short to measure everything that the lock tolerates");

test("a slow load and a busy machine take no time from the search", async () => {
  const usual = await explored({});
  expect(usual).toEqual({ schedules: 49, warnings: [MARGINS_MISSING] });
  expect(await explored({ loadMs: 5_000, slowdown: 5 })).toEqual(usual);
});

test("a search that did not get its processor time says so", async () => {
  expect(await explored({ slowdown: 12 })).toEqual({
    schedules: 24,
    warnings: [expect.stringContaining("only 50 % of its processor time"), MARGINS_MISSING],
  });
});
