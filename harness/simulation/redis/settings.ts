const NUMBER = /^-?\d+$/;
const YES_OR_NO = /^(yes|no)$/;

/**
 * A configuration directive's default value, and the pattern of values that CONFIG SET accepts. Without a pattern, it
 * is read-only.
 */
type Directive = readonly [value: string, form?: RegExp];

/** The configuration directives that affect the simulated server's behaviour. */
export const ACTIVE_DIRECTIVES: Readonly<Record<string, Directive>> = {
  databases: ["16"],
  maxclients: ["10000", NUMBER],
  maxmemory: ["0", /^\d+([kmg]b?)?$/i],
  "maxmemory-policy": ["noeviction", /^(noeviction|volatile-ttl|(volatile|allkeys)-(lru|lfu|random))$/],
  "min-replicas-to-write": ["0", NUMBER],
  "notify-keyspace-events": ["", /^[Ag$lshzxetdnKEm]*$/],
  "replica-read-only": ["yes", YES_OR_NO],
  "stream-node-max-entries": ["100", NUMBER],
};

/**
 * Configuration directives about memory layout, disks and the event loop. The simulated Redis stores their values, but
 * ignores them.
 */
export const IDLE_DIRECTIVES: Readonly<Record<string, Directive>> = {
  appendfsync: ["everysec", /^(always|everysec|no)$/],
  appendonly: ["no", YES_OR_NO],
  "busy-reply-threshold": ["5000", NUMBER],
  "cluster-enabled": ["no"],
  "hash-max-listpack-entries": ["128", NUMBER],
  "hash-max-listpack-value": ["64", NUMBER],
  hz: ["10", NUMBER],
  "list-compress-depth": ["0", NUMBER],
  "list-max-listpack-size": ["-2", NUMBER],
  "proto-max-bulk-len": ["536870912"],
  save: ["", /^[\d ]*$/],
  "set-max-intset-entries": ["512", NUMBER],
  timeout: ["0"],
  "zset-max-listpack-entries": ["128", NUMBER],
  "zset-max-listpack-value": ["64", NUMBER],
};

export const DIRECTIVES = new Map(Object.entries({ ...ACTIVE_DIRECTIVES, ...IDLE_DIRECTIVES }));

/** Maps a legacy directive name, which Redis still accepts, to its current name. */
export const currentName = (name: string): string =>
  name
    .toLowerCase()
    .replace("ziplist", "listpack")
    .replace("slave", "replica")
    .replace("lua-time-limit", "busy-reply-threshold");

/** A value as CONFIG GET shows it. */
export function normalValue(name: string, value: string): string {
  if (name === "maxmemory") {
    const [, amount, unit, binary] = /^(\d+)([kmg]?)(b?)$/.exec(value.toLowerCase())!;
    return String(Number(amount) * (binary ? 1024 : 1000) ** (unit ? "kmg".indexOf(unit) + 1 : 0));
  }
  if (name !== "notify-keyspace-events") return value;
  const chosen = (letters: string) => [...letters].filter((letter) => value.includes(letter)).join("");
  return (value.includes("A") || chosen(ALL_EVENTS) === ALL_EVENTS ? "A" : chosen(ALL_EVENTS)) + chosen("nKEm");
}

const ALL_EVENTS = "g$lshzxetd";

/** The letter of each class of keyspace notifications, with its events. */
const EVENT_CLASSES = Object.entries({
  g: /^(del|expire|persist|(rename|move|copy)_.*)$/,
  $: /^(set|incr|append)/,
  x: /^expired/,
  e: /^evicted/,
  n: /^new/,
  l: /^([lr]|sortstore)/,
  s: /^s/,
  h: /^h/,
  z: /^z/,
  t: /^x/,
});

/** Whether this value of `notify-keyspace-events` asks for the event. */
export function isNotified(setting: string, event: string): boolean {
  const [letter] = EVENT_CLASSES.find(([, events]) => events.test(event))!;
  return setting.replace("A", () => ALL_EVENTS).includes(letter);
}
