/** Characters of context to show before the first difference. */
const CONTEXT = 24;

/**
 * Replaces the common prefix of two printed values with `…` if truncation at `limit` would hide their difference. Words
 * before a value are kept, as in `fra shows […3, 4]`.
 */
export function elideCommonPrefix(one: string, other: string, limit: number): [string, string] {
  if (Math.max(one.length, other.length) <= limit) return [one, other];
  const [start, otherStart] = [findValue(one), findValue(other)];
  let common = 0;
  while (start + common < one.length && one[start + common] === other[otherStart + common]) common++;
  const isInSight = Math.max(start, otherStart) + common + CONTEXT <= limit;
  if (isInSight || common <= CONTEXT) return [one, other];
  const skip = (text: string, from: number) =>
    `${text.slice(0, from)}…${text.slice(from + common - CONTEXT).replace(/^[\udc00-\udfff]/, "")}`;
  return [skip(one, start), skip(other, otherStart)];
}

/** Finds where the content of a printed value starts: after the first bracket or quote, or else at 0. */
const findValue = (text: string): number => text.search(/[[{"]/) + 1;
