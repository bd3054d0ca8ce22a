import { filterPidsWithTcpSockets, findExecutable } from "../../core/supervisor/process-details.ts";
import { descendantsOf, identifyProcess, type ProcessIdentity } from "../../core/supervisor/process-identity.ts";
import type { Deployment } from "../../service/host/deployment.ts";

/**
 * Lists the processes that may run jobs for a parent that talks to the queue, as in Celery's pool. They have their
 * parent's executable, unlike a tool such as esbuild. A parent without a connection, such as npm, cannot acknowledge a
 * dead child's job.
 */
export function listJobChildren({ processes }: Deployment): ProcessIdentity[] {
  return processes.listPids().flatMap((pid) => {
    const [parent, [executable]] = [identifyProcess(pid), findExecutable(pid)];
    if (!parent || !executable) return [];
    const children = descendantsOf([parent]).filter((child) => findExecutable(child.pid).includes(executable));
    return children.length > 0 && filterPidsWithTcpSockets([pid]).length > 0 ? children : [];
  });
}
