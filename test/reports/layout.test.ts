// @module-tag long
// @module-tag build

import { describe, expect, it } from "vitest";
import { verdictWordingOf } from "../../reports/summary/verdict.ts";
import { exampleResults } from "../fixtures/results/all.ts";
import { chromiumPath, withoutBrowser } from "../support/browser.ts";
import { useReportPages } from "../support/report-pages.ts";

/** A browser expression that lists the elements that overflow the viewport horizontally. */
const cutOff = `[...document.querySelectorAll('main h1, main h2, main h3, main p, main figure')]
  .filter((one) => one.offsetParent && (one.getBoundingClientRect().right > innerWidth + 1 || one.getBoundingClientRect().left < 0))
  .map((one) => one.outerHTML.slice(0, 120))`;

/** A browser expression that lists the chart labels that overlap each other or extend outside their chart. */
const collisions = `[...document.querySelectorAll('main figure svg[role=img]')].filter((one) => one.getBoundingClientRect().width > 0).flatMap((svg) => {
  const frame = svg.getBoundingClientRect();
  const texts = [...svg.querySelectorAll('text')].map((one) => ({ said: one.textContent, box: one.getBoundingClientRect() })).filter(({ box }) => box.width > 0);
  const outside = texts.filter(({ box }) => box.left < frame.left - 1 || box.right > frame.right + 1 || box.bottom > frame.bottom + 1 || box.top < frame.top - 1);
  const over = texts.flatMap((a, index) => texts.slice(index + 1).filter((b) =>
    Math.min(a.box.right, b.box.right) - Math.max(a.box.left, b.box.left) > 2 && Math.min(a.box.bottom, b.box.bottom) - Math.max(a.box.top, b.box.top) > 6).map((b) => [a, b]));
  const title = svg.getAttribute('aria-label').slice(0, 60);
  return [...outside.map(({ said }) => title + ': outside: ' + said), ...over.map(([a, b]) => title + ': ' + a.said + ' over ' + b.said)];
})`;

const examples = Object.entries(exampleResults).map(([name, make]) => ({ name, make }));

describe.skipIf(chromiumPath === undefined)(`the layout of each HTML report${withoutBrowser}`, () => {
  const { open, close, findSeriousFaults } = useReportPages();

  describe.each(examples)("$name", ({ name, make }) => {
    it.each([
      { colorScheme: "light", width: 1440 },
      { colorScheme: "dark", width: 375 },
    ] as const)(
      "renders in $colorScheme mode at $width px without errors, network requests, accessibility violations or overflow",
      async ({ colorScheme, width }) => {
        const { page, troubles } = await open(name, make(), { colorScheme, viewport: { width, height: 800 } });
        expect(await findSeriousFaults(page)).toEqual([]);
        expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(width);
        expect(await page.evaluate(cutOff)).toEqual([]);
        expect(await page.evaluate(collisions)).toEqual([]);
        expect(troubles).toEqual([]);
        await close(page);
      },
    );

    it("shows the verdict and details without JavaScript and in print", async () => {
      const { page } = await open(name, make(), { javaScriptEnabled: false });
      const result = make();
      const text = (await page.locator("body").textContent())?.replaceAll("\u00a0", " ");
      const { headline, reason } = verdictWordingOf(result);
      expect(text).toContain(headline);
      expect(text).toContain((reason ?? headline).replaceAll("`", ""));
      expect(text).toContain(result.replay);
      expect(await page.locator("main section > h2").first().isVisible()).toBe(true);
      expect(await page.locator(".js-only").first().isVisible()).toBe(false);
      await page.emulateMedia({ media: "print" });
      await page.setViewportSize({ width: 720, height: 1000 });
      expect(await page.evaluate("document.documentElement.scrollWidth")).toBe(720);
      for (const details of (await page.locator("main details").all()).slice(0, 6)) {
        // The mobile list is hidden in print, which shows the table instead.
        if (!(await details.isVisible())) continue;
        const [first] = await details.locator(":scope > :not(summary)").all();
        expect(await first?.isVisible(), (await details.textContent())?.slice(0, 200)).toBe(true);
      }
      await close(page);
    });
  });
});
