import type { FaultDescription, FaultEffects, FaultParameter, FaultParameters } from "../../../contracts/fault.ts";
import { REFERENCE_WORD, readExpiry } from "../../../redis/commands.ts";
import { BUSY, LOADING, OUT_OF_MEMORY, READ_ONLY } from "../../../redis/error-replies.ts";
import { globMatcher } from "../../../redis/glob.ts";
import type { CommandWatch } from "../../fault.ts";
import { delayParameters, randomDelays } from "../delay-distribution.ts";
import {
  type CommandAction,
  longLatencyMs,
  networkFault,
  numberParameter,
  type ProxyBehaviour,
  type ReplyAction,
  textParameter,
} from "../network-fault.ts";
import type { Command } from "../resp/command.ts";

const untilOver = Number.POSITIVE_INFINITY;

/** The parameters by which a fault selects commands. */
const commandParameters = {
  command: {
    type: "string",
    summary:
      "The Redis command to match, with any required arguments, such as 'SET NX'. Separate alternatives with |. EVAL also matches EVALSHA. Default: any command",
  },
  key: { type: "string", summary: "Glob pattern, such as lock:*, that at least one of the command's keys must match" },
  script: {
    type: "string",
    summary:
      "Case-insensitive text that the Lua script must contain, such as pexpire. Applies to EVAL, and to EVALSHA of a previously seen script",
  },
  probability: { type: "probability", summary: "Fraction of the matching commands to affect", default: "1" },
  nth: {
    type: "integer",
    summary: "Affect only the nth matching command, counted over all targets; 0 affects every match",
    default: "0",
    min: 0,
  },
} as const satisfies Record<string, FaultParameter>;

interface CommandFault extends Pick<FaultDescription, "name" | "summary"> {
  /** The fault's parameters in addition to `commandParameters`. */
  parameters?: FaultDescription["parameters"];
  pattern: FaultDescription["style"]["pattern"];
  effects(parameters: FaultParameters): FaultEffects;
  /** Called once per connection. The returned function supplies the action for each matching command. */
  prepareAction(parameters: FaultParameters, random: () => number): () => CommandAction;
}

/** Defines a network fault that acts only on the Redis commands that its parameters match. */
function commandFault({ name, summary, parameters, pattern, effects, prepareAction }: CommandFault) {
  return networkFault({
    name,
    summary,
    parameters: { ...commandParameters, ...parameters },
    readsCommands: true,
    style: { colour: "network", pattern },
    effects,
    prepare(given) {
      const selects = commandSelector(given);
      return ({ random }) => {
        const nextAction = prepareAction(given, random);
        return { command: (command) => (selects(command, random) ? nextAction() : undefined) };
      };
    },
  });
}

/**
 * Redis executes the command, but the connection is reset before the reply arrives. This exposes clients that resend
 * automatically.
 */
export const resetAfterApply = commandFault({
  name: "reset-after-apply",
  summary: "Redis executes the command, but the connection is reset before the reply arrives",
  pattern: "cross",
  effects: () => ({ link: "interrupted" }),
  prepareAction: () => () => ({ kind: "reset-at-reply" }),
});

/** Defines a fault in which Redis executes the command, but its reply and those behind it are delayed. */
function lateReplyFault({
  longestDelayMs,
  delays,
  ...fault
}: Omit<CommandFault, "pattern" | "effects" | "prepareAction"> & {
  longestDelayMs(parameters: FaultParameters): number;
  delays(parameters: FaultParameters, random: () => number): () => number;
}) {
  return commandFault({
    ...fault,
    pattern: "dots",
    effects: (parameters) =>
      effectsIfLongDelay(longestDelayMs(parameters), { link: "interrupted", holdsReplies: true }),
    prepareAction(parameters, random) {
      const nextDelayMs = delays(parameters, random);
      return () => ({ kind: "delay-reply", ms: nextDelayMs() });
    },
  });
}

export const delayReply = lateReplyFault({
  name: "delay-reply",
  summary: "The replies to some commands arrive late; later replies on the connection wait, too",
  parameters: {
    base: { type: "duration", summary: "The delay, or the minimum delay if p99 is set", required: true, min: 0 },
    ...delayParameters,
  },
  longestDelayMs: (parameters) =>
    Math.max(...["base", "jitter", "p99"].map((name) => numberParameter(parameters, name, 0))),
  delays: randomDelays,
});

/**
 * Delays a command's reply, so that other clients see the command's effect before its sender knows that it succeeded.
 */
export const pauseBetween = lateReplyFault({
  name: "pause-between",
  summary: "Redis executes the command, but its reply is delayed",
  parameters: {
    pause: { type: "duration", summary: "How long the reply is delayed. Default: until the fault ends", min: 0 },
  },
  longestDelayMs: pauseOf,
  delays: (parameters) => () => pauseOf(parameters),
});

function pauseOf(parameters: FaultParameters): number {
  return numberParameter(parameters, "pause", untilOver);
}

/** Delays a command on its way to Redis. For example, a lock's DEL may then arrive after the lease has expired. */
export const delayRequest = commandFault({
  name: "delay-request",
  summary: "A command reaches the node late; later commands on the connection wait too",
  parameters: {
    delay: { type: "duration", summary: "How long the command is delayed. Default: until the fault ends", min: 0 },
  },
  pattern: "dots",
  effects: (parameters) => effectsIfLongDelay(numberParameter(parameters, "delay", untilOver), { link: "interrupted" }),
  prepareAction: (parameters) => () => ({ kind: "delay-request", ms: numberParameter(parameters, "delay", untilOver) }),
});

/**
 * Drops a command's reply. All later replies on the connection are dropped too, because a TCP stream cannot have gaps.
 */
export const loseReply = commandFault({
  name: "lose-reply",
  summary: "The reply to a command and all later replies are lost; its connection is reset when the fault is over",
  pattern: "cross",
  effects: () => ({ link: "interrupted", holdsReplies: true }),
  prepareAction: () => () => ({ kind: "lose-reply" }),
});

export const loseRequest = commandFault({
  name: "lose-request",
  summary: "A command and all later commands are lost; its connection is reset when the fault is over",
  pattern: "cross",
  effects: () => ({ link: "interrupted" }),
  prepareAction: () => () => ({ kind: "lose-request" }),
});

/**
 * Rejects a command with an error reply. Inside MULTI, this also aborts the transaction, as an error from Redis would.
 */
export const errorReply = commandFault({
  name: "error-reply",
  summary: "A command is not forwarded; the client gets an error reply instead",
  parameters: {
    error: {
      type: "string",
      summary: "READONLY, OOM, LOADING, TRYAGAIN, MISCONF, BUSY, CLUSTERDOWN, or the whole text of an error",
      default: "READONLY",
    },
  },
  pattern: "dots",
  effects: (parameters) => ({ link: "interrupted", hitsOneCommand: Number(parameters.nth) > 0 }),
  prepareAction(parameters) {
    const bytes = Buffer.from(`-${errorText(String(parameters.error))}\r\n`);
    return () => ({ kind: "answer", bytes });
  },
});

function errorText(given: string): string {
  const text = given.replace(/^-/, "").replaceAll(/[\r\n]+/g, " ");
  return redisErrors[text.toUpperCase()] ?? (text.includes(" ") ? text : `${text} injected`);
}

/** The exact error messages of Redis 7, by error prefix. */
export const redisErrors: Readonly<Record<string, string>> = {
  READONLY: READ_ONLY,
  OOM: OUT_OF_MEMORY,
  LOADING,
  TRYAGAIN: "TRYAGAIN Multiple keys request during rehashing of slot",
  MISCONF:
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. Commands that may modify the data set are disabled, because this instance is configured to report errors during writes if RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the RDB error.",
  BUSY,
  CLUSTERDOWN: "CLUSTERDOWN The cluster is down",
};

/**
 * Sends a command to Redis twice, and gives the client only the first reply. Commands in a transaction are never
 * duplicated, nor are those that change the connection's state, such as SUBSCRIBE, MULTI, CLIENT and HELLO.
 */
export const duplicate = commandFault({
  name: "duplicate",
  summary: "A command reaches the node twice; its second reply is dropped",
  pattern: "dots",
  effects: () => ({}),
  prepareAction: () => () => ({ kind: "duplicate" }),
});

/**
 * Returns `effects`, such as an interrupted link, only for a long delay. The property checks excuse failures during a
 * fault's effects, and a short delay is no excuse.
 */
const effectsIfLongDelay = (delayMs: number, effects: FaultEffects): FaultEffects =>
  delayMs >= longLatencyMs ? effects : {};

/**
 * Selects the commands that a fault affects. With `nth`, the matching commands of all connections are counted together.
 */
function commandSelector(parameters: FaultParameters): (command: Command, random: () => number) => boolean {
  const matches = commandMatcher(parameters);
  const probability = Number(parameters.probability);
  const nth = Number(parameters.nth);
  let count = 0;
  return (command, random) => {
    if (!matches(command) || (probability < 1 && random() >= probability)) return false;
    count++;
    return nth === 0 || count === nth;
  };
}

/** Tests whether a command matches the parameters `command`, `key` and `script`. */
function commandMatcher(parameters: FaultParameters): (command: Command) => boolean {
  const forms = textParameter(parameters, "command", "")
    .split("|")
    .map((form) => form.trim())
    .filter((form) => form !== "" && form !== "*")
    .map(formMatcher);
  const script = textParameter(parameters, "script", "").toLowerCase();
  const pattern = textParameter(parameters, "key", "");
  const matchesKey = globMatcher(pattern);
  return (command) =>
    !isReference(command) &&
    (forms.length === 0 || forms.some((matches) => matches(command))) &&
    (script === "" || (command.scriptText?.toLowerCase().includes(script) ?? false)) &&
    (pattern === "" || command.keys.some(matchesKey));
}

/**
 * Recognizes the PING with which Holdfast measures baseline latency. It must not count towards a fault's `nth` command,
 * or trigger a fault.
 */
const isReference = (command: Command): boolean => command.name === "PING" && command.hasWord(REFERENCE_WORD);

/**
 * Matches commands against a pattern such as `SET NX`: a command name, followed by words that must be among the
 * arguments.
 */
function formMatcher(form: string): (command: Command) => boolean {
  const [name = "", ...words] = form.toUpperCase().split(/\s+/);
  const names = scriptCommands.get(name) ?? [name];
  return (command) => names.includes(command.name) && words.every((word) => command.hasWord(word));
}

/** The command variants that a fault's `command=EVAL` or `command=FCALL` also matches. */
export const scriptCommands = new Map([
  ["EVAL", ["EVAL", "EVALSHA", "EVAL_RO", "EVALSHA_RO"]],
  ["FCALL", ["FCALL", "FCALL_RO"]],
]);

/**
 * Notifies the parent process once Redis has executed the nth matching command, so that a fault can start at that
 * moment.
 *
 * With `holdsReplies`, the replies to that command and to later matching ones are withheld until the watch ends. The
 * fault is then active before the client continues.
 */
export const commandWatchBehaviour = ({
  command = "",
  key = "",
  nth,
  holdsReplies,
  extension,
}: CommandWatch): ProxyBehaviour => ({
  prepare() {
    const matches = commandMatcher({ command, key });
    const isExtension = extension ? extensionRecognizer() : () => true;
    let count = 0;
    let heldSource: string | undefined;
    return (link) => {
      // A killed worker's replacement connects under the same source name, and its replies must not be held.
      const isLaterConnection = heldSource !== undefined;
      return {
        command(command): ReplyAction | undefined {
          if (!matches(command) || !isExtension(link, command)) return undefined;
          count++;
          if (count === nth) {
            if (holdsReplies) heldSource = link.source;
            return { kind: "delay-reply", ms: holdsReplies ? untilOver : 0, onArrival: () => link.reportCommand() };
          }
          const isHeld = heldSource === link.source && !isLaterConnection;
          return isHeld ? { kind: "delay-reply", ms: untilOver } : undefined;
        },
      };
    };
  },
});

/** The state that is tracked per client and key, to recognize lock renewals. */
interface KnownKey {
  /**
   * The node to which the client first sent this key. Only renewals there count, so that renewing on five nodes counts
   * once.
   */
  node: string;
  /** The arguments sent with this key that may be the lock's owner token. */
  words: Set<string>;
  /** Whether the client has set a TTL on the key. */
  expires: boolean;
}

/**
 * Recognizes the commands that renew a lock. A renewal sets a key's TTL, and carries a token that the same client has
 * sent with that key before. A PEXPIRE without a token also counts, if the client has set that key's TTL before.
 */
export function extensionRecognizer(): (link: { source: string; node: string }, command: Command) => boolean {
  const known = new Map<string, KnownKey>();
  return ({ source, node }, command) => {
    const [key] = command.keys;
    if (key === undefined) return false;
    const id = `${source} ${key}`;
    if (command.name === "DEL" || command.name === "UNLINK") {
      known.delete(id);
      return false;
    }
    if (known.size > maxKeys) known.clear();
    const entry = known.get(id) ?? { node, words: new Set(), expires: false };
    known.set(id, entry);
    const words = possibleTokens(command, key);
    const expires = setsExpiry(command);
    const extendsExpiry = expires && !onlyIfAbsent(command);
    const isRepeated = words.some((word) => entry.words.has(word)) || (bareExpiry.has(command.name) && entry.expires);
    for (const word of words) entry.words.add(word);
    entry.expires ||= expires;
    return extendsExpiry && isRepeated && entry.node === node;
  };
}

const maxKeys = 100_000;
const bareExpiry: ReadonlySet<string> = new Set(["PEXPIRE", "EXPIRE", "PEXPIREAT", "EXPIREAT"]);

function setsExpiry({ name, words, scriptText }: Command): boolean {
  // The proxy cannot see what a script executes, so guess from its Lua source whether it sets a TTL.
  if (scriptText !== undefined) return /expire|['"](px|ex)['"]/i.test(scriptText);
  return readExpiry(name, words.slice(1).map(String)) !== undefined;
}

/**
 * Whether a command or script sets its key only if it is absent (NX). Such a command acquires a lock, and is not a
 * renewal.
 */
function onlyIfAbsent(command: Command): boolean {
  if (command.name === "SET") return command.hasWord("NX");
  return /['"]nx['"]|setnx/i.test(command.scriptText ?? "");
}

/**
 * Lists the arguments that could be a lock's owner token: at least eight characters long, and not the key, a number or
 * the script.
 */
function possibleTokens(command: Command, key: string): string[] {
  const from = command.scriptText === undefined ? 1 : 2;
  return command.words
    .slice(from)
    .map((word) => word.toString("latin1"))
    .filter((word) => word.length >= 8 && word !== key && !/^\d+$/.test(word));
}
