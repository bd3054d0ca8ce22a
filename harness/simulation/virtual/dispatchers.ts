/**
 * The global symbols under which every copy of undici finds the connection pool that `fetch` uses. undici 8 uses the
 * second symbol.
 */
export const DISPATCHERS = [1, 2].map((version) => Symbol.for(`undici.globalDispatcher.${version}`));
const [FIRST, SECOND] = DISPATCHERS as [symbol, symbol];

type Globals = Map<PropertyKey, unknown>;

const thread = globalThis as Record<symbol, unknown>;
let present: Globals | undefined;

/**
 * Installs a simulated process's own `fetch` connection pool as undici's global dispatcher. A getter would not work,
 * because `setGlobalDispatcher` redefines the property.
 */
export function useDispatchers(globals: Globals): void {
  if (globals === present) return;
  // Unrolled for speed: this runs twice per event, and V8 would not cache the property lookups in a loop.
  swap(FIRST, thread[FIRST], globals);
  swap(SECOND, thread[SECOND], globals);
  present = globals;
}

function swap(key: symbol, left: unknown, globals: Globals): void {
  const entered = globals.get(key);
  if (left !== undefined) present?.set(key, left);
  if (left !== entered) thread[key] = entered;
}
