/** Wraps an object's async methods so that calls run sequentially, each after the previous one has settled. */
export function oneAtATime<Offered extends object>(functions: Offered): Offered {
  let last: Promise<unknown> = Promise.resolve();
  const inTurn =
    (name: PropertyKey) =>
    (...args: unknown[]) => {
      const turn = last.then(() => Reflect.apply(Reflect.get(functions, name) as () => unknown, functions, args));
      last = turn.catch(() => {});
      return turn;
    };
  return new Proxy(functions, { get: (_, name) => inTurn(name) });
}
