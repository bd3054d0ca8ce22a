// Detects failures that may be caused by a browser API that the simulation lacks, so that they are not reported as bugs
// in the application. This works even if the application catches the exception.

import { type Warning, warning } from "../../verdict/warnings.ts";
import type { Application } from "./application.ts";
import { definitionError } from "./definition.ts";
import type { MissingApi } from "./runtime.ts";

/**
 * Runs a schedule, and returns the browser APIs that it used but the simulation lacks. Such an API is harmless if the
 * fault-free run also used it and passed.
 * @param play runs the schedule, and returns true if it failed
 * @throws UsageError if the schedule failed after using a missing API that is not known to be harmless
 */
export async function ruleOutMissingApis(
  application: Application | undefined,
  play: () => Promise<boolean>,
): Promise<MissingApi[]> {
  if (application?.definition.environment !== "browser") return await play().then(() => []);
  let hasFailed = false;
  const used = await application.environment!.listMissingApis(async () => {
    hasFailed = await play();
  });
  const suspect = used.find(({ name }) => !application.profile?.missingApis.some((known) => known.name === name));
  if (!hasFailed || !suspect) return used;
  const problem = `The application uses ${suspect.name}, which devices do not have, and catches the exception. The schedule then fails, but it might pass in a browser. ${suspect.advice}`;
  throw definitionError(application.path, "environment", problem, suspect.place);
}

/** The missing APIs through which a browser may store or send the application's data. */
const CARRIES_DATA =
  /Worker|^caches|^Cache|^cookieStore|^WebTransport|^WebSocketStream|^RTC|^FileSystem|\.getDirectory|Beacon/;

/** A browser would not run the fallback that was tested. That matters only if the application's data takes that way. */
export function describeMissingApis(apis: readonly MissingApi[]): { warnings: Warning[]; assumptions: string[] } {
  const describe = ({ name, place = "the application", advice }: MissingApi): string =>
    `${place} uses ${name}, which devices do not have. The exception was caught, so this run tested the fallback instead. ${advice}`;
  const carriesData = ({ name }: MissingApi): boolean => CARRIES_DATA.test(name);
  return {
    warnings: apis
      .filter((api) => !carriesData(api))
      .map((api) => warning("converge: missing browser API", describe(api))),
    assumptions: apis.filter(carriesData).map(describe),
  };
}
