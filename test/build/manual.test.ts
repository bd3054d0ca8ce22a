import { readdirSync, readFileSync } from "node:fs";
import { globSync } from "tinyglobby";
import { expect, test } from "vitest";

const pagesIn = (folder) =>
  readdirSync(folder)
    .filter((name) => name.endsWith(".md"))
    .map((name) => `${folder}/${name}`);
const read = (path) => readFileSync(path, "utf8").replace(/<!--.*?-->/gs, "");
/** Counts a page's words, including those in code, but not a table's separators. */
const countWords = (path) => read(path).match(/\S*[\p{L}\p{N}]\S*/gu).length;
const sum = (paths, count) => paths.reduce((all, path) => all + count(path), 0);

const guides = pagesIn("docs/guides");
const forNewcomers = ["README.md", "docs/tutorial.md", ...guides];

test.for(guides)(
  "the guide %s has at most 800 words, and its first code blocks are a command and its output",
  (path) => {
    expect(countWords(path)).toBeLessThanOrEqual(800);
    const [first, second] = [...read(path).matchAll(/^```(\w+)$/gm)].map(([, language]) => language);
    expect(first).toBe("sh");
    expect(["console", "text"]).toContain(second);
  },
);

test("the README, tutorial and guides total at most 12,000 words, with at least one code block per 100 words", () => {
  const words = sum(forNewcomers, countWords);
  expect(words).toBeLessThanOrEqual(12_000);
  expect(sum(forNewcomers, (path) => read(path).match(/^```/gm).length / 2)).toBeGreaterThanOrEqual(words / 100);
});

test("the pages outside docs/reference have at most 25,000 words in total", () => {
  // The steps from older releases only accumulate, and no reader needs all of them.
  const atRoot = pagesIn(".").filter((path) => path !== "./UPGRADING.md");
  expect(sum([...atRoot, ...pagesIn("docs"), ...guides], countWords)).toBeLessThanOrEqual(25_000);
});

test("the whole manual has at most 50,000 words, as `wc -w` counts them", () => {
  const pages = globSync("docs/**/*.md");
  expect(sum(pages, (path) => readFileSync(path, "utf8").match(/\S+/g).length)).toBeLessThanOrEqual(50_000);
});

test("the page for coding agents is under 8 KB", () => {
  expect(readFileSync("docs/agents.md").length).toBeLessThan(8_000);
});
