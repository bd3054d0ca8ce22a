import type { CrdtRef } from "../../converge/plan.ts";
import { UsageError } from "../../core/errors.ts";
import { probeModule } from "../module-probe.ts";
import { userModulePath } from "./emit-test.ts";

/**
 * Loads a user's module under the I/O guards in a child process, and allows real I/O in later loads if it exported a CRDT adapter. The
 * result must not be stored, because the file may become a `defineReplicas` definition.
 * @throws UsageError if the module exits or never finishes loading
 */
export async function recognizeAdapter(ref: CrdtRef): Promise<CrdtRef> {
  if (userModulePath(ref) === undefined) return ref;
  const { cannotLoad, isAdapter } = await probeModule(ref.path, { isCrdt: true });
  if (cannotLoad !== undefined) throw new UsageError(cannotLoad, { code: "BAD_MODULE" });
  return isAdapter ? { ...ref, isAdapter } : ref;
}
