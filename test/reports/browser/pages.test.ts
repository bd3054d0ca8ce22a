// @module-tag long

import { describe, expect, it } from "vitest";
import type { Result } from "../../../harness/results/result-schema.ts";
import { timeScale } from "../../../reports/html/charts/timeline.ts";
import { renderBundleHtml } from "../../../reports/html/page.ts";
import { exampleResults, hostileResults } from "../../fixtures/results/all.ts";
import { chromiumPath, withoutBrowser } from "../../support/browser.ts";
import { useReportPages } from "../../support/report-pages.ts";

const hostile = Object.entries(hostileResults).map(([name, make]) => ({ name, make }));

describe.skipIf(chromiumPath === undefined)(`HTML reports in a browser${withoutBrowser}`, () => {
  const { open, openText, close, findSeriousFaults } = useReportPages();

  it("a bundle of reports expands each on click, without errors or overflow on a phone", async () => {
    const names = ["lock-passed", "matrix", "compare-broken", "converge-passed"];
    const results = names.map((name) => exampleResults[name]?.() as Result);
    const { page, troubles } = await openText("bundle", renderBundleHtml(results), {
      viewport: { width: 375, height: 800 },
    });
    const first = page.locator("#report-1 > details");
    expect(await first.getAttribute("open")).toBeNull();
    await first.locator("> summary").click();
    await page.locator("#r1-table-title").waitFor({ state: "visible" });
    expect(await findSeriousFaults(page)).toEqual([]);
    expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(375);
    expect(troubles).toEqual([]);
    await close(page);
  });

  it.each(["lock-failed", "matrix"])("the evidence in the %s report can be opened by keyboard", async (name) => {
    const { page } = await open(name, exampleResults[name]?.() as Result);
    const evidence = /Evidence, \d+ events|broke/;
    const opened = () => page.evaluate("document.activeElement.parentElement.open");
    for (let presses = 0; presses < 120; presses++) {
      await page.keyboard.press("Tab");
      const focused = (await page.evaluate(
        "document.activeElement.tagName === 'SUMMARY' ? document.activeElement.textContent : ''",
      )) as string;
      if (!evidence.test(focused)) continue;
      const before = await opened();
      await page.keyboard.press("Enter");
      expect(await opened()).toBe(!before);
      await close(page);
      return;
    }
    throw new Error("the keyboard never reached the evidence");
  });

  it("clicking a matrix cell opens its evidence", async () => {
    const { page } = await open("matrix", exampleResults.matrix?.() as Result);
    const cell = page.locator("a.chip").first();
    const target = (await cell.getAttribute("href")) ?? "";
    await cell.click();
    await page.locator(`${target} .finding`).first().waitFor({ state: "visible" });
    await close(page);
  });

  it("clicking a broken CRDT in the --zoo table opens its counterexample", async () => {
    const { page } = await open("converge-zoo", exampleResults["converge-zoo"]?.() as Result);
    await page.locator("main table a").nth(2).click();
    await page.locator("#counterexample-broken-no-tombstone svg").first().waitFor({ state: "visible" });
    await close(page);
  });

  it("the keyboard steps through and zooms a timeline, highlighting each event with its list entry and note", async () => {
    const { page, troubles } = await open("lock-failed", exampleResults["lock-failed"]?.() as Result);
    const timeline = page.locator(".timeline:visible").first();
    const note = timeline.locator(".event-note");
    const mark = timeline.locator('use[data-n="3"]');
    const placeOf = async () => Number.parseFloat((await mark.getAttribute("x")) ?? "");
    const before = await placeOf();
    await timeline.focus();
    for (let presses = 0; presses < 3; presses++) await page.keyboard.press("ArrowRight");
    expect(await note.textContent()).toContain("worker 1 is granted the lock");
    expect(await mark.getAttribute("class")).toContain("lit");
    expect(await page.locator("#defect-1 .events > li.lit .n").textContent()).toBe("3");
    for (let presses = 0; presses < 4; presses++) await page.keyboard.press("+");
    const wide = await timeline.locator(".tick").allTextContents();
    for (let presses = 0; presses < 8; presses++) await page.keyboard.press("ArrowRight");
    expect(await note.isVisible()).toBe(true);
    expect(await timeline.locator(".tick").allTextContents()).not.toEqual(wide);
    await page.keyboard.press("Escape");
    expect(await placeOf()).toBe(before);
    expect(troubles).toEqual([]);
    await close(page);
  });

  it("a timeline supports Ctrl+wheel zoom, drag to pan and hover details", async () => {
    const { page } = await open("lock-passed", exampleResults["lock-passed"]?.() as Result);
    const timeline = page.locator(".timeline:visible").first();
    const drawing = timeline.locator(":scope > svg");
    await drawing.scrollIntoViewIfNeeded();
    await drawing.hover();
    expect(await timeline.locator(".event-note").textContent()).toMatch(/^round 2.*set-nx: done \d+/);
    const box = await drawing.boundingBox();
    if (box === null) throw new Error("the drawing has no place");
    const [x, y] = [box.x + box.width / 2, box.y + box.height / 2];
    const shown = () => timeline.locator(".stretched").first().getAttribute("viewBox");
    const whole = await shown();
    await page.mouse.click(x, y);
    const top = await page.evaluate("scrollY");
    await page.mouse.wheel(0, -20);
    await expect.poll(() => page.evaluate("scrollY")).toBeLessThan(top as number);
    expect(await shown()).toBe(whole);
    await page.keyboard.down("Control");
    await page.mouse.wheel(0, -300);
    await page.keyboard.up("Control");
    await expect.poll(shown).not.toBe(whole);
    const zoomed = await shown();
    await page.mouse.down();
    await page.mouse.move(x - 60, y, { steps: 4 });
    await page.mouse.up();
    expect(await shown()).not.toBe(zoomed);
    await timeline.getByRole("button", { name: "Show all" }).click();
    expect(await shown()).toBe(whole);
    await close(page);
  });

  it("marks keep their times at three zoom levels", async () => {
    const { page } = await open("lock-passed", exampleResults["lock-passed"]?.() as Result);
    const timeline = page.locator(".timeline:has(.stretched)").first();
    /** The place of the first rate line's start, measured in widths of a fault's band from that band. */
    const measure = () =>
      timeline.evaluate((box) => {
        const line = box.querySelector<SVGPathElement>(".stretched .line")!;
        const band = box.querySelector<SVGRectElement>("rect.band")!;
        const { x } = line.getPointAtLength(0).matrixTransform(line.getScreenCTM()!);
        return (x - band.getScreenCTM()!.e - band.x.baseVal.value) / band.width.baseVal.value;
      });
    const whole = await measure();
    for (let level = 1; level <= 3; level++) {
      await timeline.getByRole("button", { name: "Zoom in" }).click();
      expect(await measure()).toBeCloseTo(whole, 2);
    }
    await close(page);
  });

  it("a short overlap keeps its true length", () => {
    const { length, share } = timeScale(5_000);
    expect(Number.parseFloat(length(1_000, 1_000.087)) / (share(1_000.087) - share(1_000))).toBeCloseTo(1, 1);
  });

  it("a timeline has seconds on its axis, and a note that says when a fault began and then closes", async () => {
    const { page } = await open("lock-passed", exampleResults["lock-passed"]?.() as Result);
    const timeline = page.locator(".timeline:has(.stretched)").first();
    expect(await timeline.locator(".ticks .tick").allTextContents()).toContainEqual(expect.stringMatching(/^\d+ s$/));
    await timeline.locator("[data-note]").first().hover();
    expect(await timeline.locator(".event-note").textContent()).toMatch(/: round 1, [\d.]+ m?s to /);
    await page.mouse.move(0, 0);
    expect(await timeline.locator(".event-note").isVisible()).toBe(false);
    await close(page);
  });

  it("a timeline's note is near the pointer, and inside a low window", async () => {
    const { page } = await open("lock-passed", exampleResults["lock-passed"]?.() as Result, {
      viewport: { width: 1366, height: 650 },
    });
    const drawing = (await page.locator("#time .timeline > svg").boundingBox())!;
    await page.evaluate(`scrollBy({ top: ${drawing.y - 450}, behavior: "instant" })`);
    for (const y of [500, 640]) {
      await page.mouse.move(600, y);
      const note = (await page.locator("#time .event-note").boundingBox())!;
      expect(note.y + note.height).toBeLessThanOrEqual(650);
      expect(Math.abs(note.y + note.height / 2 - y)).toBeLessThan(100);
    }
    await close(page);
  });

  it("an address with a stray percent sign opens the page", async () => {
    const { page, troubles } = await open("matrix", exampleResults.matrix?.() as Result);
    await page.goto(`${page.url()}#100%`);
    await page.evaluate("dispatchEvent(new Event('hashchange'))");
    expect(troubles).toEqual([]);
    await close(page);
  });

  it("a tap shows a chart's values", async () => {
    const phone = { viewport: { width: 390, height: 800 }, hasTouch: true };
    const { page } = await open("lock-passed", exampleResults["lock-passed"]?.() as Result, phone);
    const timeline = page.locator(".timeline:has(.stretched)").first();
    await timeline.locator(":scope > svg").tap();
    expect(await timeline.locator(".event-note").isVisible()).toBe(true);
    const figure = page.locator("figure[data-rows]:has(svg[data-x])").first();
    await figure.locator("svg[data-x]:visible").tap();
    expect(await figure.locator(".readout").textContent()).toMatch(/\d/);
    await close(page);
  });

  it.each(["lock-failed", "converge-failed", "compare-broken", "compare-regressed", "matrix"])(
    "no text of the %s report is cut off at 390 px",
    async (name) => {
      const { page } = await open(name, exampleResults[name]?.() as Result, { viewport: { width: 390, height: 800 } });
      const cutOff = await page.evaluate(() =>
        [...document.querySelectorAll<HTMLElement>("main :not(svg, svg *, .sr)")]
          .filter((one) => getComputedStyle(one).overflow === "hidden")
          .filter((one) => one.scrollHeight > one.clientHeight + 1 || one.scrollWidth > one.clientWidth + 1)
          .map((one) => one.textContent.slice(0, 80)),
      );
      expect(cutOff).toEqual([]);
      expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(390);
      await close(page);
    },
  );

  it("a comparison's cells name their columns on a phone", async () => {
    const result = exampleResults["compare-regressed"]?.() as Result;
    const { page } = await open("compare", result, { viewport: { width: 390, height: 800 } });
    const cells = page.locator(".picture > .scroll tbody tr").first().locator("td");
    const heads = await cells.evaluateAll((all) => all.map((one) => getComputedStyle(one, "::before").content).join());
    expect(heads).toMatch(/Base.*Head.*Verdict.*Change/);
    await close(page);
  });

  it("a downloaded report's commands name the folder that it is in now", async () => {
    const id = "lock-20260102T030405Z-3f9a1c";
    const result = { ...exampleResults["lock-failed"]?.(), id, argv: ["lock", "--out", "/ci/my results"] } as Result;
    const { page } = await open(`down loads/${id}/report`, result);
    const commands = await page.locator(".command code").allTextContents();
    expect(commands).toContainEqual(expect.stringMatching(new RegExp(`^npx harness replay '/.*/down loads/${id}'$`)));
    await close(page);
  });

  it("arrow keys step through a counterexample", async () => {
    const { page } = await open("converge-failed", exampleResults["converge-failed"]?.() as Result);
    const steps = page.locator(".steps:visible").first();
    await steps.focus();
    for (let presses = 0; presses < 2; presses++) await page.keyboard.press("ArrowDown");
    expect(await steps.locator("li.lit").textContent()).toContain("fra sets price of mug to 120");
    expect(await steps.locator('svg [data-n="2"]').getAttribute("class")).toContain("lit");
    await close(page);
  });

  it("a lock report's three charts fit a laptop screen, and its table fits a phone without scrolling", async () => {
    const result = exampleResults["lock-properties-passed"]?.() as Result;
    const { page } = await open("first-screen", result, { viewport: { width: 1366, height: 768 } });
    const boxes = await Promise.all((await page.locator(".cards > figure").all()).map((one) => one.boundingBox()));
    expect(boxes.map((box) => box!.y + box!.height <= 768)).toEqual([true, true, true]);
    await page.setViewportSize({ width: 400, height: 768 });
    expect(await page.locator(".handlers > .scroll").evaluate((one) => one.scrollWidth - one.clientWidth)).toBe(0);
    await close(page);
  });

  it("the theme button switches the colour scheme", async () => {
    const { page } = await open("lock-passed", exampleResults["lock-passed"]?.() as Result);
    const ground = "getComputedStyle(document.body).backgroundColor";
    const before = await page.evaluate(ground);
    await page.locator("#theme").click();
    expect(await page.evaluate(ground)).not.toBe(before);
    await close(page);
  });

  it.each(hostile)("HTML and scripts in the $name result are escaped and shown as text", async ({ name, make }) => {
    for (const width of [375, 1440]) {
      const { page, troubles } = await open(`hostile-${name}`, make(), { viewport: { width, height: 800 } });
      expect(troubles).toEqual([]);
      expect(await page.evaluate("window.hacked")).toBeUndefined();
      expect(await page.locator("img, iframe, object, embed").count()).toBe(0);
      expect(await page.locator("script").count()).toBe(1);
      expect(await page.locator("body").textContent()).toContain("<script>window.hacked=1</script>");
      expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(width);
      await close(page);
    }
  });
});
