// Builds the report table that shows a result for each HTTP route that `harness app --tests` recorded.

import { SERIALIZABLE } from "../../contracts/app-scenario.ts";
import { redactSecrets } from "../../core/secrets.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import type { HttpRouteOutcome } from "../../results/simulation-schema.ts";
import { assumeUntested, listUndeclared } from "../../service/assumptions.ts";
import { writesUnignoredData } from "../../service/data/access.ts";
import type { AppPlan } from "../../service/plan.ts";
import { isRedelivered, type ScenarioOutline } from "../../service/scenario/trial.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import { CHANGES_ONLY_UNCOMPARED_DATA, type Coverage } from "./coverage.ts";
import type { Findings } from "./findings.ts";
import type { Profiler } from "./profiler.ts";
import type { SearchTask } from "./schedules.ts";

/**
 * Whether the action queries a database but never writes. False if it sends no query at all, since it may then change
 * in-memory state.
 */
export const onlyReads = ({ profiles, ignoredTables }: Profiler): boolean =>
  [...profiles.values()].some(
    ({ commands, access }) => commands.length > 0 && !writesUnignoredData(access, ignoredTables),
  );

/**
 * Whether a recorded request changed no data, both in the user's tests and when replayed. Its HTTP method is
 * irrelevant.
 */
export const changesNothing = ({ outline, profiles }: Profiler): boolean =>
  outline.recorded?.hasWritten === false && ![...profiles.values()].some(({ hasEffect }) => hasEffect);

/**
 * Builds the report's row for each route. `errors` holds the statuses of routes where a race caused a 5xx response but
 * left correct data.
 */
export function listRoutes(
  profilers: readonly Profiler[],
  coverage: Coverage,
  findings: Findings,
  errors: ReadonlyMap<Profiler, string>,
  pending: readonly SearchTask[],
): HttpRouteOutcome[] {
  const tried = coverage.listTried(SERIALIZABLE);
  const gradeRoute = (profiler: Profiler): HttpRouteOutcome | undefined => {
    const route = redactSecrets(profiler.outline.name);
    const [found] = [...findings.violations, ...findings.passedOver.values()]
      .filter(({ kind }) => kind === route)
      .sort((a, b) => (a.rank ?? 0) - (b.rank ?? 0));
    const harm = found?.message
      .split("\n", 1)[0]
      ?.replace(` of ${route}`, "")
      .replace(route, "it")
      .replace(/^Concurrent calls of .* and .*? (?=left |got |stored |sent |made |omitted )/, "Together they ");
    if (harm) return { route, grade: found!.rank ? "wrong answers" : "wrong data", detail: harm };
    if (profiler.outline.isPairOnly || changesNothing(profiler)) return undefined;
    const isUnconfirmed = findings.unconfirmed.some(({ kind }) => kind === route);
    const reason =
      coverage.findReason(profiler) ??
      (isUnconfirmed ? "One run failed, but the failure could not be reproduced." : undefined);
    if (reason) return { route, grade: "left out", detail: reason };
    if (errors.has(profiler))
      return { route, grade: "only an error", detail: `Two concurrent calls got ${errors.get(profiler)}.` };
    const left = pending.filter((task) => task.profiler === profiler && !isRedelivered(task.trial));
    if (left.some(({ phase }) => phase === "itself")) return createUntestedRouteRow(route);
    if (left.length > 0 && tried[profiler.outline.name])
      return {
        route,
        grade: "held",
        detail: `No race found. Not yet tested: ${formatCountWithNoun(left.length, "fault")}.`,
      };
    if (tried[profiler.outline.name]) return { route, grade: "held" };
    // No race was tested on this route. Report that, unless the route is not in `tried` at all, which means that
    // another machine (`--shard`) tests it.
    return profiler.outline.name in tried
      ? { route, grade: "left out", detail: "The request could not be paused at its commands, so no race was tested." }
      : undefined;
  };
  return profilers.flatMap((profiler) => gradeRoute(profiler) ?? []);
}

export const createUntestedRouteRow = (route: string): HttpRouteOutcome => ({
  route: redactSecrets(route),
  grade: "left out",
  isPending: true,
});

export const listPendingRoutes = (outlines: Iterable<ScenarioOutline>): HttpRouteOutcome[] =>
  [...outlines]
    .filter(({ isPairOnly, recorded }) => !isPairOnly && recorded?.hasWritten)
    .map(({ name }) => createUntestedRouteRow(name));

/**
 * Explains why the untested routes keep the run from passing. Undefined if the user has declared each of them, or its
 * control runs have shown that it changes nothing that could be compared.
 */
export function explainUntestedRoutes(
  routes: readonly HttpRouteOutcome[],
  plan: Pick<AppPlan, "assume">,
): string | undefined {
  if (routes.length === 0) return "None of the tests' requests changed a row or called a stub.";
  if (routes.every(({ grade }) => grade === "left out")) return "No route was tested. The table of routes says why.";
  const untested = routes.filter(
    ({ grade, detail }) => grade === "left out" && detail !== CHANGES_ONLY_UNCOMPARED_DATA,
  );
  const open = listUndeclared(
    plan,
    untested.map(({ route }) => assumeUntested(route)),
  );
  if (open.length === 0) return undefined;
  const count = `${open.length} of ${routes.length} routes ${open.length === 1 ? "was" : "were"} not tested`;
  if (untested.some(({ isPending }) => isPending)) return `${count}.`;
  return `${count}. The table of routes says why. To pass without them, add:\n  ${open.map(({ override }) => override).join(" ")}`;
}

export function warnOfServerErrors(routes: readonly HttpRouteOutcome[]): Warning[] {
  const names = routes.filter(({ grade }) => grade === "only an error").map(({ route }) => route);
  if (names.length === 0) return [];
  return [
    warning(
      "scenario: rejected request",
      `One of two concurrent calls gets a 5xx response, but the data stays correct: ${names.join(", ")}.`,
    ),
  ];
}
