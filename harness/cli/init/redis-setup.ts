// The steps that give a workflow the Redis of the copied runs.
import { isVersionAtLeast } from "../../redis/find-system.ts";
import type { Subject } from "./subjects.ts";

/** Without a Redis on PATH, Holdfast downloads the runner's own package, which is this one on Ubuntu 24.04. */
const RUNNER_PACKAGE = "redis-server=7.0";

/** All jobs share one server. If the runs used several versions, it is the newest. */
export function planRedisSetup(subjects: readonly Subject[]): { steps: object[]; notes: string[] } {
  const used = subjects.flatMap(({ redis }) => redis ?? []);
  const newest = used.find((one) => used.every(({ version }) => isVersionAtLeast(one.version, version)));
  // The version goes into a script, and may come from a server's own answer.
  const [release] = /^\d+\.\d+/.exec(newest?.version ?? "") ?? [];
  const [product, name] = newest?.source === "valkey" ? ["Valkey", "valkey-server"] : ["Redis", "redis-server"];
  if (release === undefined || `${name}=${release}` === RUNNER_PACKAGE) return { steps: [], notes: [] };
  const run = `fetch() { micromamba create --yes --quiet --prefix "$RUNNER_TEMP/redis" --channel conda-forge "$1"; }
if ! fetch ${name}=${release}; then
  echo "::warning::${product} ${release} could not be installed, so this job uses the newest one of conda-forge."
  fetch ${name}
fi
# The package's folder has other programs too, such as openssl, which must not replace the runner's.
mkdir -p "$RUNNER_TEMP/redis-bin"
ln -sf "$RUNNER_TEMP"/redis/bin/redis-* "$RUNNER_TEMP/redis-bin"
echo "$RUNNER_TEMP/redis-bin" >> "$GITHUB_PATH"
`;
  return {
    steps: [
      { uses: "mamba-org/setup-micromamba@v3", with: { "init-shell": "none" } },
      { name: `Install ${product} ${release}`, run },
    ],
    notes: [`The workflow installs ${product} ${release} from conda-forge, because the copied run used it.`],
  };
}
