// Guesses the arguments of the user's lock functions, in order to suggest a `--call` expression. The guesses only set
// the order of attempts: an expression is suggested once it has worked.
import { type FunctionParameter, parameterNamed, readVariableUses } from "./parameters.ts";

export interface ArgumentGuessContext {
  /** The lock file's source text, including its type annotations. */
  source: string;
  /** The `--call` placeholders that may be passed to the function. `name` and `work` are each passed at most once. */
  offers: readonly ("name" | "work" | "ttl")[];
  /** Candidate expressions for the owner token, the likeliest first. */
  tokens: readonly string[];
  /** Expressions that build a parameter's value from the project's own classes, by the parameter's name. */
  dependencies?: ReadonlyMap<string, string[]>;
  /**
   * When guessing a release function's arguments: the fields of the object that acquire returned. A parameter with a
   * field's name gets that field.
   */
  grantFields?: readonly string[];
}

/** What a parameter means, by its name in snake case. The first match counts. */
const MEANINGS = [
  ["listener", /^on_(?!(lock_)?acquired?$|locked$)|error/],
  ["signal", /signal$/],
  ["keyBuilder", /^(get|make|build|to)_\w*key$|key_(fn|builder)$/],
  ["url", /(^|_)(redis|connection)_(url|uri|string)$/],
  [
    "work",
    /^(f|cb|run|runner|until|op|exec\w*)$|callback|work$|job$|task$|handler|action$|routine|operation$|critical|body|fn$|func(tion)?$|while_/,
  ],
  ["stub", /^log$|logg(er|ing)(_\w+)?$|(metrics|tracer|telemetry|emitter)(_service)?$/],
  ["config", /(config|env|environment)_service$/],
  ["options", /(opts|options?|settings|config|cfg|params|args|input|deps)$/],
  ["delay", /delay|interval|jitter|backoff|poll|sleep|(retry|renew|heartbeat|extend)\w*_(ms|time)$/],
  ["count", /retr|attempt|tries/],
  ["time", /ttl|expir|(^|_)lease|duration|time|wait|(^|_)(ms|ex|px|sec|secs|seconds|millis\w*)$/],
  [
    "token",
    /token|owner|holder|val(ue)?$|identi|nonce|uuid|secret|(lock|instance|request|worker|client)_id$|^(lock_)?handle$|^lock$/,
  ],
  ["prefix", /prefix|namespace|^type$|scope/],
  ["name", /key|name|resource|(^|_)id$/],
  ["redlock", /redlock/],
  ["client", /redis|valkey|client|conn|cache|store|^(r|db|kv)$/],
] as const;

type Meaning = (typeof MEANINGS)[number][0];

export function guessParameterRole({ name, isCalled, members }: FunctionParameter): Meaning | undefined {
  const words = name
    .replace(/(?<=[a-z])(?=[A-Z])/g, "_")
    .replace(/^_+/, "")
    .toLowerCase();
  if (name === "") return "options";
  const byName = MEANINGS.find(([, pattern]) => pattern.test(words))?.[0];
  if (byName || isCalled) return byName ?? "work";
  // A context or an application object carries the client, as in `ctx.redis`.
  return members.some((member) => guessParameterRole(member) === "client") ? "options" : undefined;
}

const NOTHING = "undefined";
export const SOME_TEXT = '"test"';
const EMPTY_FUNCTIONS = ["() => {}", "async () => {}"];
const MAX_GUESSES = 24;
const MAX_GUESSES_WITH_LABEL = 4;

/** Picks one item of each list. The combinations with the earliest items come first. */
function combine(lists: readonly string[][]): string[][] {
  let combinations = [{ items: [] as string[], cost: 0 }];
  for (const list of lists) {
    combinations = combinations
      .flatMap(({ items, cost }) =>
        [...new Set(list)].map((item, index) => ({ items: [...items, item], cost: cost + index })),
      )
      .filter(({ items }) => items.filter((item) => /\bttl(Ms|Seconds)\b(?!:)/.test(item)).length <= 1)
      .sort((a, b) => a.cost - b.cost)
      .slice(0, MAX_GUESSES);
  }
  return combinations.map(({ items }) => items);
}

/** Replaces each options object in a parameter list with its members. */
export const flattenParameters = (parameters: readonly FunctionParameter[]): FunctionParameter[] =>
  parameters.flatMap((parameter) =>
    guessParameterRole(parameter) === "options" ? flattenParameters(parameter.members) : [parameter],
  );

/** Guesses argument lists for a lock function, such as `redis, name, ttlMs, work`, the likeliest first. */
export function guessArguments(given: readonly FunctionParameter[], situation: ArgumentGuessContext): string[] {
  const withLabel = guessArgumentLists(given, situation, true).slice(0, MAX_GUESSES_WITH_LABEL);
  return [...new Set([...guessArgumentLists(given, situation, false), ...withLabel])];
}

/** @param isNameALabel true to pass a constant instead of the lock's name, as a lock with a fixed key needs */
function guessArgumentLists(
  given: readonly FunctionParameter[],
  situation: ArgumentGuessContext,
  isNameALabel: boolean,
): string[] {
  const { source, offers, tokens, dependencies, grantFields = [] } = situation;
  const parameters = given.map((parameter) => withDeclaredMembers(parameter, source));
  const all = flattenParameters(parameters);
  const isOptional = ({ name, hasDefault }: FunctionParameter) =>
    hasDefault || new RegExp(String.raw`\b${name}\?:`).test(source);
  const find = (meaning: Meaning | undefined) =>
    all.find((one) => guessParameterRole(one) === meaning && !grantFields.includes(one.name));
  const callbacks = all.filter((one) => one.isCalled && guessParameterRole(one) === "work");
  const isNamedLikeWork = (one: FunctionParameter): boolean => guessParameterRole(parameterNamed(one.name)) === "work";
  const work = offers.includes("work") && (callbacks.find(isNamedLikeWork) ?? callbacks[0] ?? find("work"));
  // A parameter named `job` or `task` that is not the work callback is taken to be the lock name.
  const job = all.find((one) => guessParameterRole(one) === "work" && one !== work && !one.isCalled);
  const name = offers.includes("name") && (find("name") ?? find(undefined) ?? job ?? find("prefix") ?? find("token"));
  // For a release function, also try the owner token for other parameters, because it may have any name, such as
  // `session` or `lease`.
  const handles = situation.grantFields ? tokens : [];

  function guess(parameter: FunctionParameter): string[] {
    if (parameter === work) return ["work"];
    // Whatever its name suggests, a parameter that the function calls may be a hook that has nothing to do in a test.
    return [...guessByRole(parameter), ...(parameter.isCalled ? EMPTY_FUNCTIONS : [])];
  }

  function guessByRole(parameter: FunctionParameter): string[] {
    if (grantFields.includes(parameter.name)) return [`lock.${parameter.name}`, "name"];
    const meaning = guessParameterRole(parameter);
    const shapes = /[^s]s$/.test(parameter.name) ? ["[name]", "name"] : ["name", "[name]"];
    if (parameter === name) {
      if (isNameALabel) return [findLiteralOfType(parameter.name, source) ?? SOME_TEXT];
      const fields = [...parameter.members.map((member) => member.name), "id", "path"].map(
        (field) => `{ ${field}: name }`,
      );
      const isHandle = meaning !== "name" && !offers.includes("ttl");
      return [...(isHandle ? tokens : []), ...shapes, ...fields];
    }
    const required = (value: string) => (isOptional(parameter) ? [NOTHING, value] : [value]);
    const built = dependencies?.get(parameter.name) ?? [];
    switch (meaning) {
      case "time":
        return [...guessTime(parameter.name, offers.includes("ttl"), isOptional(parameter)), ...handles];
      case "token":
        // Try omitting an optional token first, so that the lock's own token generation is tested.
        return isOptional(parameter) && tokens[0] === "token" && offers.includes("ttl")
          ? [NOTHING, ...tokens]
          : [...tokens];
      case "client":
        return [
          ...(isOptional(parameter) ? [NOTHING] : []),
          ...built,
          ...guessClient(parameter, source, built.length > 0),
        ];
      case "redlock":
        return [...built, "new Redlock([redis])"];
      case "config":
        return [...built, "config"];
      case "options":
        return parameter.members.some((member) => /^get(OrThrow)?$/.test(member.name))
          ? ["config"]
          : [...built, ...guessObject(parameter)];
      case "url":
        return required("process.env.REDIS_URL");
      case "keyBuilder":
        return required('(...parts) => parts.join(":")');
      case "delay":
        return required("100");
      case "count":
        return required("3");
      case "listener":
        return required("(error) => error").slice(0, 1);
      case "signal":
        return [NOTHING, "AbortSignal.any([])"];
      case "name":
        // Also try the lock's key for a second name-like parameter, because the first may be only a label, as in
        // `lock(name, resources, work)`.
        return [...built, required(SOME_TEXT)[0]!, ...(name ? shapes : []), ...handles];
      case "work":
        // A required callback may be called only if the lock is busy, so a trial run without it would prove nothing.
        return parameter.isCalled && !isOptional(parameter) ? EMPTY_FUNCTIONS : [NOTHING, SOME_TEXT];
      case "stub":
        return required("stub");
      default: {
        const [filler] = required(dependencies && meaning === undefined ? "stub" : SOME_TEXT);
        return [...built, filler!, ...handles];
      }
    }
  }

  function guessObject(parameter: FunctionParameter): string[] {
    // If the options object is optional, so is each of its members.
    const members = parameter.members.map((member) =>
      Object.assign(member, { hasDefault: member.hasDefault || parameter.hasDefault }),
    );
    return combine(members.map(guess)).map((values) => {
      const fields = members.flatMap(({ name: key }, index) => {
        const value = values[index];
        return value === NOTHING ? [] : [value === key ? key : `${key}: ${value}`];
      });
      if (fields.length > 0) return `{ ${fields.join(", ")} }`;
      return isOptional(parameter) ? NOTHING : "{}";
    });
  }

  return combine(parameters.map(guess)).map((values) =>
    values.slice(0, values.findLastIndex((value) => value !== NOTHING) + 1).join(", "),
  );
}

/**
 * Adds the members from an options parameter's declared type, because a function may forward its options without
 * reading them.
 */
function withDeclaredMembers(parameter: FunctionParameter, source: string): FunctionParameter {
  if (guessParameterRole(parameter) !== "options" || parameter.name === "") return parameter;
  const type = findTypeName(parameter.name, source);
  const body = new RegExp(String.raw`(?:interface|type) ${type}\b[^{;]*\{([^}]*)`).exec(source)?.[1] ?? "";
  const declared = [...body.matchAll(/(?:^|;)\s*(?:readonly )?(\w+)\??:/gm)]
    .map(([, name]) => parameterNamed(name!))
    .filter(({ name }) => !parameter.members.some((member) => member.name === name));
  return { ...parameter, members: [...parameter.members, ...declared] };
}

export const findTypeName = (variable: string, source: string): string | undefined =>
  new RegExp(String.raw`\b${variable}[?!]?: *(?:Partial<|Readonly<)?([A-Z]\w*)`).exec(source)?.[1];

/**
 * Finds the first string of a variable's union type, such as `"dump" | "restore"`, whether it is written in place or
 * has a name.
 */
function findLiteralOfType(variable: string, source: string): string | undefined {
  const declaration = String.raw`(?:\b${variable}\??:|\btype ${findTypeName(variable, source)} =)`;
  const literal = new RegExp(String.raw`${declaration}[\s|]*["']([\w .:/-]+)["']`).exec(source)?.[1];
  return literal && JSON.stringify(literal);
}

/** Guesses values for a duration parameter, which may be the TTL in seconds or milliseconds, or an acquire timeout. */
function guessTime(name: string, mayBeTtl: boolean, isOptional: boolean): string[] {
  if (/min(ute)?s$/i.test(name)) return [isOptional ? NOTHING : "1"];
  const isInSeconds = /sec(ond)?s?$/i.test(name);
  const ttls = isInSeconds ? ["ttlSeconds", "ttlMs"] : ["ttlMs", "ttlSeconds"];
  const fixed = isInSeconds ? ["30", "300"] : ["30000", "300000"];
  return [...(mayBeTtl && !/wait|acqui/i.test(name) ? ttls : []), ...(isOptional ? [NOTHING] : []), ...fixed];
}

/**
 * Guesses values for a parameter that is a Redis client, or a service that provides one.
 * @param isOwnClass true if its type is a class in the project. A raw client would only seem to fit, since its `set`
 * takes other options
 */
function guessClient(parameter: FunctionParameter, source: string, isOwnClass: boolean): string[] {
  const { name, isCalled } = parameter;
  const services = [
    writeService(parameter, () => "redis"),
    // The client may be one level deeper, as in `cache.store.client`.
    writeService(parameter, (member) => writeService(readVariableUses(member, source), () => "redis") ?? "redis"),
  ].filter((service) => service !== undefined);
  if (isCalled || /^(get|create)/.test(name)) return ["() => redis", "async () => redis", "redis"];
  const shapes = /(clients|array|nodes)$/i.test(name) ? ["[redis]", "redis"] : ["redis", "[redis]"];
  return [...services, ...(isOwnClass ? [] : shapes)];
}

/**
 * Generates the source of a stub service that provides the Redis client, such as `{ getClient: () => redis }`.
 * Undefined if the lock uses no such accessor.
 */
function writeService({ members }: FunctionParameter, writeValue: (member: string) => string): string | undefined {
  const accessors = members
    .filter((member) => guessParameterRole(member) === "client" || /^get(OrThrow|OrNil|Instance)$/.test(member.name))
    .filter((member) => !/^(is|(dis)?connect$)/.test(member.name))
    .map(({ name, isCalled }) => `${name}: ${isCalled ? "() => redis" : writeValue(name)}`);
  return accessors.length > 0 ? `{ ${accessors.join(", ")} }` : undefined;
}
