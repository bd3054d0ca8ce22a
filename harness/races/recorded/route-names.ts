// Derives the route of a request from its path and its queries, without knowing the framework.

/**
 * Heuristic for path segments that are ids. A false match merges two routes, whose requests are then distinguished only
 * by their statements.
 */
export const LOOKS_LIKE_ID = /^\d+$|\d.*\d.*\d|^[^-_]{21,}$|^.{41,}$|[@%]/;

export class RouteNames {
  private readonly fixedWords: ReadonlySet<string>;
  private readonly storedNames: readonly string[];
  /**
   * URL paths known to end in a route parameter. Once `/users/ann` is here, `/users/ann/posts` is also recognized as
   * `/users/{}/posts`.
   */
  private readonly valuePaths = new Set<string>();
  /**
   * Computes route names without hints from the source code, because a stored counterexample or known finding may have
   * such a name.
   */
  private readonly withoutHints: RouteNames | undefined;

  /**
   * @param fixedWords URL path segments that are never route parameters
   * @param storedNames request names from the user's stored files, which must keep matching
   */
  constructor(fixedWords: ReadonlySet<string> = new Set(), storedNames: readonly string[] = []) {
    this.fixedWords = fixedWords;
    this.storedNames = storedNames;
    this.withoutHints = storedNames.length > 0 ? new RouteNames() : undefined;
  }

  /**
   * Returns a request's route. `POST /repos/ann/issues/7` becomes `POST /repos/{}/issues/{}` if `ann` appeared in its
   * SQL.
   * @param isValue whether the service sent a path segment to its database
   */
  name(method: string, url: string, isValue?: (part: string) => boolean): string {
    const parts = url.split("?", 1)[0]!.split("/").slice(1);
    let route = "";
    for (const [index, part] of parts.entries()) {
      const path = `${route}/${part}`;
      const isWord = this.fixedWords.has(part) && !/\d/.test(part);
      const isKnown = (LOOKS_LIKE_ID.test(part) && !isWord) || this.valuePaths.has(path);
      const isFixed = index === 0 || part === "" || this.fixedWords.has(part);
      const isUsed = !isKnown && !isFixed && isValue?.(part);
      if (isUsed && index === parts.length - 1) this.valuePaths.add(path);
      route = isKnown || isUsed ? `${route}/{}` : path;
    }
    const names = [`${method} ${route}`, this.withoutHints?.name(method, url, isValue)];
    return (
      names.find((name) => this.storedNames.some((stored) => `${stored} `.includes(`${name} `))) ?? `${method} ${route}`
    );
  }
}
