import { z } from "zod";
import { type FaultParameters, numbered } from "../../contracts/fault.ts";
import { describeSchemaIssues, messageOf, UnavailableError, UsageError } from "../../core/errors.ts";
import { tryOr } from "../../core/try-or.ts";
import { type FaultNetwork, nowNs } from "../fault.ts";
import { withDefaults } from "../plan-language/parse.ts";
import { networkFaultNamed } from "../proxy/network/registry.ts";
import { inDirections, type NetworkFault, numberParameter, textParameter } from "../proxy/network-fault.ts";

interface ToxiproxyOptions {
  /** The URL of the Toxiproxy server's API, such as `http://127.0.0.1:8474`. */
  url: URL;
  /** The prefix of the names of the run's proxies. It keeps them apart from other proxies on the server. */
  prefix: string;
  /** The number of clients in the run. Toxiproxy cannot tell clients apart, so a fault must target all of them. */
  clients: number;
}

interface Toxic {
  type: string;
  stream: "upstream" | "downstream";
  attributes: Record<string, number>;
}

/**
 * A network fault translated for a Toxiproxy server: the toxics to add to some nodes' proxies, or whether to disable
 * those proxies.
 */
interface Translation {
  nodes: readonly string[];
  toxics: readonly Toxic[];
  disables: boolean;
  toxicity: number;
}

/**
 * Injects network faults through an external Toxiproxy server instead of the built-in proxy. It supports only whole
 * nodes and whole milliseconds, and no command faults, which `refuseIfUnable` checks before the run. Throws
 * `UnavailableError` if the server does not answer.
 */
export class ToxiproxyNetwork implements FaultNetwork {
  private readonly options: ToxiproxyOptions;
  private readonly nodes = new Set<string>();
  private readonly active = new Map<string, Translation>();

  private constructor(options: ToxiproxyOptions) {
    this.options = options;
  }

  /** Connects to a server that has version 2 of the API. */
  static async connect(options: ToxiproxyOptions): Promise<ToxiproxyNetwork> {
    const network = new ToxiproxyNetwork(options);
    const text = await network.call("GET", "/version").catch((error: unknown) => {
      throw error instanceof UnavailableError ? error : noToxiproxy(options.url, messageOf(error));
    });
    const version = (versionSchema.safeParse(text).data?.version ?? String(text)).trim();
    if (/^[01]\./.test(version)) {
      throw new UnavailableError(`Toxiproxy ${version} at ${options.url.origin} is too old: version 2 is needed.`);
    }
    return network;
  }

  /** Returns the Toxiproxy API's URL for the proxy in front of a node. */
  urlOf(node: string): string {
    return new URL(this.proxyPath(node), this.options.url).href;
  }

  /** Makes a proxy for a node, on the server's host. Resolves with the address that clients use. */
  async addNode({ name, upstream }: { name: string; upstream: { host: string; port: number } }) {
    const { hostname } = this.options.url;
    const upstreamHost = upstream.host.includes(":") ? `[${upstream.host}]` : upstream.host;
    const body = {
      name: this.proxyName(name),
      listen: `${hostname}:0`,
      upstream: `${upstreamHost}:${upstream.port}`,
      enabled: true,
    };
    const made = proxySchema.safeParse(await this.call("POST", "/proxies", body));
    if (!made.success) throw noToxiproxy(this.options.url, `POST /proxies: ${describeSchemaIssues(made.error)}`);
    this.nodes.add(name);
    return { host: hostname.replace(/^\[|\]$/g, ""), port: Number(made.data.listen.split(":").at(-1)) };
  }

  async setFault(id: string, fault: NetworkFault): Promise<{ atNs: bigint }> {
    const translation = translate(fault, { nodes: [...this.nodes], clients: this.options.clients });
    if (this.active.has(id)) await this.clearFault(id);
    this.active.set(id, translation);
    for (const node of translation.nodes) {
      const path = this.proxyPath(node);
      if (translation.disables) await this.call("POST", path, { enabled: false });
      for (const { type, stream, attributes } of translation.toxics) {
        const body = { name: toxicName(id, stream), type, stream, attributes, toxicity: translation.toxicity };
        await this.call("POST", `${path}/toxics`, body);
      }
    }
    return { atNs: nowNs() };
  }

  async clearFault(id: string): Promise<{ atNs: bigint }> {
    const translation = this.active.get(id);
    if (!translation) throw new Error(`No fault ${id} is active on the Toxiproxy server`);
    for (const node of translation.nodes) {
      const path = this.proxyPath(node);
      for (const { stream } of translation.toxics) await this.call("DELETE", `${path}/toxics/${toxicName(id, stream)}`);
      const isStillRefusing = [...this.active].some(
        ([other, { disables, nodes }]) => other !== id && disables && nodes.includes(node),
      );
      if (translation.disables && !isStillRefusing) await this.call("POST", path, { enabled: true });
    }
    this.active.delete(id);
    return { atNs: nowNs() };
  }

  /** Removes the proxies of this run, and no others. */
  async close(): Promise<void> {
    for (const node of this.nodes) await this.call("DELETE", this.proxyPath(node));
    this.nodes.clear();
  }

  private proxyName(node: string): string {
    return `${this.options.prefix}-${node.replaceAll(":", "-")}`;
  }

  private proxyPath(node: string): string {
    return `/proxies/${encodeURIComponent(this.proxyName(node))}`;
  }

  private async call(method: string, path: string, body?: unknown): Promise<unknown> {
    const { url } = this.options;
    let response: Response;
    try {
      response = await fetch(new URL(path, url), {
        method,
        signal: AbortSignal.timeout(10_000),
        headers: { "Content-Type": "application/json" },
        body: body === undefined ? null : JSON.stringify(body),
      });
    } catch (error) {
      throw new UnavailableError(
        `No Toxiproxy answers at ${url.origin}: ${messageOf(error)}. Start one, or remove --toxiproxy.`,
        { cause: error },
      );
    }
    const text = await response.text();
    if (!response.ok) throw new Error(`Toxiproxy refused ${method} ${path} (${response.status}): ${text.trim()}`);
    return tryOr(() => JSON.parse(text), text);
  }
}

/** Throws a `UsageError` with the reason if a Toxiproxy server cannot do this fault. */
export function refuseIfUnable(fault: NetworkFault, run: { nodes: readonly string[]; clients: number }): void {
  translate(fault, run);
}

function translate(fault: NetworkFault, run: { nodes: readonly string[]; clients: number }): Translation {
  const definition = networkFaultNamed(fault.name);
  const name = definition?.name ?? fault.name;
  const translation = translations[name];
  if (!definition || !translation) throw unable(name, "it does not parse Redis commands");
  const parameters = withDefaults(definition, fault.parameters);
  const toxicity = numberParameter(parameters, "toxicity", 1);
  const { disables = false, toxics = [] } = translation(parameters, name);
  if (fault.sides) throw unable(name, "it does not support a= and b=; use nodes as the target");
  return { nodes: wholeNodes(name, fault.targets, run), toxics, disables, toxicity };
}

type Translate = (parameters: FaultParameters, name: string) => { toxics?: Toxic[]; disables?: boolean };

/** Translators from network faults to Toxiproxy toxics, by fault name. */
const translations: Readonly<Record<string, Translate>> = {
  latency(parameters, name) {
    const distribution = textParameter(
      parameters,
      "distribution",
      parameters.p99 === undefined ? "uniform" : "lognormal",
    );
    if (distribution !== "uniform" || parameters.p99 !== undefined)
      throw unable(name, "it supports only uniform jitter (base= and jitter=), not p99= or other distributions");
    if (Number(parameters.correlation) !== 0) throw unable(name, "its jitter is not correlated");
    const latency = whole(name, "base", Number(parameters.base), "ms");
    const jitter = whole(name, "jitter", numberParameter(parameters, "jitter", 0), "ms");
    return { toxics: toxicsIn(parameters, "latency", { latency, jitter }) };
  },
  bandwidth(parameters, name) {
    const rate = whole(name, "rate", Number(parameters.rate) / 1000, "KB/s");
    if (rate < 1) throw unable(name, "the minimum is 1 KB/s");
    return { toxics: toxicsIn(parameters, "bandwidth", { rate }) };
  },
  slicer(parameters, name) {
    const size = whole(name, "size", Number(parameters.size), "bytes");
    const variation = whole(name, "variation", Number(parameters.variation), "bytes");
    const delay = whole(name, "delay", Number(parameters.delay) * 1000, "us");
    return {
      toxics: toxicsIn(parameters, "slicer", { average_size: size, size_variation: variation, delay }),
    };
  },
  partition: cutOff,
  "black-hole": cutOff,
  reset(parameters, name) {
    if (parameters.bytes !== undefined)
      throw unable(name, "it can reset a connection after a delay, but not after a number of bytes");
    const timeout = whole(name, "after", Number(parameters.after), "ms");
    return { toxics: [{ type: "reset_peer", stream: "downstream", attributes: { timeout } }] };
  },
  refuse: () => ({ disables: true }),
  "slow-close"(parameters, name) {
    const delay = whole(name, "delay", Number(parameters.delay), "ms");
    return { toxics: toxicsIn(parameters, "slow_close", { delay }) };
  },
  "limit-data"(parameters, name) {
    const bytes = whole(name, "bytes", Number(parameters.bytes), "bytes");
    return { toxics: toxicsIn(parameters, "limit_data", { bytes }) };
  },
};

function cutOff(parameters: FaultParameters, name: string): ReturnType<Translate> {
  if (parameters.mode === "hold")
    throw unable(name, "it can drop traffic (mode=lose), but cannot buffer it (mode=hold)");
  return { toxics: toxicsIn(parameters, "timeout", { timeout: 0 }) };
}

/**
 * Builds one Toxiproxy toxic for each direction that a fault's `direction` parameter selects: requests, replies or
 * both.
 */
function toxicsIn(parameters: FaultParameters, type: string, attributes: Record<string, number>): Toxic[] {
  const { requests, replies } = inDirections(parameters, () => ({ type, attributes }));
  const toxics: Toxic[] = [];
  if (requests) toxics.push({ ...requests, stream: "upstream" });
  if (replies) toxics.push({ ...replies, stream: "downstream" });
  return toxics;
}

/** Returns the nodes for which a fault targets every client, because Toxiproxy cannot tell clients apart. */
function wholeNodes(
  name: string,
  targets: readonly string[],
  run: { nodes: readonly string[]; clients: number },
): string[] {
  if (targets.length === 0) return [...run.nodes];
  const clients = numbered("client", run.clients);
  const isWhole = (node: string) =>
    targets.includes(node) ||
    clients.every((client) => targets.includes(client) || targets.includes(`${client}-${node}`));
  const nodes = run.nodes.filter(isWhole);
  const impossible = targets.filter(
    (target) => !nodes.some((node) => target === node || target.endsWith(`-${node}`) || clients.includes(target)),
  );
  if (nodes.length === 0 || impossible.length > 0) {
    throw unable(
      name,
      `it cannot tell clients apart, and the target ${(impossible.length > 0 ? impossible : targets).join(", ")} does not cover all clients`,
    );
  }
  return nodes;
}

function whole(name: string, parameter: string, value: number, unit: string): number {
  if (Number.isInteger(value)) return value;
  throw unable(name, `${parameter} must be a whole number of ${unit}, not ${value}`);
}

function unable(name: string, why: string): UsageError {
  return new UsageError(
    `A Toxiproxy server cannot inject ${name}: ${why}. Remove --toxiproxy to use the built-in proxy.`,
  );
}

function noToxiproxy(url: URL, why: string): UnavailableError {
  return new UnavailableError(
    `The service at ${url.origin} is not a Toxiproxy server (${why}). Correct the URL, or remove --toxiproxy.`,
  );
}

const versionSchema = z.object({ version: z.string() });
const proxySchema = z.object({ listen: z.string() });
const toxicName = (id: string, stream: string) => `${id}-${stream}`;
