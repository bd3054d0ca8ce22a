interface ExportedFunction {
  /** `withLock`, `locks.acquire` */
  path: string;
  /** The placeholders for its parameters, without those at the end that mean nothing here. */
  args: string[];
}

/** What a parameter means, by its name. The first match counts. */
const MEANINGS: readonly (readonly [RegExp, string])[] = [
  [/^(fn|f|cb|func|run)$|callback|work|job$|task|handler|action|routine|operation|critical|body|fn$/i, "work"],
  [/retr|wait|delay|interval|attempt/i, "undefined"],
  [/sec(ond)?s?$|[a-z]S$/, "ttlSeconds"],
  [/Sec(ond)?s?$/, "ttlSeconds"],
  [/ttl|expir|lease|duration|timeout|ms$/i, "ttlMs"],
  [/token|owner|value|identifier|^lockId$|^handle$|^lock$/i, "token"],
  [/key|name|resource|id$/i, "name"],
];

const meaningOf = (parameter: string): string =>
  MEANINGS.find(([pattern]) => pattern.test(parameter))?.[1] ?? "undefined";

/** Guesses `--call` from the names of a module's functions and of their parameters. Undefined: nothing looks like a lock. */
export function proposeCall(module: Record<string, unknown>): string | undefined {
  const functions = listFunctions(module);
  const taking = (...needed: string[]) =>
    functions.filter(({ args }) => needed.every((word) => new RegExp(`\\b${word}\\b`).test(args.join())));
  const format = ({ path, args }: ExportedFunction) => `${path}(${args.join(", ")})`;
  const [routine] = taking("name", "work");
  if (routine) return format(routine);
  const named = (pattern: RegExp) => (one: ExportedFunction) => pattern.test(one.path.split(".").at(-1)!);
  const release = functions.find(named(/release|unlock/i));
  const acquire = taking("name").find((one) => one !== release && named(/acquire|obtain|^(try|get)?lock/i)(one));
  if (!acquire || !release) return undefined;
  const returnsToken = release.args.includes("token") && !acquire.args.includes("token");
  return `${returnsToken ? "token = " : ""}${format(acquire)}; ${format(release)}`;
}

function listFunctions(module: Record<string, unknown>): ExportedFunction[] {
  const members = Object.entries(module).flatMap(([name, value]): [string, unknown][] => {
    if (typeof value !== "object" || value === null) return [[name, value]];
    // A client of Redis has hundreds of methods that take a key.
    if ("sendCommand" in value) return [];
    const descriptors = [value, Object.getPrototypeOf(value) ?? {}].flatMap((owner: object) =>
      owner === Object.prototype ? [] : Object.entries(Object.getOwnPropertyDescriptors(owner)),
    );
    return descriptors.map(([member, descriptor]) => [`${name}.${member}`, descriptor.value]);
  });
  return members.flatMap(([path, value]) =>
    typeof value === "function" && !/^class\b/.test(String(value)) ? [{ path, args: guessArgs(String(value)) }] : [],
  );
}

function guessArgs(source: string): string[] {
  const args = splitParameters(source.slice(source.indexOf("(") + 1)).map((parameter) => {
    if (!parameter.startsWith("{")) return meaningOf(nameOf(parameter));
    const keys = splitParameters(parameter.slice(1))
      .map(nameOf)
      .filter((key) => meaningOf(key) !== "undefined");
    const fields = keys.map((key) => (meaningOf(key) === key ? key : `${key}: ${meaningOf(key)}`));
    return fields.length === 0 ? "undefined" : `{ ${fields.join(", ")} }`;
  });
  return args.slice(0, args.findLastIndex((arg) => arg !== "undefined") + 1);
}

const nameOf = (parameter: string): string => /[\w$]+/.exec(parameter)?.[0] ?? "";

/** The items of a list, up to the bracket that closes it. */
function splitParameters(text: string): string[] {
  const items = [""];
  let depth = 0;
  for (const character of text) {
    if ("([{".includes(character)) depth += 1;
    if (")]}".includes(character) && --depth < 0) break;
    if (character === "," && depth === 0) items.push("");
    else items[items.length - 1] += character;
  }
  return items.map((item) => item.trim()).filter((item) => item !== "");
}
