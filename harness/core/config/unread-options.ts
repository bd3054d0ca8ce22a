// Finds an option that a lock or CRDT was given, as in `./lock.js(retries=3)`, but never reads. Such an option would
// change nothing.
import { readModuleSource } from "../text-file.ts";
import { tryOr } from "../try-or.ts";
import { didYouMean } from "./nearest.ts";

type Options = Readonly<Record<string, unknown>>;

export interface WatchedOptions {
  /** The object to pass to the module. */
  options: Options;
  /**
   * Call it once the module has made its lock or adapter. Returns a clause that names the first unread option, if there
   * is one.
   */
  describeUnread(): string | undefined;
}

/** @param path the module's file. Its source shows whether it may still read an option later, such as in `acquire` */
export function watchOptions(given: Options, path: string): WatchedOptions {
  const read = new Set<string>();
  let hasListedAll = false;
  const note = (key: string | symbol): void => void (typeof key === "string" && read.add(key));
  const options = new Proxy(given, {
    get(target, key) {
      note(key);
      return Reflect.get(target, key);
    },
    has(target, key) {
      note(key);
      return Reflect.has(target, key);
    },
    ownKeys(target) {
      hasListedAll = true;
      return Reflect.ownKeys(target);
    },
  });
  function describeUnread(): string | undefined {
    const unread = hasListedAll ? [] : Object.keys(given).filter((key) => !read.has(key));
    if (unread.length === 0) return undefined;
    const source = tryOr(() => readModuleSource(path), "");
    const mentions = (word: string): boolean => new RegExp(String.raw`\b${RegExp.escape(word)}\b`).test(source);
    // A module that has read nothing so far may keep the whole object, and pass it to a library later.
    if (read.size === 0 && mentions("options")) return undefined;
    const key = unread.find((name) => !mentions(name));
    return key && `never reads the option "${key}".${read.size > 0 ? didYouMean(key, [...read]) : " Remove it."}`;
  }
  return { options, describeUnread };
}
