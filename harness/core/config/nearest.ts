import { distance } from "fastest-levenshtein";

/** The valid name that is most similar to `written`. Undefined: no name is similar enough. */
export function nearestName(written: string, names: Iterable<string>): string | undefined {
  const wanted = written.toLowerCase();
  let best: string | undefined;
  let bestDistance = Number.POSITIVE_INFINITY;
  for (const name of names) {
    const steps = distance(wanted, name.toLowerCase());
    if (steps < bestDistance) [best, bestDistance] = [name, steps];
  }
  return best !== undefined && isNear(wanted, best.toLowerCase(), bestDistance) ? best : undefined;
}

/**
 * Builds the suffix of an "unknown name" error, which starts with a space: the nearest name, or the names that contain
 * the written one as a word, or else the valid names.
 */
export function didYouMean(written: string, names: Iterable<string>): string {
  const all = [...new Set(names)];
  const containing = all.filter((name) => name.split(/[-/]/).includes(written));
  if (containing.length > 1) return ` Did you mean one of ${containing.slice(0, 5).join(", ")}?`;
  const nearest = nearestName(written, all) ?? containing[0];
  if (nearest !== undefined) return ` Did you mean "${nearest}"?`;
  return all.length > 0 ? ` There is: ${all.join(", ")}.` : "";
}

/** Names are near if at most a third of the letters (or one) differ, if letters are swapped, or if they begin alike. */
function isNear(written: string, name: string, steps: number): boolean {
  if (steps <= Math.max(1, Math.floor(Math.max(written.length, name.length) / 3))) return true;
  if (sortedLetters(written) === sortedLetters(name)) return true;
  let shared = 0;
  while (shared < written.length && written[shared] === name[shared]) shared += 1;
  return shared >= Math.max(3, Math.min(written.length, name.length) / 2);
}

const sortedLetters = (text: string): string => [...text].sort().join("");
