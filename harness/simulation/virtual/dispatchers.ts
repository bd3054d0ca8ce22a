/** Under these names, each copy of undici finds the pool of connections that `fetch` uses. The second is that of undici 8. */
export const DISPATCHERS = [1, 2].map((version) => Symbol.for(`undici.globalDispatcher.${version}`));
const [FIRST, SECOND] = DISPATCHERS as [symbol, symbol];

type Globals = Map<PropertyKey, unknown>;

const thread = globalThis as Record<symbol, unknown>;
let present: Globals | undefined;

/** Gives the thread the pool of a process. A getter cannot do it, because `setGlobalDispatcher` defines the property anew. */
export function useDispatchers(globals: Globals): void {
  if (globals === present) return;
  // This runs twice for each event. In a loop, V8 would look the names up anew each time.
  swap(FIRST, thread[FIRST], globals);
  swap(SECOND, thread[SECOND], globals);
  present = globals;
}

function swap(key: symbol, left: unknown, globals: Globals): void {
  const entered = globals.get(key);
  if (left !== undefined) present?.set(key, left);
  if (left !== entered) thread[key] = entered;
}
