// Avoids conflicts on port 6379, where a run also serves its test Redis. If that port is taken, the run moves to a private network.

import { isSetByUser } from "../../core/config/option.ts";
import { normalizeHostPort } from "../../core/host-names.ts";
import { findUserServerAddresses, listAllowedEndpoints } from "../../core/own-servers/own-servers.ts";
import { findNamespaceLauncher } from "../../core/own-servers/private-network.ts";
import { tryReservePort } from "../../core/ports.ts";
import { DEFAULT_REDIS_PORT } from "../../jobs/outages/servers.ts";
import { listCommands } from "../../service/plan.ts";
import type { CommandIo } from "../io.ts";
import type { ValidatedAppCommand } from "./request.ts";

/** Matches a URL with a literal host, unless its port is a placeholder or it points to localhost:6379. */
const OUTSIDE_URL = /\w:\/\/(?![{$/]|[^\s/]*:[{$]|(localhost|127\.0\.0\.1):6379\b)/;

/** Calls `record` with `isPrivate` set if the user requested a private network, or if one can avoid a conflict on port 6379. */
export async function avoidRedisPortConflict<Result>(
  app: ValidatedAppCommand,
  io: CommandIo,
  record: (isPrivate: boolean) => Promise<Result>,
): Promise<Result> {
  const { values, origins } = app.options;
  if (values.network === "private" || values.listen !== undefined) return await record(values.network === "private");
  // Reserve port 6379 for the whole run. Its listener closes between phases, so a concurrent run could otherwise take it.
  const reserved = await tryReservePort(DEFAULT_REDIS_PORT);
  if (reserved) return await record(false).finally(reserved.release);
  const mayMove = !isSetByUser(origins.network) && !hasOutsideServer(app, io);
  const moves = mayMove && (await findNamespaceLauncher().then(Boolean, () => false));
  if (moves)
    io.progress.note(
      `Port ${DEFAULT_REDIS_PORT} is in use, so this run has a private network. If your program needs other servers, add --network host --listen 0.`,
    );
  return await record(moves);
}

/** Whether the program uses an external server, such as the user's PostgreSQL, that is unreachable from a private network. */
function hasOutsideServer(
  { plan, options: { values } }: ValidatedAppCommand,
  { cwd, environment }: CommandIo,
): boolean {
  const project = { cwd, environment, commands: listCommands(plan), given: plan.env };
  const isOutside = (endpoint: string) =>
    /:\d+$/.test(endpoint) && endpoint !== normalizeHostPort("localhost", DEFAULT_REDIS_PORT);
  return (
    values.redis !== undefined ||
    listAllowedEndpoints(project).some(isOutside) ||
    [...project.commands, ...Object.values(plan.env)].some((text) => OUTSIDE_URL.test(text)) ||
    (values.postgres === undefined &&
      findUserServerAddresses(project).some(({ kind, isInUse }) => kind === "postgres" && isInUse))
  );
}
