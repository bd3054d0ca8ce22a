/** The real `process.env`. Setting its `TZ` makes Node change the time zone of `Date` and `Intl`. */
const { env } = process;
let present: string | undefined;

/** Sets `TZ` to the simulated process's time zone. That is slow, so it is skipped if the zone is unchanged. */
export function useTimeZone(zone = "UTC"): void {
  if (zone === present) return;
  present = zone;
  env.TZ = zone;
}

/**
 * Wraps a simulated environment to behave like `process.env`: assigned values become strings, and a change of `TZ`
 * applies immediately.
 */
export function watchTimeZone(
  own: NodeJS.ProcessEnv,
  onSet?: (variable: NodeJS.ProcessEnv) => void,
): NodeJS.ProcessEnv {
  const follow = (isDone: boolean) => {
    useTimeZone(own.TZ);
    return isDone;
  };
  return new Proxy(own, {
    set(_, name, value) {
      onSet?.({ [String(name)]: String(value) });
      return follow(Reflect.set(own, name, String(value)));
    },
    deleteProperty: (_, name) => follow(Reflect.deleteProperty(own, name)),
  });
}
