import type { AppPlan } from "./plan.ts";
import type { Environment } from "./shell.ts";

/**
 * The environment of a worker, or with `worker` 0 that of the user's commands. `fill` replaces `{url}` and the like in
 * a text.
 */
export function makeEnvironment(plan: AppPlan, worker: number, variables: Environment, inherited: Environment = {}) {
  const { REDIS_URL: url, REDIS_HOST: host, REDIS_PORT: port, REDIS_SENTINELS: sentinels } = variables;
  const { REDIS_NODES: nodes = `${host}:${port}`, EFFECTS_URL: effects, PORT: http, PGPORT: pgport } = variables;
  const places: Environment = { url, host, port, sentinels, nodes, effects, worker: String(worker), http, pgport };
  // Only `--tests` has this place. In any other run, the word stays as it is.
  if (variables.BASE_URL !== undefined) Object.assign(places, { baseUrl: variables.BASE_URL });
  const fill = (text: string) =>
    text.replace(/\{(\w+)\}/g, (all, place: string) => (Object.hasOwn(places, place) ? (places[place] ?? "") : all));
  const own = Object.entries(plan.env).map(([name, value]) => [name, fill(value)]);
  // Otherwise Python collects its output before it writes it to a pipe. The output would be lost when the process is
  // killed.
  const env: Environment = { ...inherited, PYTHONUNBUFFERED: "1", ...variables, ...Object.fromEntries(own) };
  return { env, fill };
}
