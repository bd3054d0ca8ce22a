import { lockName } from "../plan/lock-name.ts";

const RUN_PREFIX = /holdfast:[^:]+:/g;
const LOCK_NAME = new RegExp(`${RegExp.escape(lockName(""))}[\\w.-]+`, "g");

/** Removes the run's prefix from a key or channel, and replaces the lock's name and any id with `*`. */
export const toKeyPattern = (key: string): string =>
  key
    .replace(RUN_PREFIX, "")
    .replace(LOCK_NAME, "*")
    .replace(/[\w-]*\d[\w-]*|[\w-]{21,}/g, "*");
