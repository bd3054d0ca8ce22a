import type { CrdtRef } from "../../converge/plan.ts";
import { UsageError } from "../../core/errors.ts";
import { probeModule } from "../module-probe.ts";
import { userModulePath } from "./emit-test.ts";

/**
 * Returns a CRDT whose module loads in a child process.
 * @throws UsageError if the module exits, crashes or never finishes loading
 */
export async function requireLoadableCrdt(ref: CrdtRef): Promise<CrdtRef> {
  if (userModulePath(ref) === undefined) return ref;
  const { cannotLoad } = await probeModule(ref.path, { isCrdt: true });
  if (cannotLoad !== undefined) throw new UsageError(cannotLoad, { code: "BAD_MODULE" });
  return ref;
}
