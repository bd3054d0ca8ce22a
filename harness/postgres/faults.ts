import { endsOf, type PlannedFault } from "../contracts/fault.ts";
import type { ByteConnection } from "../core/wire.ts";
import type { FaultDefinition, ProcessFaultDefinition } from "../faults/fault.ts";
import type { FaultPlan } from "../faults/plan-language/fault-plan.ts";
import type { Batch } from "./batches.ts";
import { ERRORS } from "./errors.ts";
import { asksForEncryption, encode, encodeError, type SqlError } from "./protocol.ts";

/**
 * The fault that restarts PostgreSQL. It is not in the fault registry, because it exists only in runs that use
 * PostgreSQL.
 */
export const POSTGRES_RESTART: Omit<ProcessFaultDefinition, "inject"> = {
  name: "postgres-restart",
  group: "postgres",
  summary:
    "With --postgres: PostgreSQL closes its connections, aborts their transactions, and refuses new connections until it has restarted",
  parameters: {},
  targets: ["node"],
  lasts: true,
  onlyByName: true,
  style: { colour: "redis", pattern: "cross" },
  effects: () => ({ server: "gone" }),
};

/**
 * Defines the fault `postgres-restart` for one server.
 * @param takeDown makes the server unavailable, and returns a function that undoes that
 */
export const definePostgresRestart = (takeDown: () => () => void): ProcessFaultDefinition => ({
  ...POSTGRES_RESTART,
  async inject() {
    const bringBack = takeDown();
    return { heal: async () => bringBack() };
  },
});

/** Answers a client as PostgreSQL does while it is starting up: with a FATAL error. */
export const refuseLogin = (client: ByteConnection): ByteConnection => ({
  receive(bytes) {
    if (asksForEncryption(bytes)) return client.receive(Buffer.from("S"));
    client.receive(encodeError("FATAL", ERRORS.startingUp));
    client.finished();
  },
  finished() {},
  lost() {},
});

const isCommit = (kind: string): boolean => kind === "COMMIT" || kind === "END";

/**
 * Whether a timeout or a serialization failure can be injected into a batch of messages. The batch must be a COMMIT, or
 * a statement whose `kind` names a table, as `UPDATE accounts #3fa2` does. A batch that ends with Flush is excluded,
 * because it reads from a cursor, and a failing Query cannot replace it.
 */
export const canFail = (kind: string, { type }: Batch): boolean =>
  (type === "Q" || type === "S") && (isCommit(kind) || /^\w+ \S+ #/.test(kind));

/**
 * Builds the query that replaces a statement to make it fail. PostgreSQL raises the error itself, so the transaction is
 * really aborted, or rolled back if the statement was its COMMIT.
 */
export function makeFailingQuery(kind: string, { code, text }: SqlError): Buffer {
  const raise = `DO $$ BEGIN RAISE EXCEPTION USING ERRCODE = '${code}', MESSAGE = '${text}'; END $$`;
  return encode("Q", isCommit(kind) ? `ROLLBACK; ${raise}` : raise);
}

export const namePostgresNode = (redisNodes: number): string => `node:${redisNodes + 1}`;

/** The network faults that depend on the Redis protocol, and so cannot apply to PostgreSQL. */
const SPEAK_RESP = new Set(["error-reply", "duplicate", "managed-failover"]);
const isForRedis = ({ name, group }: Pick<FaultDefinition, "name" | "group">): boolean =>
  group === "redis" || SPEAK_RESP.has(name);

/**
 * Whether a fault applies to a target's kind of server.
 * @param node PostgreSQL's node name in the fault language
 */
function canTarget(fault: Pick<FaultDefinition, "name" | "group">, target: string, node: string): boolean {
  const isPostgres = endsOf(target).some((end) => end?.name === node);
  return fault.group === "postgres" ? isPostgres : !(isPostgres && isForRedis(fault));
}

const POSTGRES_AS_TARGET = /(?<=\b(?:target|a|b)\s*=[^,()]*)\bpostgres\b/g;

/** Replaces the target `postgres` in a `--faults` expression with its node name, such as `node:2`. */
export const resolvePostgresTarget = (text: string, node: string | undefined): string =>
  node ? text.replace(POSTGRES_AS_TARGET, node) : text;

/**
 * Removes from each fault the targets to which it does not apply, such as PostgreSQL for a Redis fault.
 * @param node PostgreSQL's node name, or undefined if the run has none
 * @param refuse creates the error for a fault without any remaining target
 */
export function keepFittingTargets(
  plan: FaultPlan,
  node: string | undefined,
  refuse: (what: string) => Error,
): FaultPlan {
  const specs = plan.specs.map((spec) => {
    if ("kind" in spec) return spec;
    const { fault } = spec;
    const terms = spec.terms
      .map((term) => ({ ...term, names: term.names.filter((name) => canTarget(fault, name, node ?? "")) }))
      .filter(({ names }) => names.length > 0);
    if (terms.length > 0 || spec.terms.every(({ names }) => names.length === 0)) return { ...spec, terms };
    throw refuse(
      node ? `${fault.name} does not apply to the targeted server` : `${fault.name} needs the option postgres`,
    );
  });
  return { ...plan, specs };
}

/**
 * Limits a Redis-only fault that targets a client to that client's Redis links. Otherwise it would hit its PostgreSQL
 * link too.
 */
export function restrictToRedisLinks(fault: PlannedFault, redisNodes: readonly string[]): PlannedFault {
  if (!SPEAK_RESP.has(fault.name)) return fault;
  const toLinks = (target: string) => (target.includes("node:") ? target : redisNodes.map((to) => `${target}-${to}`));
  return { ...fault, targets: fault.targets.flatMap(toLinks) };
}
