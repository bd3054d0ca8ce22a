import { createHash } from "node:crypto";
import { isIP } from "node:net";
import { confinement } from "../node/confinement.ts";

const LOOPBACK = "127.0.0.1";

/** Resolves a host name for the simulated `dns.lookup`. Returns undefined if that would need a real DNS server. */
export function findAddress(host: string): string | undefined {
  if (isIP(host)) return host;
  if (host === "localhost" || confinement.isLocalName(host)) return LOOPBACK;
  return confinement.isStub(host) ? makeStubAddress(host) : undefined;
}

/**
 * Derives a stub host's IP address from its name, so that all processes agree on it. No real server uses the reserved
 * range 240.0.0.0/8.
 */
export function makeStubAddress(host: string): string {
  if (host === "localhost") return LOOPBACK;
  return isIP(host) ? host : `240.${createHash("sha256").update(host).digest().subarray(0, 3).join(".")}`;
}
