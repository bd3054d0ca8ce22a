// @module-tag gate

import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { globSync } from "tinyglobby";
import { expect, test } from "vitest";
import { referencePages } from "../../build/docs/pages.ts";
import { isGenerated } from "../documentation/run-page.ts";

test("the generated reference pages are up to date with `npm run docs`", async () => {
  const pages = await referencePages();
  const stale = Object.entries(pages).filter(
    ([path, text]) => !existsSync(path) || readFileSync(path, "utf8") !== text,
  );
  expect(
    stale.map(([path]) => path),
    "These pages are old. `npm run docs` writes them again",
  ).toEqual([]);
  const there = readdirSync("docs/reference").map((name) => `docs/reference/${name}`);
  expect(there.filter(isGenerated).sort()).toEqual(Object.keys(pages).sort());
});

test("the documentation has no broken links", () => {
  const pages = [
    "README.md",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "CHANGELOG.md",
    "UPGRADING.md",
    ...["docs", "examples", "harness", "reports"].flatMap((folder) =>
      readdirSync(folder, { recursive: true }).map((name) => `${folder}/${name}`),
    ),
  ];
  const broken = pages
    .filter((path) => path.endsWith(".md"))
    .flatMap((path) =>
      linksOf(path)
        .filter((link) => !leads(path, link))
        .map((link) => `${path}: ${link}`),
    );
  expect(broken).toEqual([]);
});

test("every page that the source mentions exists", () => {
  const links = globSync("{harness,reports,workloads}/**/*.ts").flatMap(
    (path) => readFileSync(path, "utf8").match(/(?<!\/)docs\/[\w/-]+\.md(#[\w-]+)?/g) ?? [],
  );
  expect(links).toContain("docs/guides/your-lock.md");
  expect(links.filter((link) => !leads("README.md", link))).toEqual([]);
});

function linksOf(path: string): string[] {
  const prose = readFileSync(path, "utf8").replace(/^```[\s\S]*?^```/gm, "");
  return [...prose.matchAll(/\]\(([^)\s]+)\)/g)].map(([, link = ""]) => link).filter((link) => !/^[a-z]+:/.test(link));
}

function leads(path: string, link: string): boolean {
  const [file = "", anchor] = link.split("#");
  const target = file === "" ? path : join(dirname(path), file);
  if (!existsSync(target)) return false;
  if (anchor === undefined) return true;
  const headings = [...readFileSync(target, "utf8").matchAll(/^#+ (.*)$/gm)].map(([, text = ""]) =>
    text
      .toLowerCase()
      .replace(/[^\p{L}\p{N} -]/gu, "")
      .replaceAll(" ", "-"),
  );
  return headings.includes(anchor);
}
