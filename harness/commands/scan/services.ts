// Lists the servers that a package uses besides Redis and PostgreSQL, each with the options that provide or stub it.
import { formatTemplate, type Package } from "./project.ts";

interface Service {
  name: string;
  /** Matches the names of its client libraries. */
  clients: RegExp;
  /** Matches the variables that may have its address. */
  variables: RegExp;
  /** Its usual address. A service that speaks HTTP can be stubbed. */
  url: string;
  /** The headers without which its client rejects a reply. */
  headers?: Record<string, string>;
}

const SERVICES: readonly Service[] = [
  { name: "MongoDB", clients: /mongo(?!-sanitize)/, variables: /MONGO/, url: "mongodb://localhost:27017/test" },
  { name: "MySQL", clients: /mysql|mariadb/, variables: /MYSQL|MARIA/, url: "mysql://root@localhost:3306/test" },
  { name: "RabbitMQ", clients: /^amqp|^pika$|^bunny$/, variables: /AMQP|RABBIT/, url: "amqp://localhost:5672" },
  { name: "Kafka", clients: /kafka/, variables: /KAFKA/, url: "kafka://localhost:9092" },
  {
    name: "Elasticsearch or OpenSearch",
    clients: /elasticsearch|opensearch/,
    variables: /ELASTIC|OPENSEARCH|^ES_/,
    url: "http://localhost:9200",
    headers: { "x-elastic-product": "Elasticsearch" },
  },
  { name: "Meilisearch", clients: /meilisearch/, variables: /MEILI/, url: "http://localhost:7700" },
  { name: "Qdrant", clients: /qdrant/, variables: /QDRANT/, url: "http://localhost:6333" },
  { name: "ClickHouse", clients: /clickhouse/, variables: /CLICKHOUSE/, url: "http://localhost:8123" },
  { name: "MinIO", clients: /^minio$/, variables: /MINIO/, url: "http://localhost:9000" },
];

const ADDRESS_VARIABLE = /\b[A-Z][A-Z\d_]*_(UR[LI]|NODE)\b/g;
/** Matches the library in a Python import or a Ruby require. */
const IMPORT = /(?<=^(?:import |from |require ["']))\w+/gm;

/** Whether a variable has the address of such a server, for which a made-up value would be wrong. */
export const isServiceAddress = (name: string): boolean =>
  name.search(ADDRESS_VARIABLE) === 0 && SERVICES.some(({ variables }) => variables.test(name));

/** One note for each server that must run, and one for all that can be stubbed. */
export function describeServices({ manifest, sources }: Package): string[] {
  const own = sources.filter(({ isTest }) => !isTest);
  const imported = own.flatMap(({ name, text }) => (/\.(py|rb)$/.test(name) && text.match(IMPORT)) || []);
  const libraries = [...Object.keys(manifest.dependencies), ...imported];
  const used = SERVICES.filter(({ clients }) => libraries.some((name) => clients.test(name)));
  if (used.length === 0) return [];
  const addresses = [...new Set(own.flatMap(({ text }) => text.match(ADDRESS_VARIABLE) ?? []))];
  const formatEnv = ({ variables, url }: Service): string =>
    addresses.flatMap((name) => (variables.test(name) ? ` --env ${name}=${url}` : [])).join("");
  const stubbed = used.filter(({ url }) => url.startsWith("http"));
  const notes = used
    .filter((service) => !stubbed.includes(service))
    .map(
      (service) =>
        `It uses ${service.name}. Start a test server, and add --allow-port ${new URL(service.url).port}${formatEnv(service)}`,
    );
  if (stubbed.length === 0) return notes;
  const stubs = stubbed.map(
    ({ url, headers }) =>
      `  "${new URL(url).host}": () => Response.json({}${headers ? `, ${JSON.stringify({ headers })}` : ""}),`,
  );
  const heading = `It uses ${stubbed.map(({ name }) => name).join(", ")}. Save this as stubs.mjs, and add --scenario stubs.mjs${stubbed.map(formatEnv).join("")}`;
  return [...notes, formatTemplate(heading, ["export default { services: {", ...stubs, "} };"])];
}
