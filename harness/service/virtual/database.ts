// Holdfast's own connection to a simulation's PostgreSQL, which no fault hits.
import pg from "pg";
import type { Scene } from "../../simulation/scene/scene.ts";
import { TEST } from "../../simulation/scene/traffic.ts";

const POSTGRES_ADMIN_HOST = "holdfast-rows";

/** Resolves with undefined if the simulation has no PostgreSQL. */
export async function withDatabase<Result>(
  { stage, switchboard }: Scene,
  work: (client: pg.Client) => Promise<Result>,
): Promise<Result | undefined> {
  const { postgres } = stage;
  if (!postgres) return undefined;
  switchboard.services.set(POSTGRES_ADMIN_HOST, (wire) => postgres.accept(wire, TEST, 0));
  const client = new pg.Client({ host: POSTGRES_ADMIN_HOST, ssl: false }).on("error", () => {});
  await client.connect();
  return await work(client).finally(() => client.end());
}
