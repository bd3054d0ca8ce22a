import { createHash } from "node:crypto";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import { Instrumenter } from "../tools/stryker.ts";

/** Lines and columns count from 0. */
interface Position {
  line: number;
  column: number;
}

export interface Mutant {
  fileName: string;
  mutatorName: string;
  location: { start: Position; end: Position };
  original: string;
  replacement: string;
}

export function listFiles(path: string): string[] {
  if (!statSync(path).isDirectory()) return [resolve(path)];
  const names = readdirSync(path, { recursive: true, encoding: "utf8" });
  return names.filter((name) => name.endsWith(".ts")).map((name) => resolve(join(path, name)));
}

export async function listMutants(files: readonly string[]): Promise<Mutant[]> {
  const silent = { debug() {}, info() {}, warn() {}, isDebugEnabled: () => false };
  const sources = new Map(files.map((name) => [name, readFileSync(name, "utf8")]));
  const { mutants } = await new Instrumenter(silent as never).instrument(
    [...sources].map(([name, content]) => ({ name, content, mutate: true })),
    { plugins: null, excludedMutations: [], ignorers: [] },
  );
  return mutants.map((mutant) => {
    const { start, end } = mutant.location;
    const lines = sources
      .get(mutant.fileName)!
      .split("\n")
      .slice(start.line, end.line + 1);
    const original = lines.with(-1, lines.at(-1)!.slice(0, end.column)).join("\n").slice(start.column);
    return { ...mutant, original };
  });
}

/**
 * Whether a mutant empties a string of four or more words. Shorter strings are kept, because they may name states such
 * as "not tested".
 */
export function emptiesSentence({ mutatorName, original }: Mutant): boolean {
  const words = original.replace(/\$\{[^}]*\}/g, "").split(/\s+/);
  return mutatorName === "StringLiteral" && words.filter((word) => /[a-z]/i.test(word)).length >= 4;
}

/** Samples by hash, so that editing one file does not change which mutants of other files are likely to be selected. */
export function drawSample(mutants: readonly Mutant[], size: number, seed: number): Mutant[] {
  const rank = ({ fileName, location, replacement }: Mutant) =>
    createHash("sha256")
      .update(JSON.stringify([seed, relative(".", fileName), location, replacement]))
      .digest()
      .readUIntBE(0, 6);
  const ranked = mutants.map((mutant) => ({ mutant, rank: rank(mutant) })).sort((a, b) => a.rank - b.rank);
  const drawn = new Set(ranked.slice(0, size).map(({ mutant }) => mutant));
  return mutants.filter((mutant) => drawn.has(mutant));
}
