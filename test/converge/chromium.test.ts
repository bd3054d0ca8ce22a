// @module-tag long
// @module-tag build

import { once } from "node:events";
import { cpSync, symlinkSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { search } from "../fixtures/converge/search-fixture.ts";
import { chromiumPath, launchBrowser, withoutBrowser } from "../support/browser.ts";
import { folderForTest } from "../support/run-harness.ts";
import { findTool } from "../tools/find-tool.ts";

/** The results in which a simulated device differs from Chromium. docs/reference/replicas.md lists each of them. */
const KNOWN_DIFFERENCES = {
  "idb: write after crypto.subtle": "throws TransactionInactiveError",
  "idb: write after response.json()": "1",
  "page: timer id": '"object"',
};

async function probeChromium(folder) {
  const { server } = createRequire(import.meta.url)(join(folder, "server.cjs"));
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const browser = await launchBrowser();
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  await page.goto(`http://localhost:${server.address().port}/`);
  await page.addScriptTag({ path: join(folder, "probes.js") });
  return await page.evaluate("runProbes()");
}

async function probeDevice(folder) {
  const crdts = [{ name: "probes", path: join(folder, "replicas.mjs") }];
  const { message } = await search("", {}, { crdts }).catch((error) => error);
  expect(message).toContain("RESULTS");
  return JSON.parse(decodeURIComponent(/RESULTS (\S+) END/.exec(message)[1]));
}

test.runIf(chromiumPath)(
  `browser APIs give the same results on a simulated device as in Chromium${withoutBrowser}`,
  async () => {
    const folder = folderForTest();
    cpSync("test/fixtures/converge/devices/browser", folder, { recursive: true });
    symlinkSync(join(findTool("ws"), ".."), join(folder, "node_modules"));
    const inChromium = await probeChromium(folder);
    expect(Object.entries(inChromium).filter(([, result]) => /hangs|ReferenceError|SyntaxError/.test(result))).toEqual(
      [],
    );
    expect(await probeDevice(folder)).toEqual({ ...inChromium, ...KNOWN_DIFFERENCES });
  },
  180_000,
);
