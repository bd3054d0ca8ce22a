export const LOCAL = /^(localhost|127\.[\d.]+|0\.0\.0\.0|::1?)$/;

/** `host:port`. All names of this machine are one. */
export function nameAddress(host: string, port: number): string {
  const name = host.toLowerCase().replace(/^\[(.*)\]$/, "$1");
  return `${LOCAL.test(name) ? "localhost" : name.includes(":") ? `[${name}]` : name}:${port}`;
}

/** The paths at which Sentry, OpenTelemetry's OTLP and Elastic APM take reports. In the kind of a request, `*` stands for a part with a digit. */
const TELEMETRY =
  /\/api\/(\d+|\*)\/(envelope|store)\/$|^[^/]*\/(v1|\*)\/(traces|metrics|logs)$|\/intake\/(v2|\*)\/events$/;

/** @param address a path, or the kind of an HTTP request */
export const isTelemetry = (address: string): boolean => TELEMETRY.test(address);
