import { fileURLToPath } from "node:url";

export type Callee = (...args: never[]) => unknown;

/** A stack trace of one frame. */
export interface Caller {
  stack: string;
}

/** Captures the stack frame that called `callee`. One frame is far cheaper than a full `Error` stack. */
export function callerOf(callee: Callee): Caller {
  const [caller, limit] = [{ stack: "" }, Error.stackTraceLimit];
  Error.stackTraceLimit = 1;
  Error.captureStackTrace(caller, callee);
  Error.stackTraceLimit = limit;
  return caller;
}

/** The `file:line` that called `callee`, without applying source maps. */
export function sourceLocationOfCaller(callee: Callee): string | undefined {
  const { prepareStackTrace } = Error;
  Error.prepareStackTrace = (_, [site]) => site;
  const site = callerOf(callee).stack as unknown as NodeJS.CallSite | undefined;
  Object.assign(Error, { prepareStackTrace });
  const file = site?.getFileName();
  return file ? `${file.startsWith("file:") ? fileURLToPath(file) : file}:${site?.getLineNumber()}` : undefined;
}

/** The stack of the running code, deep enough to pass through a client library. */
export function captureDeepStack(): string {
  const { stackTraceLimit, prepareStackTrace } = Error;
  Object.assign(Error, { stackTraceLimit: 40, prepareStackTrace: undefined });
  const { stack = "" } = new Error();
  Object.assign(Error, { stackTraceLimit, prepareStackTrace });
  return stack;
}
