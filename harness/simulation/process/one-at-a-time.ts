/** The same functions, but a call begins only when the one before it has ended. */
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
