export type Callee = (...args: never[]) => unknown;

/** A stack trace of one frame. */
export interface Caller {
  stack: string;
}

/** Who has called a function that is running now. One frame costs far less than the stack of an `Error`. */
export function callerOf(callee: Callee): Caller {
  const [caller, limit] = [{ stack: "" }, Error.stackTraceLimit];
  Error.stackTraceLimit = 1;
  Error.captureStackTrace(caller, callee);
  Error.stackTraceLimit = limit;
  return caller;
}

/** The stack of the running code, deep enough to pass through a client library. */
export function takeStack(): string {
  const { stackTraceLimit, prepareStackTrace } = Error;
  Object.assign(Error, { stackTraceLimit: 40, prepareStackTrace: undefined });
  const { stack = "" } = new Error();
  Object.assign(Error, { stackTraceLimit, prepareStackTrace });
  return stack;
}
