import type { FaultParameter, FaultParameters, Sides } from "../../../contracts/fault.ts";
import { delayParameters, randomDelays } from "../delay-distribution.ts";
import {
  directionParameter,
  inDirections,
  type Link,
  type LinkFault,
  longLatencyMs,
  networkFault,
  type Shaper,
  toxicityParameter,
} from "../network-fault.ts";
import { includesSource } from "../sources.ts";

/** Delays bytes without reordering them. Delays are accurate to 0.1 ms. */
export const latency = networkFault({
  name: "latency",
  aliases: ["jitter"],
  summary: "Adds network latency: a base delay plus random jitter with a given spread or 99th percentile",
  parameters: {
    base: { type: "duration", summary: "The delay, or the minimum delay if p99 is set", default: "0ms", min: 0 },
    ...delayParameters,
    distribution: {
      ...delayParameters.distribution,
      summary: "Distribution of the jitter; with p99 the default is lognormal, else uniform",
    },
    correlation: {
      type: "number",
      summary: "Correlation between consecutive delays",
      default: "0",
      min: 0,
      max: 0.999,
    },
    direction: directionParameter("replies"),
    toxicity: toxicityParameter,
  },
  effects: ({ base }) => ({ holdsReplies: Number(base ?? 0) >= longLatencyMs }),
  prepare: (parameters) => (link) => ({
    shape: inDirections(parameters, () => delayed(randomDelays(parameters, link.random))),
  }),
});

function delayed(nextDelayMs: () => number): Shaper {
  let lastMs = 0;
  return (bytes, dueMs, pass) => {
    lastMs = Math.max(lastMs, dueMs + nextDelayMs());
    pass(bytes, lastMs);
  };
}

/**
 * Limits the bytes per second. To keep the rate even, large chunks are split into slices that each take a few
 * milliseconds.
 */
export const bandwidth = networkFault({
  name: "bandwidth",
  summary: "Limits the bandwidth",
  parameters: {
    rate: { type: "rate", summary: "Bytes per second", required: true, min: 1 },
    direction: directionParameter("replies"),
    toxicity: toxicityParameter,
  },
  effects: () => ({ holdsReplies: true }),
  prepare(parameters) {
    const bytesPerMs = Number(parameters.rate) / 1000;
    return () => ({ shape: inDirections(parameters, () => limited(bytesPerMs)) });
  },
});

function limited(bytesPerMs: number): Shaper {
  const sliceBytes = Math.max(1, Math.floor(bytesPerMs * sliceMs));
  let freeAtMs = 0;
  return (bytes, dueMs, pass) => {
    for (let at = 0; at < bytes.length; at += sliceBytes) {
      const slice = bytes.subarray(at, at + sliceBytes);
      // Deliver each slice at the time when a link of this bandwidth would have finished sending it.
      freeAtMs = Math.max(freeAtMs, dueMs) + slice.length / bytesPerMs;
      pass(slice, freeAtMs);
    }
  };
}

const sliceMs = 5;

/** Splits the stream into small writes, so that readers get replies in pieces. */
export const slicer = networkFault({
  name: "slicer",
  summary: "TCP data arrives in small chunks, with a pause after each",
  parameters: {
    size: { type: "size", summary: "Average chunk size", default: "64B", min: 1 },
    variation: {
      type: "size",
      summary: "Maximum deviation from the average chunk size",
      default: "0B",
      min: 0,
    },
    delay: { type: "duration", summary: "Pause after each piece", default: "0.01ms", min: 0 },
    direction: directionParameter("replies"),
    toxicity: toxicityParameter,
  },
  effects: () => ({}),
  prepare(parameters) {
    const size = Number(parameters.size);
    const variation = Math.min(Number(parameters.variation), size - 1);
    const delayMs = Number(parameters.delay);
    return ({ random }) => {
      const nextSize = () => Math.round(size + variation * (2 * random() - 1));
      return { shape: inDirections(parameters, () => sliced(nextSize, delayMs)) };
    };
  },
});

function sliced(nextSize: () => number, delayMs: number): Shaper {
  let freeAtMs = 0;
  return (bytes, dueMs, pass) => {
    for (let at = 0; at < bytes.length;) {
      const end = at + Math.max(1, nextSize());
      freeAtMs = Math.max(freeAtMs, dueMs);
      pass(bytes.subarray(at, end), freeAtMs);
      freeAtMs += delayMs;
      at = end;
    }
  };
}

/**
 * Partitions two sets of processes. Their traffic is buffered and delivered when the fault ends, as TCP retransmission
 * would do.
 */
export const partition = networkFault({
  name: "partition",
  summary: "Partitions two sets of processes, in one or both directions; buffered traffic arrives when the fault ends",
  parameters: partitionParameters("hold"),
  style: { colour: "network", pattern: "hatch" },
  effects: () => ({ link: "interrupted", holdsReplies: true }),
  prepare: cutOff,
});

/** Drops every byte. Connections that lost bytes are reset when the fault is over. */
export const blackHole = networkFault({
  name: "black-hole",
  summary: "Drops all traffic; connections that lost data are reset when the fault ends",
  parameters: partitionParameters("lose"),
  style: { colour: "network", pattern: "cross" },
  effects: () => ({ link: "interrupted", holdsReplies: true }),
  prepare: cutOff,
});

function partitionParameters(mode: "hold" | "lose"): Readonly<Record<string, FaultParameter>> {
  return {
    a: {
      type: "endpoints",
      needs: "b",
      summary:
        "One side of the partition, as names joined by +: client:1+client:2+node:1. If a and b are omitted, the fault's targets are cut off from everything else",
    },
    b: { type: "endpoints", needs: "a", summary: "The other side of the partition" },
    way: {
      type: "enum",
      summary: "Which direction is blocked between the two sides of the partition",
      values: ["both", "a-to-b", "b-to-a"],
      default: "both",
    },
    direction: {
      type: "enum",
      summary: "Which traffic direction is blocked, if a and b are not given",
      values: ["requests", "replies", "both"],
      default: "both",
    },
    mode: {
      type: "enum",
      summary:
        "hold: traffic arrives when the fault ends, as with TCP retransmission; lose: traffic is dropped, and the connection is reset when the fault ends",
      values: ["hold", "lose"],
      default: mode,
    },
    toxicity: toxicityParameter,
  };
}

function cutOff(parameters: FaultParameters, sides: Sides | undefined): (link: Link) => LinkFault {
  const mode = parameters.mode as "hold" | "lose";
  if (!sides) return () => ({ gate: inDirections(parameters, () => mode) });
  const { way } = parameters;
  const { a, b } = sides;
  const isBlocked = (from: string, to: string) =>
    (way !== "b-to-a" && includesSource(a, from) && includesSource(b, to)) ||
    (way !== "a-to-b" && includesSource(b, from) && includesSource(a, to));
  return ({ source, node }) => {
    const gate: LinkFault["gate"] = {};
    // Requests go from the source to the node, and replies back.
    if (isBlocked(source, node)) gate.requests = mode;
    if (isBlocked(node, source)) gate.replies = mode;
    return { gate };
  };
}
