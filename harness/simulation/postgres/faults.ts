import { endsOf, type PlannedFault } from "../../contracts/fault.ts";
import type { FaultDefinition, ProcessFaultDefinition } from "../../faults/fault.ts";
import type { Wire } from "../scene/stage.ts";
import { ERRORS } from "./errors.ts";
import { asksForEncryption, encodeError } from "./protocol.ts";

/** Only `sim.inject` has it, since no other run has a PostgreSQL. @param takeDown returns the function that brings the server back */
export const definePostgresRestart = (takeDown: () => () => void): ProcessFaultDefinition => ({
  name: "postgres-restart",
  group: "postgres",
  summary: "PostgreSQL ends its connections and their transactions, and refuses new ones until it is back",
  parameters: {},
  targets: ["node"],
  lasts: true,
  style: { colour: "redis", pattern: "cross" },
  effects: () => ({ server: "gone" }),
  async inject() {
    const bringBack = takeDown();
    return { heal: async () => bringBack() };
  },
});

/** A connection to a server that is not back yet. */
export const refuseLogin = (client: Wire): Wire => ({
  receive(bytes) {
    if (asksForEncryption(bytes)) return client.receive(Buffer.from("S"));
    client.receive(encodeError("FATAL", ERRORS.startingUp));
    client.finished();
  },
  finished() {},
  lost() {},
});

export const namePostgresNode = (redisNodes: number): string => `node:${redisNodes + 1}`;

/** Faults of the network that answer or repeat a command as only Redis can. */
const SPEAK_RESP = new Set(["error-reply", "duplicate", "managed-failover"]);
const isForRedis = ({ name, group }: Pick<FaultDefinition, "name" | "group">): boolean =>
  group === "redis" || SPEAK_RESP.has(name);

/** Whether a fault means something at a target. @param node the name under which the fault language knows PostgreSQL */
export function canTarget(fault: Pick<FaultDefinition, "name" | "group">, target: string, node: string): boolean {
  const isPostgres = endsOf(target).some((end) => end?.name === node);
  return fault.group === "postgres" ? isPostgres : !(isPostgres && isForRedis(fault));
}

/** A client as a target stands for all its links. A fault that only Redis can have gets those to Redis. */
export function sparePostgres(fault: PlannedFault, redisNodes: readonly string[]): PlannedFault {
  if (!SPEAK_RESP.has(fault.name)) return fault;
  const toLinks = (target: string) => (target.includes("node:") ? target : redisNodes.map((to) => `${target}-${to}`));
  return { ...fault, targets: fault.targets.flatMap(toLinks) };
}
