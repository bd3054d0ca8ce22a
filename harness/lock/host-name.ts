import type { LockPlan } from "../contracts/lock-plan.ts";

/** The value of `os.hostname()` and `HOSTNAME` in a worker. Undefined if the worker uses this machine's name. */
export const hostNameOf = ({ hasOwnHosts }: Pick<LockPlan, "hasOwnHosts">, worker: number): string | undefined =>
  hasOwnHosts ? `worker-host-${worker}` : undefined;

/** The flag that gives a Node process this host name, before any of its modules can read the true one. */
export function hostNameFlag(name: string): string {
  const code = `import os from "node:os"; import { syncBuiltinESMExports } from "node:module";
    const name = (process.env.HOSTNAME = ${JSON.stringify(name)}); os.hostname = () => name; syncBuiltinESMExports();`;
  return `--import=data:text/javascript,${encodeURIComponent(code)}`;
}
