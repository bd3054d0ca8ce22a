import type { CommandDetail, HistoryEvent, TraceDetail } from "../contracts/history.ts";
import { isScript } from "../redis/commands.ts";

/** The events of a command trace, told apart by `detail.kind`. */
export type TraceEvent = Omit<HistoryEvent, "op" | "detail"> & { op: "trace"; detail: TraceDetail };
export type CommandEvent = TraceEvent & { detail: CommandDetail };

export const isCommandEvent = (event: HistoryEvent): event is CommandEvent => event.detail?.kind === "command";

/** True for a command that a worker sent directly. Commands from a Lua script or from fault injection are excluded. */
export const isDirectClientCommand = (event: HistoryEvent): event is CommandEvent =>
  isCommandEvent(event) && event.detail.client !== "lua" && event.detail.client !== "fault";

/**
 * Lists the arguments that may contain a lock token: those of the command and of its calling script, except the key.
 */
export function listNonKeyArguments({ command, args, scriptArgs = [], physicalKey }: CommandDetail): string[] {
  const own = isScript(command) ? args.slice(2) : args;
  return [...own, ...scriptArgs].filter((word) => word !== physicalKey);
}

/** The minimum length for matching a lock token as a substring. A shorter one could match by chance. */
const MIN_TOKEN_LENGTH = 8;

export const mayBeToken = (text: string): boolean => text.length >= MIN_TOKEN_LENGTH && !/^\d+$/.test(text);

/**
 * True if two texts name the same holder: they are equal, or a value such as `token:expiry` or JSON contains the token.
 */
export function isSameToken(one: string, other: string): boolean {
  if (one === other) return true;
  const [long, short] = one.length > other.length ? [one, other] : [other, one];
  return mayBeToken(short) && containsWord(long, short);
}

/**
 * True if the text has the word, and not only as a part of a longer one: `lock:k1` has `k1`, and `lock:k10` has not.
 */
export function containsWord(text: string, word: string): boolean {
  const splitsWord = (at: number) => at > 0 && /^[a-z0-9]{2}$/i.test(text.slice(at - 1, at + 1));
  for (let at = text.indexOf(word); at >= 0; at = text.indexOf(word, at + 1)) {
    if (!splitsWord(at) && !splitsWord(at + word.length)) return true;
  }
  return false;
}
