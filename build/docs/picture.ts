// npm run docs:picture [-- REPORT]: makes the picture of the README from a report of `harness lock`.
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { launchBrowser } from "../../test/support/browser.ts";

const [report = "harness-results/latest/report.html", picture = "docs/report.png"] = process.argv.slice(2);
const browser = await launchBrowser();
try {
  const page = await browser.newPage({ viewport: { width: 1_100, height: 820 } });
  await page.goto(pathToFileURL(resolve(report)).href);
  await page.screenshot({ path: picture });
} finally {
  await browser.close();
}
