import { createHash } from "node:crypto";
import { UnavailableError } from "../../core/errors.ts";
import { SUPERUSER } from "../../postgres/address.ts";
import { LoginError } from "../../postgres/backend.ts";
import {
  describeHiddenPolicies,
  HAS_POLICIES,
  type Logins,
  listGivenSettings,
  listStoredSettings,
} from "../../postgres/logins.ts";
import { encode, int32, readStartup } from "../../postgres/protocol.ts";
import type { Cluster } from "./cluster.ts";
import type { Session } from "./session.ts";
import { formatTimeout, isTimeoutName, parseTimeoutMs } from "./timeouts.ts";

/**
 * Assigns a PostgreSQL backend to a session, and returns the server's reply to the StartupMessage. Any password is
 * accepted.
 * @param seed the seed for the connection's random numbers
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
  for (const [name = "", value = ""] of listStoredSettings(login, cluster.directory)) {
    const timeout = name.replace(/^holdfast\./, "");
    if (isTimeoutName(timeout)) session.timeouts.set(timeout, value, "start");
  }
  const settings: Record<string, string> = { user: login.user };
  for (const [given = "", value = ""] of listGivenSettings(startup)) {
    const name = given.toLowerCase();
    const ms = parseTimeoutMs(value);
    if (isTimeoutName(name) && ms !== undefined) {
      session.timeouts.set(name, value, "start");
      settings[`holdfast.${name}`] = formatTimeout(ms);
    } else settings[name] = value;
  }
  try {
    session.backend = await cluster.take(login.database, settings);
  } catch (error) {
    if (error instanceof LoginError) return [error.reply];
    throw error;
  }
  const { backend } = session;
  const fraction = createHash("sha1").update(`${seed} ${session.pid}`).digest().readUIntBE(0, 6) / 2 ** 48;
  const isStub = login.user !== (startup.get("user") ?? SUPERUSER);
  const rows = await backend.query(`select setseed(${fraction})${isStub ? `; ${HAS_POLICIES}` : ""}`);
  if (rows.length > 1) throw new UnavailableError(describeHiddenPolicies(session.name, startup.get("user")!));
  return [
    encode("R", int32(0)),
    ...[...backend.parameters].map((pair) => encode("S", ...pair)),
    encode("K", int32(session.pid), int32(0)),
    encode("Z", Buffer.from("I")),
  ];
}
