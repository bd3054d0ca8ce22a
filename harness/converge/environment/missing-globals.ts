// Recognizes exceptions that come from what a device lacks, and not from a bug. They end the run with the line to add, instead of a verdict.
import { readFileSync } from "node:fs";
import { listUserStackFrames } from "../../core/load-module.ts";
import { tryOr } from "../../core/try-or.ts";
import { suggestBrowser } from "../replicas/definition.ts";
import { SETUP_MEMBERS } from "./definition-source.ts";
import type { Project } from "./project.ts";

export function adviseOnMissingGlobal(error: unknown, { isBrowser, hasQueriedDom }: Project): string | undefined {
  if (!(error instanceof ReferenceError || error instanceof TypeError)) return undefined;
  const { message, stack = "" } = error;
  if (hasQueriedDom && /^Cannot (read|set) properties of null/.test(message))
    return `${message}. The application looks up elements, but there is no DOM. Replace that module in \`mocks\`, or add stubs: globals: { document: { getElementById: () => ({ style: {} }), querySelector: () => ({ style: {} }) } }`;
  const missing = findUndefinedMember(error);
  if (missing) return `${message}. Add it to the definition: globals: { ${missing} }`;
  const [, owner, method] =
    /^(document|navigator|location)\.(\w+) is not a function$/.exec(message.replace(/^window\./, "")) ?? [];
  if (owner) return `${message}. Add it to the definition: globals: { ${owner}: { ${method}: () => ({}) } }`;
  const name = (/^([\w$]+) is not defined$/.exec(message) ??
    /^(?:window|self)\.([\w$]+) is not a (?:function|constructor)$/.exec(message))?.[1];
  if (name === undefined) return undefined;
  if (/^.*\n +at \$setup /.test(stack))
    return `${message}. ${SETUP_MEMBERS.join(", ")} are evaluated first, so they can use only the file's top-level declarations.`;
  if (suggestBrowser(error) && !isBrowser) return `${message}${suggestBrowser(error)}.`;
  const stub = /^[A-Z][a-z]/.test(name) ? "class extends EventTarget {}" : "() => {}";
  return `${message}. If it is a global, add it to the definition: globals: { ${name}: ${stub} }`;
}

/** For an access such as `navigator.storage.persist`, returns the entry that `globals` needs. V8's message names only the last property, so this reads the line. */
function findUndefinedMember({ message, stack = "" }: Error): string | undefined {
  const property = /^Cannot (?:read|set) properties of undefined \(\w+ '(\w+)'\)$/.exec(message)?.[1];
  const [frame] = property ? listUserStackFrames(stack) : [];
  if (frame === undefined) return undefined;
  const line = tryOr(() => readFileSync(frame.file, "utf8"), "").split("\n")[Number(frame.line) - 1] ?? "";
  const [, owner, member] =
    new RegExp(String.raw`\b(window|document|navigator)\.(\w+)\.${property}\b`).exec(line) ?? [];
  const entry = `${member}: { ${property}: () => {} }`;
  return owner && (owner === "window" ? entry : `${owner}: { ${entry} }`);
}
