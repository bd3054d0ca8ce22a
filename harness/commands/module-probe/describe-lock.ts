import type { LockModule } from "../../contracts/lock-adapter.ts";
import { shellLiteral } from "../../core/config/option.ts";
import { messageOf } from "../../core/errors.ts";
import { exportedFunction } from "../../core/load-module.ts";
import { adaptByCall } from "../../lock/call/call.ts";
import { proposeCall } from "../../lock/call/propose-call.ts";
import { flawOfCapabilities } from "../../lock/worker/verify-lock.ts";

export interface LockDescription extends Omit<LockModule, "createLock"> {
  /** The whole message, if the module cannot be used. */
  refusal?: string;
}

const OR_AN_ADAPTER =
  "or write a small adapter: a file that exports `defineLock({ using })` (docs/guides/your-lock.md).";

export function describeLock(module: Record<string, unknown>, path: string, call?: string): LockDescription {
  if (call !== undefined) return describeCall(module, path, call);
  try {
    exportedFunction(module, "createLock", path);
  } catch (error) {
    const proposal = proposeCall(module);
    if (proposal === undefined) {
      const advice = `Say how to call your lock, as in --call 'withLock(name, ttlMs, work)', ${OR_AN_ADAPTER}`;
      return { refusal: `--lock: ${messageOf(error)}. ${advice}` };
    }
    return {
      refusal:
        `--lock: ${path} is not an adapter, so say how to call it. Its parameter names suggest: --call ${shellLiteral(proposal)}. ` +
        `Check the unit of the TTL (ttlMs or ttlSeconds), ${OR_AN_ADAPTER}`,
    };
  }
  const { capabilities, changedDefaults, packages = [] } = module as Partial<LockModule>;
  if (capabilities !== undefined && typeof capabilities?.nodes !== "number") {
    return {
      refusal: `--lock ${path}: its \`capabilities\` must have renewal, fencing, nodes and client. See the type LockCapabilities.`,
    };
  }
  const flaw = capabilities === undefined ? undefined : flawOfCapabilities(capabilities);
  if (flaw !== undefined) return { refusal: `--lock: the \`capabilities\` of ${path} say ${flaw}.` };
  return { capabilities, changedDefaults, packages };
}

function describeCall(module: Record<string, unknown>, path: string, call: string): LockDescription {
  try {
    return { capabilities: adaptByCall(module, call, path).capabilities };
  } catch (error) {
    const proposal = proposeCall(module);
    const advice = proposal === undefined ? "" : ` Its exports suggest --call ${shellLiteral(proposal)}.`;
    return { refusal: `--call ${shellLiteral(call)}: ${messageOf(error).replace(/(?<![.?])$/, ".")}${advice}` };
  }
}
