// @module-tag long

// Opens the reports of real runs in Chromium, and holds what a reader sees against the run's own history.
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { chromiumPath, withoutBrowser } from "../../support/browser.ts";
import { useReportPages } from "../../support/report-pages.ts";
import { bin, startHarness } from "../../support/run-harness.ts";

const PHONE = { viewport: { width: 390, height: 700 }, hasTouch: true };

describe.skipIf(chromiumPath === undefined)(`the reports of real runs in a browser${withoutBrowser}`, () => {
  const { openFile, close } = useReportPages();
  const cwd = mkdtempSync(join(tmpdir(), "holdfast-charts-"));
  const pageOf = (run: string) => join(cwd, run, "latest/report.html");
  const resultOf = (run: string) => JSON.parse(readFileSync(join(cwd, run, "latest/result.json"), "utf8"));
  const historyOf = (run: string) =>
    readFileSync(join(cwd, run, "latest/history.ndjson"), "utf8")
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));

  beforeAll(async () => {
    const lock = "lock --virtual --seed 1 --rounds 2 --duration 10s --skip-tests trials,search".split(" ");
    await startHarness([...lock, "--out", "passed"], cwd);
    await startHarness([...lock, ..."--ttl 1s --job-time 3s --rate 120 --out failed".split(" ")], cwd);
  }, 240_000);
  afterAll(() => rmSync(cwd, { recursive: true, force: true }));

  async function openOverTime(options = {}) {
    const { page, troubles } = await openFile(pageOf("passed"), options);
    const chart = page.locator("#time .timeline");
    await chart.scrollIntoViewIfNeeded();
    return { page, troubles, chart, note: chart.locator(".event-note") };
  }

  /** When each repeated execution of a job got its lock or its delivery, in ms since its round's load began. */
  function listRepeats({ name, rounds }) {
    const events = historyOf("passed").filter(({ arm }) => arm === name);
    return rounds.flatMap(({ round, loadStartNs }) => {
      const effects = events.filter((event) => event.round === round && event.op === "effect" && event.phase === "ok");
      const starts = effects.map(({ job, execution }) => {
        const own = events.filter((one) => one.round === round && one.execution === execution);
        const start = own.find(({ op, phase }) => op === "acquire" && phase === "ok") ?? own[0];
        return { job, ms: (start.atNs - loadStartNs) / 1e6 };
      });
      return [...Map.groupBy(starts, ({ job }) => job).values()].flatMap((ofJob) =>
        ofJob
          .toSorted((a, b) => a.ms - b.ms)
          .slice(1)
          .map(({ ms }) => ({ round, ms })),
      );
    });
  }

  test("each red mark lies at a repeated execution, and its tooltip counts those of its interval", async () => {
    const repeats = resultOf("passed").arms.map(listRepeats);
    const { page, chart, note, troubles } = await openOverTime();
    const { end, round: roundMs } = await chart.evaluate((box) => ({ ...box.dataset }));
    const marks = await chart.locator("line.again").evaluateAll((all) =>
      all.map((mark) => ({
        place: Number.parseFloat(mark.getAttribute("x1")),
        box: mark.getBoundingClientRect().toJSON(),
      })),
    );
    expect(marks.length).toBeGreaterThan(20);
    for (const { place, box } of marks) {
      const axisMs = ((place - 1.5) / 97) * Number(end);
      const [round, ms] = [1 + Math.floor(axisMs / Number(roundMs)), axisMs % Number(roundMs)];
      expect(repeats.flat().some((one) => one.round === round && Math.abs(one.ms - ms) < 1)).toBe(true);

      await page.mouse.move(box.x + box.width / 2, box.y + box.height / 2);
      const text = await note.textContent();
      const [fromMs, toMs] = [...text.split("·")[0].matchAll(/([\d.]+) (m?s)/g)].map(
        ([, value, unit]) => Number(value) * (unit === "s" ? 1_000 : 1),
      );
      const inInterval = repeats.map(
        (ofArm) => ofArm.filter((one) => one.round === round && one.ms >= fromMs && one.ms < toMs).length,
      );
      expect(
        [...text.matchAll(/ran twice (\S+)/g)].map(([, count]) => Number(count) || 0),
        text,
      ).toEqual(inInterval);
      expect(Math.max(...inInterval), text).toBeGreaterThan(0);
    }
    expect(troubles).toEqual([]);
    await close(page);
  });

  test("each fault's band in the chart over time spans its events", async () => {
    const { page, chart } = await openOverTime();
    const { end, round: roundMs } = await chart.evaluate((box) => ({ ...box.dataset }));
    const bands = await chart.locator("rect.band[data-note]").evaluateAll((all) =>
      all.map((band) => ({
        note: band.dataset.note,
        places: ["x", "width"].map((name) => Number.parseFloat(band.getAttribute(name))),
      })),
    );
    const faults = historyOf("passed").filter(({ op }) => op === "fault");
    const { arms } = resultOf("passed");
    const pauses = bands.filter(({ note }) => /^(redis-pause|worker-stop)/.test(note));
    expect(pauses.length).toBeGreaterThan(3);
    for (const {
      note,
      places: [x, width],
    } of pauses) {
      const round = Number(/round (\d+)/.exec(note)[1]);
      const fromMs = ((x - 1.5) / 97) * Number(end) - (round - 1) * Number(roundMs);
      const hasEvent = (outcome: string, ms: number) =>
        faults.some((event) => {
          const startNs = arms.find(({ name }) => name === event.arm)?.rounds[round - 1].loadStartNs;
          const isSame = event.round === round && event.outcome === outcome && note.startsWith(event.detail.name);
          return isSame && Math.abs((event.atNs - startNs) / 1e6 - ms) < 1;
        });
      expect([hasEvent("inject", fromMs), hasEvent("heal", fromMs + (width / 97) * Number(end))], note).toEqual([
        true,
        true,
      ]);
    }
    await close(page);
  });

  test("in a finding's timeline, the band of a fault ends at its heal", async () => {
    const { page } = await openFile(pageOf("failed"));
    const heals = await page.locator(".timeline:has(.window, .band):not(:has(.stretched))").evaluateAll((boxes) =>
      boxes.flatMap((box) => {
        const read = (band, name) => Number.parseFloat(band.getAttribute(name));
        const ends = [...box.querySelectorAll("rect.window, rect.band")].map(
          (band) => read(band, "x") + read(band, "width"),
        );
        return [...box.parentElement.querySelectorAll("li[data-ms]")]
          .filter((item) => item.querySelector(".a").textContent === "fault" && / ends/.test(item.textContent))
          .map((item) =>
            ends.some((end) => Math.abs(end - 1.5 - (97 * Number(item.dataset.ms)) / Number(box.dataset.end)) < 0.05),
          );
      }),
    );
    expect(new Set(heals)).toEqual(new Set([true]));
    await close(page);
  });

  test("at every zoom level, the axis names the round, and no dashed line is longer than ten windows", async () => {
    const { page, chart, troubles } = await openOverTime();
    await chart.focus();
    for (let level = 1; level <= 14; level++) {
      await page.keyboard.press("+");
      const ticks = await chart.locator(".ticks .tick").allTextContents();
      expect(ticks, `level ${level}`).toContainEqual(expect.stringMatching(/^round [12]$/));
      const dashes = await chart
        .locator(".stretched .line")
        .evaluateAll((all) => all.map((line) => getComputedStyle(line).strokeDasharray));
      expect(
        dashes.every((dash) => dash === "none"),
        `level ${level}`,
      ).toBe(2 ** level > 10);
    }
    expect(troubles).toEqual([]);
    await close(page);
  });

  test("on a phone, a tooltip is in view and leaves the zoom buttons free", async () => {
    const { page, chart, note } = await openOverTime(PHONE);
    await chart.locator(":scope > svg").tap({ position: { x: 330, y: 60 } });
    const [tip, buttons] = [await note.boundingBox(), await chart.locator(".zoom").boundingBox()];
    expect(tip.y).toBeGreaterThanOrEqual(buttons.y + buttons.height);
    await page.evaluate("scrollTo(0, 0)");
    await chart.evaluate((box) => box.focus({ preventScroll: true }));
    await page.keyboard.press("ArrowRight");
    const stepped = await note.boundingBox();
    expect(stepped.y + stepped.height).toBeLessThanOrEqual(PHONE.viewport.height);
    await close(page);
  });

  test("on a phone, no column of a table of figures is out of view", async () => {
    const { page } = await openFile(pageOf("passed"), PHONE);
    await page.getByText("Every figure").click();
    const hiddenPx = () =>
      page.locator("#table .scroll:visible").evaluateAll((all) => all.map((one) => one.scrollWidth - one.clientWidth));
    await expect.poll(hiddenPx).toEqual([0, 0]);
    await close(page);
  });

  test("a report has one name for the handler's check, and says at the top that it is simulated", async () => {
    const { page } = await openFile(pageOf("passed"));
    expect(await page.locator("main").textContent()).not.toMatch(/careful|redelivery check/i);
    expect(await page.locator(".verdict-say").textContent()).toContain("Simulated");
    await close(page);
  });

  test("the replay command of a downloaded report runs from a renamed folder, and through a link", async () => {
    const renamed = join(cwd, "down loads/it's renamed");
    cpSync(join(cwd, "failed/latest"), renamed, { recursive: true, dereference: true });
    symlinkSync(renamed, join(cwd, "down loads/latest"));
    for (const folder of [renamed, join(cwd, "down loads/latest")]) {
      const { page } = await openFile(join(folder, "report.html"));
      const command = (await page.locator(".command code").allTextContents()).find((text) => text.includes(" replay "));
      expect(command).toContain("down loads/");
      const { exitCode } = await execa("sh", ["-c", command.replace("npx harness", `node ${bin}`)], {
        cwd: join(cwd, "down loads"),
        reject: false,
      });
      expect(exitCode).toBe(1);
      await close(page);
    }
  });
});
