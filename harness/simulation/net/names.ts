import { createHash } from "node:crypto";
import { isIP } from "node:net";
import { confinement } from "../node/confinement.ts";

const LOOPBACK = "127.0.0.1";

/** What `dns.lookup` finds within a run. Undefined: only a name server knows this host. */
export function findAddress(host: string): string | undefined {
  if (isIP(host)) return host;
  if (host === "localhost" || confinement.isLocalName(host)) return LOOPBACK;
  return confinement.isStub(host) ? makeStubAddress(host) : undefined;
}

/** Each process of a run derives the same address from the name. It lies in a reserved range, which no real server has. */
export function makeStubAddress(host: string): string {
  if (host === "localhost") return LOOPBACK;
  return isIP(host) ? host : `240.${createHash("sha256").update(host).digest().subarray(0, 3).join(".")}`;
}
