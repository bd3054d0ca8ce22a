import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Browser, BrowserContextOptions, Page } from "playwright-core";
import { afterAll, beforeAll } from "vitest";
import type { Result } from "../../harness/results/result-schema.ts";
import { findReporter } from "../../reports/registry.ts";
import { context } from "../fixtures/results/context.ts";
import { launchBrowser } from "./browser.ts";

interface AxeViolation {
  id: string;
  impact: string | null;
  nodes: { target: string[]; failureSummary?: string }[];
}

const inWords = ({ id, nodes }: AxeViolation) =>
  `${id}: ${nodes
    .slice(0, 3)
    .map(({ target, failureSummary }) => `${target.join(" ")} ${failureSummary}`)
    .join("; ")}`;

/** Gives the tests of a suite one browser, in which they open reports. */
export function useReportPages() {
  let browser: Browser;
  let folder: string;
  let axe: string;

  beforeAll(async () => {
    browser = await launchBrowser();
    folder = await mkdtemp(join(tmpdir(), "holdfast-reports-"));
    axe = await readFile(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");
  });

  afterAll(async () => {
    await browser?.close();
    if (folder !== undefined) await rm(folder, { recursive: true, force: true });
  });

  async function open(
    name: string,
    result: Result,
    options: BrowserContextOptions = {},
  ): Promise<{ page: Page; troubles: string[] }> {
    const output = await findReporter("html")?.onResult?.(result, context);
    return await openText(name, output?.files?.["report.html"] ?? "", options);
  }

  async function openText(
    name: string,
    text: string,
    options: BrowserContextOptions = {},
  ): Promise<{ page: Page; troubles: string[] }> {
    const file = join(folder, `${name}.html`);
    await mkdir(dirname(file), { recursive: true });
    await writeFile(file, text);
    return await openFile(file, options);
  }

  async function openFile(
    file: string,
    options: BrowserContextOptions = {},
  ): Promise<{ page: Page; troubles: string[] }> {
    const tab = await browser.newContext({ viewport: { width: 1440, height: 900 }, ...options });
    const page = await tab.newPage();
    const troubles: string[] = [];
    const own = pathToFileURL(file).href;
    page.on("console", (message) => troubles.push(`console ${message.type()}: ${message.text()}`));
    page.on("pageerror", (error) => troubles.push(`error: ${error.message}`));
    page.on("request", (request) => {
      if (request.url() !== own && !request.url().startsWith("data:")) troubles.push(`request: ${request.url()}`);
    });
    page.on("dialog", (dialog) => troubles.push(`dialog: ${dialog.message()}`));
    await page.goto(own);
    return { page, troubles };
  }

  const close = (page: Page) => page.context().close();

  /** Expands every section of the page, and runs axe's accessibility checks on it. */
  async function findSeriousFaults(page: Page): Promise<string[]> {
    await page.evaluate("document.querySelectorAll('details').forEach((one) => { one.open = true })");
    await page.evaluate(axe);
    const violations = (await page.evaluate(
      "axe.run({ resultTypes: ['violations'] }).then(({ violations }) => violations)",
    )) as AxeViolation[];
    return violations.filter(({ impact }) => impact === "serious" || impact === "critical").map(inWords);
  }

  return { open, openText, openFile, close, findSeriousFaults };
}
