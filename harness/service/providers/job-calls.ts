// Finds the part of a job's outside calls that names the job, so that timed trials can count them without an effect
// option.
import type { SeenEffect } from "../effects.ts";
import { quotable } from "../shell.ts";
import { formatRoute, readContent } from "./calls.ts";
import type { OutsideEffect } from "./stubs.ts";

const UUID_OR_NUMBER = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}|\d+/g;

function listIdsIn(value: unknown, place: string): [place: string, id: string][] {
  if (typeof value === "object" && value !== null)
    return Object.entries(value).flatMap(([name, inner]) => listIdsIn(inner, `${place}.${name}`));
  return (String(value).match(UUID_OR_NUMBER) ?? []).map((id, index) => [`${place} #${index + 1}`, id]);
}

/** Lists the numbers and UUIDs in a call, each with its place, such as `POST pay.example/charge.body.order #1`. */
const listIds = ({ call }: OutsideEffect): [place: string, id: string][] =>
  listIdsIn(readContent(call), formatRoute(call));

/**
 * Finds the place at which these calls name each job exactly once. The job's last call is preferred, because a job that
 * stops halfway lacks it.
 * @param jobs each job's number and UUID
 */
export function findJobIdPlace(
  calls: readonly OutsideEffect[],
  jobs: readonly (readonly string[])[],
): string | undefined {
  const byPlace = [...Map.groupBy(calls.flatMap(listIds), ([place]) => place)];
  const namesEachJob = (ids: readonly string[]) =>
    ids.length === jobs.length && jobs.every((names) => ids.some((id) => names.includes(id)));
  return jobs.length > 1 ? byPlace.findLast(([, found]) => namesEachJob(found.map(([, id]) => id)))?.[0] : undefined;
}

/** Reads a call as the effect of the job that it names at `place`. Undefined for any other call. */
export function readJobCall(effect: OutsideEffect, place: string): SeenEffect | undefined {
  const [, identity] = listIds(effect).find(([own]) => own === place) ?? [];
  return identity === undefined
    ? undefined
    : { identity, text: quotable(effect.identity), key: effect.providerKey?.id };
}
