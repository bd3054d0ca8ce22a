/**
 * Matches text as the command KEYS does: `*`, `?`, `[a-c]`, `[^x]`, and a backslash before any of them. It needs at
 * most pattern x text steps, whereas a regular expression for `a*a*a*…b` needs exponential time.
 */
export function globMatcher(pattern: string): (text: string) => boolean {
  const parts = Array.from(
    pattern.matchAll(/\\(.)|\[(\^?)((?:\\.|[^\]])*)\]?|(.)/gs),
    ([, escaped, not, set, plain]) => {
      if (plain === "*") return undefined;
      if (set === undefined) return (character: string) => plain === "?" || character === (escaped ?? plain);
      const ranges = Array.from(set.matchAll(/\\(.)|(.)-(.)|(.)/gs), ([, one, from, to, other]) =>
        [from ?? one ?? other!, to ?? one ?? other!].sort(),
      );
      return (character: string) =>
        ranges.some(([low, high]) => low! <= character && character <= high!) !== (not === "^");
    },
  );
  return (text) => {
    let part = 0;
    /**
     * The position of the last `*`, and of the text after its match. On a mismatch, only that `*` needs to backtrack.
     */
    let star = -1;
    let afterStar = 0;
    for (let at = 0; at < text.length;) {
      if (part < parts.length && !parts[part]) [star, afterStar] = [part++, at];
      else if (parts[part]?.(text[at]!)) [part, at] = [part + 1, at + 1];
      else if (star < 0) return false;
      else [part, at] = [star + 1, ++afterStar];
    }
    while (part < parts.length && !parts[part]) part += 1;
    return part === parts.length;
  };
}
