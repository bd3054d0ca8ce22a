// A search on reused processes repeats each request hundreds of times, so it must not reach real third-party APIs, even without a
// private network.
import { messageOf, UnavailableError } from "../../core/errors.ts";
import { findNamespaceLauncher, isInPrivateNetwork } from "../../sandbox/namespaces.ts";
import { listUnisolatedPrograms } from "../../sandbox/servers/unguarded.ts";
import { type AppPlan, listRoles } from "../../service/plan.ts";
import type { CommandIo } from "../io.ts";

const REACHES_PROVIDERS =
  "The search sends each request hundreds of times. With --network host, each of them reaches the real payment and email providers that your service calls, unless you stub them.";

/**
 * Returns true if no private network is available, so the connection guard in Node processes must block all external hosts.
 * @param network the requested `--network` value
 * @throws UnavailableError if the service has processes that the guard cannot cover
 */
export async function mustBlockExternalHosts(
  network: unknown,
  plan: AppPlan,
  { cwd, progress }: CommandIo,
): Promise<boolean> {
  if (isInPrivateNetwork()) return false;
  if (network !== "private") {
    progress.note(`Warning: ${REACHES_PROVIDERS}`);
    return false;
  }
  const unguarded = listUnisolatedPrograms({ commands: listRoles(plan).map(({ command }) => command.join(" ")), cwd });
  if (unguarded.length === 0) {
    progress.note(
      "This system does not allow Holdfast to create a private network. Instead, Holdfast blocks connections from Node processes to external hosts that have no stub.",
    );
    return true;
  }
  const reason = await findNamespaceLauncher().then(() => "", messageOf);
  throw new UnavailableError(
    `On this system, Holdfast can block external connections only for Node, and not for ${unguarded.join(", ")}. ${reason} ${REACHES_PROVIDERS}`,
    {
      code: "NO_PRIVATE_NETWORK",
    },
  );
}
