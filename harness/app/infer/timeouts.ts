// Guesses that give a program more time to recover. `--recover-within` replaces them all.
import { duration } from "../../core/words.ts";
import type { Allowance } from "../../program/record/events.ts";
import { readTtlMs } from "../../redis/commands.ts";
import type { Command } from "../record/redis-commands.ts";

/** A fully loaded machine adds this much to the recovery bound. */
const BUSY_MACHINE_MS = 15_000;
/** A longer TTL is rather that of a cache than a lease. */
const MAX_LEASE_MS = 60_000;
const DAY_MS = 86_400_000;

export function allowForBusyMachine(slowdown: number): Allowance | undefined {
  if (slowdown <= 1) return undefined;
  const ms = (slowdown - 1) * BUSY_MACHINE_MS;
  return {
    name: "busy-machine",
    ms,
    evidence: `This machine was overloaded, so the program got ${duration(ms * 1e6)} more.`,
  };
}

export function allowForUnseenTimeout(ms = 0): Allowance | undefined {
  if (ms === 0) return undefined;
  const evidence = `Virtual time does not read the program's timeouts, and lets a job wait for up to ${duration(ms * 1e6)}.`;
  return { name: "unseen-timeout", ms, evidence };
}

/** The longest of these TTLs that may be a lease. */
export function guessLease(ttlsMs: Iterable<number>, longestMs = MAX_LEASE_MS): Allowance | undefined {
  const ms = Math.max(0, ...[...ttlsMs].filter((ttlMs) => ttlMs <= longestMs));
  if (ms === 0) return undefined;
  return {
    name: "lease",
    ms,
    evidence: `A TTL of ${duration(ms * 1e6)} was taken for a lease, for which a job may wait.`,
  };
}

/** The TTL of a key whose name says that it shows a living worker. */
export function guessHeartbeat({ name, args }: Command, nowMs = Date.now()): Allowance | undefined {
  const [key = ""] = args;
  const ms = /alive|heartbeat/i.test(key) ? Math.ceil((readTtlMs(name, args, nowMs) ?? 0) / 1000) * 1000 : 0;
  if (ms <= 0) return undefined;
  const evidence = `By its name, the key ${key} was taken for a heartbeat, for whose TTL of ${duration(ms * 1e6)} a job may wait.`;
  return { name: "heartbeat", ms, evidence };
}

/** How long a command itself says that a job or a worker may be silent, in ms. 0: it does not say. */
export function readTimeoutMs({ name, args }: Command, nowMs = Date.now()): number {
  if (name === "XCLAIM" || name === "XAUTOCLAIM") return Number(args[3]) || 0;
  if (name === "XPENDING") return (args[2]?.toUpperCase() === "IDLE" && Number(args[3])) || 0;
  if (/^Z(REV|REM)?RANGEBYSCORE$/.test(name)) return Math.max(0, -msFromNow(nowMs, args[name.includes("REV") ? 1 : 2]));
  return name === "ZADD" ? Math.max(0, msFromNow(nowMs, args.at(-2))) : 0;
}

/** @param score a time in seconds or ms since the epoch. Any other number gives 0 */
function msFromNow(nowMs: number, score = ""): number {
  const time = Number(score.replace("(", ""));
  const ms = (time < 1e11 ? time * 1000 : time) - nowMs;
  return Math.abs(ms) < DAY_MS ? ms : 0;
}
