import { createRequire } from "node:module";
import { withRealFileSystem } from "../../core/disk.ts";
import { UsageError } from "../../core/errors.ts";
import { findUserSourceLocation } from "../../search/properties.ts";
import { callerOf } from "../../traffic/places/caller.ts";
import type { LoaderHost } from "./loader.ts";
import { resolveFile } from "./resolve.ts";

type Expect = (...args: unknown[]) => unknown;

const loaded = new Map<string, object>();

/**
 * Returns vitest with an `expect` that reports each call site. vitest is loaded once per thread, because it is slow to
 * load and is not under test.
 * @param wantsPlace returns false while an assertion is part of another property, and should not be reported separately
 */
export function watchedVitest(
  from: string,
  host: LoaderHost,
  wantsPlace: () => boolean,
  called: (place: string) => void,
): object {
  return loaded.getOrInsertComputed(resolveFile("vitest", from), (file) => {
    const vitest = host.outside(() => withRealFileSystem(() => createRequire(from)(file))) as { expect: Expect };
    const apply = (target: Expect, _: unknown, args: unknown[]) => {
      const place = wantsPlace() && findUserSourceLocation(callerOf(apply).stack);
      if (place) called(place);
      return target(...args);
    };
    // `expect.soft` and `expect.poll` work only inside a vitest test. Treat `soft` as a plain `expect`, since the first
    // violation ends the run anyway.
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
