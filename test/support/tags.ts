// Vitest's own filter imports every file to learn its tags, which takes minutes. This reads them from the text.
import { readFileSync } from "node:fs";
import { globSync } from "tinyglobby";

export const TAGS = [
  { name: "gate", description: "Too slow for `npm test`, or needs other tools. Must pass before a merge." },
  { name: "long", description: "Takes minutes, or needs a quiet machine because it depends on the real clock." },
  { name: "build", description: "Needs the build in dist/, and gets a process of its own." },
  { name: "own-process", description: "Replaces modules or globals for good, so it cannot share a process." },
];

export const TIERS = ["quick", "gate", "long"];

export function testFiles(): string[] {
  return globSync("test/**/*.test.ts", { ignore: ["test/{fixtures,tools}/**"] });
}

export function tagsOf(file: string): string[] {
  return Array.from(readFileSync(file, "utf8").matchAll(/^\/\/ @module-tag (\S+)$/gm), ([, tag]) => tag);
}

export function tierOf(file: string): string {
  return tagsOf(file).find((tag) => TIERS.includes(tag)) ?? "quick";
}
