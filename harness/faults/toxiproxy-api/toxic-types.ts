import { z } from "zod";
import type { FaultDescription, FaultParameters } from "../../contracts/fault.ts";
import { messageOf } from "../../core/errors.ts";
import { readParameter } from "../plan-language/parse.ts";
import { networkFaults } from "../proxy/network/registry.ts";

/** An error response of the API, with the same text and HTTP status as Toxiproxy's. */
export class ApiError extends Error {
  readonly status: number;

  constructor(message: string, status: number) {
    super(message);
    this.name = "ApiError";
    this.status = status;
  }
}

export const badRequest = (detail: string) => new ApiError(`bad request body: ${detail}`, 400);

export type Stream = "upstream" | "downstream";

/** A Toxiproxy toxic's attributes, with defaults filled in. */
export type Attributes = Readonly<Record<string, number | string>>;

export interface ToxicType {
  /**
   * Validates a toxic's attributes and fills in missing ones, from `before` when updating a toxic. Throws `ApiError`
   * 400.
   */
  read(given: unknown, before?: Attributes): Attributes;
  /** Translates a toxic into the equivalent network fault. */
  fault(attributes: Attributes, stream: Stream, toxicity: number): { name: string; parameters: FaultParameters };
}

/**
 * Looks up a toxic type: one of Toxiproxy's own, or a Holdfast network fault, whose parameters become the toxic's
 * attributes.
 */
export function toxicTypeNamed(name: string): ToxicType | undefined {
  const own = toxiproxyTypes[name];
  if (own) return own;
  const fault = networkFaults.find((each) => each.name === name.replaceAll("_", "-"));
  return fault && faultType(fault);
}

const directionOf = (stream: Stream) => (stream === "upstream" ? "requests" : "replies");

/** The toxic types of Toxiproxy 2.9 (toxics/*.go). All attributes are integers that default to 0. */
const toxiproxyTypes: Readonly<Record<string, ToxicType>> = {
  latency: numeric(["latency", "jitter"], ({ latency, jitter }) => ({
    name: "latency",
    parameters: { base: latency, jitter },
  })),
  bandwidth: numeric(["rate"], ({ rate }) =>
    // With a rate of 0 Toxiproxy holds all bytes until the toxic is removed.
    rate <= 0 ? { name: "partition", parameters: {} } : { name: "bandwidth", parameters: { rate: rate * 1000 } },
  ),
  slow_close: numeric(["delay"], ({ delay }) => ({ name: "slow-close", parameters: { delay } })),
  timeout: numeric(["timeout"], ({ timeout }) => ({ name: "timeout", parameters: { after: timeout } })),
  reset_peer: numeric(["timeout"], ({ timeout }) => ({ name: "reset", parameters: { after: timeout } })),
  slicer: numeric(["average_size", "size_variation", "delay"], ({ average_size, size_variation, delay }) => ({
    name: "slicer",
    parameters: { size: Math.max(1, average_size), variation: size_variation, delay: delay / 1000 },
  })),
  limit_data: numeric(["bytes"], ({ bytes }) => ({ name: "limit-data", parameters: { bytes } })),
};

function numeric<Name extends string>(
  names: readonly Name[],
  fault: (attributes: Record<Name, number>) => { name: string; parameters: FaultParameters },
): ToxicType {
  const schema = z.object(Object.fromEntries(names.map((name) => [name, z.number().int().min(0).optional()])));
  return {
    read(given, before = {}) {
      const read = schema.safeParse(given ?? {});
      if (!read.success) throw badRequest(z.prettifyError(read.error));
      return Object.fromEntries(names.map((name) => [name, read.data[name] ?? before[name] ?? 0]));
    },
    fault(attributes, stream, toxicity) {
      const { name, parameters } = fault(attributes as Record<Name, number>);
      return { name, parameters: { ...parameters, direction: directionOf(stream), toxicity } };
    },
  };
}

const valuesSchema = z.record(z.string(), z.union([z.number(), z.string()]));

/**
 * Exposes a network fault as a toxic type. Attributes are strings with units (`"5ms"`), or numbers in ms, bytes, or
 * bytes per second.
 */
function faultType({ name: fault, parameters: known }: FaultDescription): ToxicType {
  return {
    read(given, before = {}) {
      const read = valuesSchema.safeParse(given ?? {});
      if (!read.success) throw badRequest(z.prettifyError(read.error));
      const attributes = Object.entries(read.data).map(([name, value]) => {
        const parameter = known[name];
        if (!parameter)
          throw badRequest(`${fault} has no attribute ${name}; its attributes are ${Object.keys(known).join(", ")}`);
        try {
          return [name, typeof value === "string" ? readParameter(parameter, value) : value] as const;
        } catch (error) {
          throw badRequest(`${name}: ${messageOf(error)}`);
        }
      });
      const complete = { ...before, ...Object.fromEntries(attributes) };
      for (const [name, { required }] of Object.entries(known)) {
        if (required && complete[name] === undefined) throw badRequest(`${fault} needs the attribute ${name}`);
      }
      return complete;
    },
    fault(attributes, stream, toxicity) {
      const parameters: Record<string, number | string> = {};
      if (known.direction) parameters.direction = directionOf(stream);
      if (known.toxicity) parameters.toxicity = toxicity;
      else if (known.probability) parameters.probability = toxicity;
      return { name: fault, parameters: { ...parameters, ...attributes } };
    },
  };
}
