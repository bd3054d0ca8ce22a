// The compose files of the topologies, from the same facts as the local ones: how many servers there are and their
// directives. `node docker/write.ts` writes them; a test holds the stored files against what comes out here.
import { stringify } from "yaml";
import { REDIS_IMAGE } from "../harness/redis/container.ts";
import { serverConfig } from "../harness/redis/server-process.ts";
import { type TopologyShape, topologies } from "../harness/redis/topologies/shapes.ts";

const PORT = 6379;
/** Where this machine finds `node:1`; the others follow. */
const FIRST_PUBLISHED = 7001;

/** The harness writes its results as the user whom their folder belongs to. */
// biome-ignore lint/suspicious/noTemplateCurlyInString: a variable of Compose
const RESULTS_OWNER = "${HOLDFAST_USER:-1000:1000}";
const RESULTS = {
  type: "bind",
  source: "../../harness-results",
  target: "/work/harness-results",
  // An engine would make it as root's.
  bind: { create_host_path: false },
};

type Service = Readonly<Record<string, unknown>>;

/**
 * Sentinels and the nodes of a cluster tell a client where to connect, which would lead it past the proxy. So Holdfast
 * starts these servers itself, in its own container. It can then fail them over, too.
 */
const runsInside = ({ name }: TopologyShape): boolean => name === "sentinel" || name === "cluster";

/** The text of `compose/<topology>.yaml`. */
function composeFile(shape: TopologyShape): string {
  const servers = runsInside(shape) ? {} : nodes(shape);
  const services = { ...servers, harness: harness(shape, Object.keys(servers)) };
  return `${head(shape)}${stringify({ name: `holdfast-${shape.name}`, services, networks: { default: {} } }, { lineWidth: 0 })}`;
}

export const composeFiles = (): Record<string, string> =>
  Object.fromEntries(topologies.map((shape) => [`compose/${shape.name}.yaml`, composeFile(shape)]));

function head(shape: TopologyShape): string {
  const compose = `docker compose -f docker/compose/${shape.name}.yaml`;
  const where = runsInside(shape) ? "which the harness starts in its container" : "and the harness beside them";
  const commands = [
    'mkdir -p harness-results && export HOLDFAST_USER="$(id -u):$(id -g)"',
    ...(runsInside(shape) ? [] : [`${compose} up --detach --wait${shape.name === "single" ? "" : " && sleep 1"}`]),
    `${compose} run --rm harness`,
  ];
  return `# ${shape.summary}, ${where}. Made by docker/write.ts; change that instead.\n#   ${commands.join("\n#   ")}\n`;
}

const nodes = ({ name, nodes: count }: TopologyShape): Record<string, Service> =>
  Object.fromEntries(
    range(count).map((number) => [`node-${number}`, server(number, name === "replicated" && number > 1)]),
  );

const waitFor = (names: readonly string[]): Service =>
  names.length === 0
    ? {}
    : { depends_on: Object.fromEntries(names.map((name) => [name, { condition: "service_healthy" }])) };

/** A server with the directives that a local one gets. */
function server(number: number, isReplica: boolean): Service {
  const config = serverConfig({
    version: "8.0.0",
    port: PORT,
    folder: "/data",
    persistence: "none",
    sentinel: false,
    published: true,
    config: isReplica ? { replicaof: `node-1 ${PORT}` } : {},
  });
  return {
    image: REDIS_IMAGE,
    // Compose puts a variable where one dollar stands.
    environment: { REDIS_CONF: config.replaceAll("$", "$$$$") },
    entrypoint: ["sh", "-c", `printf '%s' "$$REDIS_CONF" > /data/redis.conf && exec redis-server /data/redis.conf`],
    init: true,
    user: "redis",
    tmpfs: ["/data:mode=0777"],
    read_only: true,
    ports: [`127.0.0.1:${FIRST_PUBLISHED + number - 1}:${PORT}`],
    healthcheck: {
      test: ["CMD", "redis-cli", "-p", String(PORT), "ping"],
      interval: "1s",
      timeout: "2s",
      retries: 30,
    },
    ...waitFor(isReplica ? ["node-1"] : []),
  };
}

function harness(shape: TopologyShape, servers: readonly string[]): Service {
  const urls = runsInside(shape)
    ? ["--topology", shape.name]
    : servers.slice(0, shape.clientNodes).flatMap((name) => ["--redis", `redis://${name}:${PORT}`]);
  const lock = shape.clientNodes > 1 ? ["--lock", "redlock"] : [];
  return {
    image: "holdfast",
    build: { context: "../..", dockerfile: "docker/Dockerfile" },
    command: ["lock", ...urls, ...lock, "--faults", "jitter(base=0.2ms, p99=1.5ms), worker-stop(at=2s, for=3s)"],
    user: RESULTS_OWNER,
    volumes: [RESULTS],
    profiles: ["run"],
    ...waitFor(servers),
  };
}

const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index + 1);
