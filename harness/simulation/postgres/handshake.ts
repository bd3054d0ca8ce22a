import { createHash } from "node:crypto";
import { UnavailableError } from "../../core/errors.ts";
import { SUPERUSER } from "./address.ts";
import type { Cluster } from "./cluster.ts";
import { type Logins, listSettings } from "./logins.ts";
import { encode, encodeError, int32, isReady, readField, readStartup, readTexts, readType } from "./protocol.ts";
import type { Session } from "./session.ts";
import { quoteString } from "./sql-text.ts";
import { isTimeoutName } from "./timeouts.ts";

/** The superuser, who stands in for a role that the setup has not made, would not see that there are any. */
const HAS_POLICIES = "select from pg_policy limit 1";

/**
 * Gives a session its backend, and returns the server's answer to the StartupMessage. Any password will do.
 * @param seed decides the random numbers of the connection
 */
export async function logIn(
  session: Session,
  message: Buffer,
  { cluster, logins, seed }: { cluster: Cluster; logins: Logins; seed: number },
): Promise<Buffer[]> {
  const startup = readStartup(message);
  if (startup.has("replication"))
    throw new UnavailableError(`${session.name} opens a replication connection to PostgreSQL, which is not simulated.`);
  const login = logins.resolve(startup, cluster.directory);
  const backend = await cluster.take(login.database);
  session.backend = backend;
  const fraction = createHash("sha1").update(`${seed} ${session.pid}`).digest().readUIntBE(0, 6) / 2 ** 48;
  const calls = [`setseed(${fraction})`];
  const set = (name: string, value: string) =>
    calls.push(`real_set_config(${quoteString(name)}, ${quoteString(value)}, false)`);
  for (const [given = "", value = ""] of listSettings(startup, login, cluster.directory)) {
    const name = given.toLowerCase().replace(/^holdfast\./, "");
    if (isTimeoutName(name)) session.timeouts.set(name, value, "start");
    else session.isReusable &&= !name.includes(".");
    set(isTimeoutName(name) ? `holdfast.${name}` : name, value);
  }
  if (login.user !== SUPERUSER) set("session_authorization", login.user);
  const isStandIn = login.user !== (startup.get("user") ?? SUPERUSER);
  const sql = `select ${calls.join(", ")}${isStandIn ? `; ${HAS_POLICIES}` : ""}`;
  const reply = await backend.ask(encode("Q", sql), isReady);
  const ofType = (type: string) => reply.filter((one) => readType(one) === type);
  const [error] = ofType("E");
  if (error) return [encodeError("FATAL", { code: readField(error, "C"), text: readField(error, "M") })];
  if (ofType("D").length > 1) throw new UnavailableError(describeHiddenPolicies(session.name, startup.get("user")!));
  const parameters = new Map(backend.parameters);
  for (const status of ofType("S")) parameters.set(...(readTexts(status) as [string, string]));
  return [
    encode("R", int32(0)),
    ...[...parameters].map((pair) => encode("S", ...pair)),
    encode("K", int32(session.pid), int32(0)),
    encode("Z", Buffer.from("I")),
  ];
}

const describeHiddenPolicies = (name: string, user: string): string =>
  `${name} connects to PostgreSQL as ${user}, which is no role, so it would be the superuser and pass all row-level security. ` +
  `Run CREATE ROLE ${user} in the option postgres.`;
