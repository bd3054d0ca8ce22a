// Keeps a browser API that devices lack from being reported as the application's bug, even if the application catches the exception.
import type { Application } from "./application.ts";
import { definitionError } from "./definition.ts";
import type { MissingApi } from "./sandbox.ts";

/**
 * Runs a schedule, and returns the missing APIs that it used. An API is harmless if the fault-free run used it and passed.
 * @param play returns true if the schedule failed
 * @throws UsageError if the schedule failed after it had used any other missing API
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

export const warnOfMissingApi = ({ name, place = "the application", advice }: MissingApi): string =>
  `${place} uses ${name}, which devices do not have. The exception was caught, so this run tested the fallback instead. ${advice}`;
