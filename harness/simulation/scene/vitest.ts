import { createRequire } from "node:module";
import { withRealFileSystem } from "../../core/disk.ts";
import { UsageError } from "../../core/errors.ts";
import { getOrCompute } from "../../core/remembered.ts";
import { findUserSourceLocation } from "../../search/properties.ts";
import { callerOf } from "../../traffic/places/caller.ts";
import type { LoaderHost } from "./loader.ts";
import { resolveFile } from "./resolve.ts";

type Expect = (...args: unknown[]) => unknown;

const loaded = new Map<string, object>();

/**
 * The vitest of a simulation's file, whose `expect` tells where it is called. It is loaded once in a thread, because it is slow to load and
 * is not under test. @param wantsPlace false: the call is part of another property
 */
export function watchedVitest(
  from: string,
  host: LoaderHost,
  wantsPlace: () => boolean,
  called: (place: string) => void,
): object {
  return getOrCompute(loaded, resolveFile("vitest", from), (file) => {
    const vitest = host.outside(() => withRealFileSystem(() => createRequire(from)(file))) as { expect: Expect };
    const apply = (target: Expect, _: unknown, args: unknown[]) => {
      const place = wantsPlace() && findUserSourceLocation(callerOf(apply).stack);
      if (place) called(place);
      return target(...args);
    };
    // vitest has these two only within a test. The first violation ends a schedule, so a soft one is like any other.
    const expect: Expect = new Proxy(vitest.expect, {
      apply,
      get: (target, name) => (name === "soft" ? expect : name === "poll" ? refusePoll : Reflect.get(target, name)),
    });
    return { ...vitest, expect };
  });
}

function refusePoll(): never {
  throw new UsageError(
    "expect.poll works only inside a vitest test. In a simulation, await sim.sleep, and then call expect.",
    {
      code: "BAD_SIMULATION",
    },
  );
}
