import type { Awaitable } from "../contracts/crdt-adapter.ts";

/**
 * Code that calls an adapter, and waits only if the adapter returns a promise. An `async` function would wait at every call, which takes
 * longer than most steps of a synchronous adapter. A task yields each promise, and gets its value back.
 */
export type Task<Value> = Generator<PromiseLike<unknown>, Value, unknown>;

export const isPromise = <Value>(answer: Awaitable<Value>): answer is PromiseLike<Value> =>
  typeof answer === "object" && answer !== null && typeof (answer as PromiseLike<Value>).then === "function";

/** A task that has ended. `yield*` reads its value synchronously, so one object serves all answers, and no generator is made. */
const ended = { done: true, value: undefined as unknown, next: () => ended, [Symbol.iterator]: () => ended };

/** The `await` of a task: `yield* wait(answer)`. */
export function wait<Value>(answer: Awaitable<Value>): Task<Value> {
  if (isPromise(answer)) return waitFor(answer);
  ended.value = answer;
  return ended as unknown as Task<Value>;
}

function* waitFor<Value>(promise: PromiseLike<Value>): Task<Value> {
  return (yield promise) as Value;
}

/** Runs a task. The result is a promise only if the task had to wait. */
export function runTask<Value>(task: Task<Value>): Awaitable<Value> {
  const first = task.next();
  return first.done ? first.value : continueTask(task, first);
}

async function continueTask<Value>(task: Task<Value>, first: IteratorYieldResult<PromiseLike<unknown>>) {
  let step: IteratorResult<PromiseLike<unknown>, Value> = first;
  while (!step.done) {
    step = await Promise.resolve(step.value).then(
      (value) => task.next(value),
      (error: unknown) => task.throw(error),
    );
  }
  return step.value;
}

/** Calls `next` with the value of a promise and the other arguments. A closure in the caller would also cost time when nothing waits. */
export function resume<Value, Rest extends unknown[], Result>(
  promise: PromiseLike<Value>,
  next: (value: Value, ...rest: Rest) => Awaitable<Result>,
  ...rest: Rest
): PromiseLike<Result> {
  return Promise.resolve(promise).then((value) => next(value, ...rest));
}

/** Like `resume`, for a rejection. */
export function recover<Value, Rest extends unknown[]>(
  promise: PromiseLike<Value>,
  handle: (error: unknown, ...rest: Rest) => Value,
  ...rest: Rest
): PromiseLike<Value> {
  return Promise.resolve(promise).catch((error: unknown) => handle(error, ...rest));
}
