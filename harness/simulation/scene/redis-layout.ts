import { z } from "zod";
import { normalizeHostPort } from "../../core/host-names.ts";
import { REDIS_ADDRESS } from "../../redis/default-address.ts";

/** The Redis servers of a simulation. */
export interface RedisLayout {
  /**
   * The first server backs `sim.redis` and every undeclared address. A replica's `primary` is an index into this list.
   */
  servers: { address: string; primary?: number | undefined }[];
  /** Maps each alias address to its server's main address. */
  aliases: Record<string, string>;
}

export const FIRST_ADDRESS = normalizeHostPort(REDIS_ADDRESS.host, REDIS_ADDRESS.port);
export const ONE_SERVER: RedisLayout = { servers: [{ address: FIRST_ADDRESS }], aliases: {} };

const addressSchema = z.string().transform((text, context) => {
  const url = URL.parse(text.includes("://") ? text : `redis://${text}`);
  if (url?.hostname) return normalizeHostPort(url.hostname, Number(url.port || REDIS_ADDRESS.port));
  context.addIssue(`${JSON.stringify(text.replace(/[^/]*@/, ""))} is not a valid address such as "cache.example:6379"`);
  return z.NEVER;
});

const declarationSchema = z.strictObject({
  address: addressSchema,
  replicaOf: addressSchema.optional(),
  sameAs: addressSchema.optional(),
});

/** Reads the option `redis` of `defineSimulation`. */
export const redisLayoutSchema = z.array(declarationSchema).transform((declared, context): RedisLayout => {
  const find = (wanted: string | undefined) => declared.find(({ address }) => address === wanted);
  const aliases = Object.fromEntries(declared.flatMap(({ address, sameAs }) => (sameAs ? [[address, sameAs]] : [])));
  const resolve = (address: string) => aliases[address] ?? address;
  for (const one of declared) {
    const { address, replicaOf, sameAs } = one;
    if (find(address) !== one) context.addIssue(`${address} is declared twice`);
    else if (replicaOf && sameAs) context.addIssue(`${address} has both replicaOf and sameAs`);
    else if (find(sameAs)?.sameAs)
      context.addIssue(`${address} has sameAs: ${sameAs}, which has a sameAs itself. Aliases cannot be chained`);
    else if (replicaOf && address === FIRST_ADDRESS)
      context.addIssue(`${address} is sim.redis, which is always a primary and cannot have replicaOf`);
    else if (replicaOf && find(resolve(replicaOf))?.replicaOf)
      context.addIssue(`${address} is a replica of ${replicaOf}, which is a replica itself`);
  }
  const further = declared.filter(({ address, sameAs }) => !sameAs && address !== FIRST_ADDRESS);
  const servers = further.map(({ address, replicaOf }) => ({
    address,
    primary: replicaOf ? further.findIndex((one) => one.address === resolve(replicaOf)) + 1 : undefined,
  }));
  return { servers: [...ONE_SERVER.servers, ...servers], aliases };
});

export const findReplicas = ({ servers }: RedisLayout, server: number): number[] =>
  servers.flatMap(({ primary }, index) => (primary === server ? [index] : []));
