import type { LockPlan } from "../contracts/lock-plan.ts";

/** What `os.hostname()` and `HOSTNAME` say in a worker. Undefined: what they say on this machine. */
export const hostNameOf = ({ hasOwnHosts }: Pick<LockPlan, "hasOwnHosts">, worker: number): string | undefined =>
  hasOwnHosts ? `worker-host-${worker}` : undefined;

/** The flag that gives a Node process this host name, before any of its modules can read the true one. */
export function hostNameFlag(name: string): string {
  const code = `import os from "node:os"; import { syncBuiltinESMExports } from "node:module";
    const name = (process.env.HOSTNAME = ${JSON.stringify(name)}); os.hostname = () => name; syncBuiltinESMExports();`;
  return `--import=data:text/javascript,${encodeURIComponent(code)}`;
}
