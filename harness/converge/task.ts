import type { Awaitable } from "../contracts/crdt-adapter.ts";

/**
 * A generator-based coroutine that yields only when an adapter returns a promise. An `async` function would suspend at
 * every `await`, which costs more than most steps of a synchronous adapter.
 */
export type Task<Value> = Generator<PromiseLike<unknown>, Value, unknown>;

export const isPromise = <Value>(answer: Awaitable<Value>): answer is PromiseLike<Value> =>
  typeof answer === "object" && answer !== null && typeof (answer as PromiseLike<Value>).then === "function";

/**
 * A reusable, already finished iterator that passes a plain value to `yield*` without allocating a generator. Sharing
 * it is safe, because `yield*` reads it synchronously.
 */
const ended = { done: true, value: undefined as unknown, next: () => ended, [Symbol.iterator]: () => ended };

/**
 * The equivalent of `await` inside a `Task` generator: `yield* wait(value)`. It suspends only if the value is a
 * promise.
 */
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

/**
 * Like `promise.then((value) => next(value, ...rest))`. It keeps the closure out of hot callers, where it would also
 * slow down the synchronous path.
 */
export function resume<Value, Rest extends unknown[], Result>(
  promise: PromiseLike<Value>,
  next: (value: Value, ...rest: Rest) => Awaitable<Result>,
  ...rest: Rest
): PromiseLike<Result> {
  return Promise.resolve(promise).then((value) => next(value, ...rest));
}

/** Like `promise.catch((error) => handle(error, ...rest))`, without a closure in the caller. */
export function recover<Value, Rest extends unknown[]>(
  promise: PromiseLike<Value>,
  handle: (error: unknown, ...rest: Rest) => Value,
  ...rest: Rest
): PromiseLike<Value> {
  return Promise.resolve(promise).catch((error: unknown) => handle(error, ...rest));
}
