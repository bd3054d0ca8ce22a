import { isMap, isScalar, isSeq, LineCounter, type Node, parseDocument } from "yaml";
import { UsageError } from "../../core/errors.ts";
import { type FaultEntry, parseEntries, planError, type Source, type Token, tokenAt } from "./parse.ts";

/**
 * Parses a fault plan in YAML or JSON: a list, either at the top level or under `faults`. Each element is a string in
 * the plan language, or a map such as `{name: redis-pause, every: 10s, for: 2s}`. Throws a `UsageError` with the
 * position in the file.
 */
export function parseStructured(source: Source): FaultEntry[] {
  const lines = new LineCounter();
  const document = parseDocument(withoutJsonComments(source.text), { lineCounter: lines });
  const [error] = document.errors;
  if (error) {
    const { line, col } = lines.linePos(error.pos[0]);
    const reason = error.message.split("\n")[0]?.replace(/ at line \d+, column \d+:?$/, "") ?? "";
    throw new UsageError(`${source.name}:${line}:${col}: it is neither YAML nor JSON: ${reason}`, {
      code: "BAD_FAULT_PLAN",
    });
  }
  const top = document.contents;
  if (top === null || isAbsent(top)) {
    throw new UsageError(`${source.name} is empty. List faults in it, or write --faults none for a run without any.`, {
      code: "BAD_FAULT_PLAN",
    });
  }
  const list = isMap(top) ? faultsOf(top, source) : top;
  if (isScalar(list) && typeof list.value === "string") return entriesIn(list, source);
  if (isMap(list)) return [mapEntry(list, source)];
  if (!isSeq(list)) throw planError(tokenOf(list, source), "expected a list of faults.");
  return list.items.flatMap((item) => {
    if (isScalar(item) && typeof item.value === "string") return entriesIn(item, source);
    if (isMap(item)) return [mapEntry(item, source)];
    throw planError(
      tokenOf(item as Node, source),
      "expected a fault: a string such as redis-pause(for=2s), or a map with a `name` key.",
    );
  });
}

/**
 * Blanks out comments in JSON, which the YAML parser would read as text. Using spaces preserves the columns in error
 * messages.
 */
function withoutJsonComments(text: string): string {
  if (!/^\s*(?:[[{]|\/[/*])/.test(text)) return text;
  return text.replace(/"(?:[^"\\\n]|\\.)*"|'[^'\n]*'|(?<![\w:])(\/\/.*|\/\*[\s\S]*?\*\/)/g, (found, comment) =>
    comment === undefined ? found : found.replace(/./g, " "),
  );
}

type YamlMap = Extract<Node, { items: unknown }> & { get(key: string, keepScalar: true): unknown };

function faultsOf(top: YamlMap, source: Source): Node {
  if (top.get("name", true) !== undefined) return top as unknown as Node;
  const list = top.get("faults", true) as Node | undefined;
  if (!list)
    throw planError(
      tokenOf(top as unknown as Node, source),
      "expected a list of faults, or a map whose `faults` key has that list.",
    );
  for (const { key } of top.items as readonly { key: Node }[]) {
    const stray = tokenOf(key, source);
    if (stray.text !== "faults" && stray.text !== "$schema")
      throw planError(stray, `"${stray.text}" belongs to no fault. Indent it under its fault, or remove it.`);
  }
  return list;
}

/**
 * Parses a YAML string in the fault plan language. Token positions are mapped back to the file, unless the string
 * contains escapes.
 */
function entriesIn(scalar: Node & { value: unknown }, source: Source): FaultEntry[] {
  const text = String(scalar.value);
  const start = source.text.indexOf(text, scalar.range?.[0] ?? 0);
  if (start === -1 || start > (scalar.range?.[1] ?? 0)) return parseEntries({ name: source.name, text });
  const shift = (token: Token): Token => ({ ...token, source, start: token.start + start, end: token.end + start });
  return parseEntries({ name: source.name, text }).map((entry) => ({
    name: shift(entry.name),
    arguments: entry.arguments.map(({ name, value }) => ({ name: shift(name), value: shift(value) })),
  }));
}

function mapEntry(map: Node & { items: readonly unknown[] }, source: Source): FaultEntry {
  let name: Token | undefined;
  const given: { name: Token; value: Token }[] = [];
  for (const pair of map.items as readonly { key: Node; value: Node | null }[]) {
    const key = tokenOf(pair.key, source);
    const value = isAbsent(pair.value) ? undefined : valueAt(pair.value, source);
    if (!value) throw planError(key, `${key.text} has no value.`);
    if (key.text !== "name" && key.text !== "fault") given.push({ name: key, value });
    else if (name) throw planError(key, `this fault is already named ${name.text}. Start another fault with a dash.`);
    else name = value;
  }
  if (!name) throw planError(tokenOf(map, source), "this fault has no name.");
  return { name, arguments: given };
}

const isAbsent = (node: Node | null): node is null => node === null || (isScalar(node) && node.value === null);

/** Converts a parameter's YAML value to a token. A list of targets is joined with `+`, as in the plan language. */
function valueAt(node: Node, source: Source): Token {
  if (isSeq(node))
    return tokenOf(node, source, node.items.map((item) => (isScalar(item) ? String(item.value) : "")).join("+"));
  if (isScalar(node)) return tokenOf(node, source);
  throw planError(tokenOf(node, source), "expected a single value, such as 2s.");
}

function tokenOf(node: Node, source: Source, text?: string): Token {
  const [start, end] = node.range ?? [0, 1];
  return tokenAt(
    source,
    start,
    Math.max(end, start + 1),
    text ?? (isScalar(node) ? scalarText(node.value, source, start, end) : undefined),
  );
}

/** Returns a YAML scalar as text. Numbers are copied from the source as written, so that 1.50 does not become 1.5. */
const scalarText = (value: unknown, source: Source, start: number, end: number): string =>
  typeof value === "string" ? value : source.text.slice(start, end).trim();
