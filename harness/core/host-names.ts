export const LOOPBACK_HOST = /^(localhost|127\.[\d.]+|0\.0\.0\.0|::1?)$/;

/** Normalizes an address to `host:port`. All loopback names become `localhost`. */
export function normalizeHostPort(host: string, port: number): string {
  const name = host.toLowerCase().replace(/^\[(.*)\]$/, "$1");
  return `${LOOPBACK_HOST.test(name) ? "localhost" : name.includes(":") ? `[${name}]` : name}:${port}`;
}

/**
 * The ingestion paths of Sentry, OpenTelemetry (OTLP) and Elastic APM. In a normalized path, `*` replaces each segment
 * that contains a digit.
 */
const TELEMETRY =
  /\/api\/(\d+|\*)\/(envelope|store)\/$|^[^/]*\/(v1|\*)\/(traces|metrics|logs)$|\/intake\/(v2|\*)\/events$/;

/**
 * Whether a request goes to a telemetry endpoint.
 * @param address a URL path, or a normalized request such as `POST host/api/*`
 */
export const isTelemetryHost = (address: string): boolean => TELEMETRY.test(address);
