import {
  type Direction,
  directionParameter,
  inDirections,
  type Link,
  type LinkFault,
  networkFault,
  numberParameter,
  type ProxyBehaviour,
  type Shaper,
  toxicityParameter,
} from "../network-fault.ts";

/** Sends a TCP RST to both sides of a connection. */
export const reset = networkFault({
  name: "reset",
  summary: "Connections are reset (TCP RST) immediately, after a delay, or after a given number of reply bytes",
  parameters: {
    after: {
      type: "duration",
      summary: "Time until the reset, counted from the start of the fault, or from when a later connection opens",
      default: "0ms",
      min: 0,
    },
    bytes: { type: "size", summary: "Number of reply bytes to forward before the reset; replaces after=", min: 0 },
    toxicity: toxicityParameter,
  },
  style: { colour: "network", pattern: "cross" },
  effects: () => ({ link: "interrupted" }),
  prepare(parameters) {
    const afterMs = Number(parameters.after);
    const bytes = numberParameter(parameters, "bytes", Number.NaN);
    return (link) => {
      if (!Number.isNaN(bytes)) return afterBytes(link, "replies", bytes, () => link.reset());
      if (afterMs === 0) {
        link.reset();
        return {};
      }
      const timer = setTimeout(() => link.reset(), afterMs);
      return { end: () => clearTimeout(timer) };
    };
  },
});

/**
 * Closes the proxy's listening port for the node. If only some clients are targeted, their connections are accepted and
 * immediately reset instead.
 */
export const refuse = networkFault({
  name: "refuse",
  summary: "New connections are refused, and existing ones are closed",
  parameters: {},
  targets: ["node", "link", "client"],
  style: { colour: "network", pattern: "cross" },
  effects: () => ({ link: "interrupted" }),
  refusesConnections: true,
  prepare: () => (link) => {
    link.close();
    return {};
  },
});

/**
 * Imitates a relay whose server is down, such as a published Docker port, which accepts a connection and then breaks
 * it.
 */
export const resetHandshake = networkFault({
  name: "reset-handshake",
  summary: "Open connections are closed. New connections are accepted, then reset as soon as the client sends data",
  parameters: {},
  targets: ["node", "link", "client"],
  onlyByName: true,
  style: { colour: "network", pattern: "cross" },
  effects: () => ({ link: "interrupted" }),
  prepare: () => (link) => {
    if (link.hasSent()) link.close();
    return { shape: { requests: () => link.reset() } };
  },
});

/**
 * Imitates the idle timeout of a load balancer or NAT gateway. Connections that wait in BLPOP or for pub/sub messages
 * count as idle.
 */
export const dropIdle = networkFault({
  name: "drop-idle",
  summary: "Idle connections are dropped, with a reset or silently",
  parameters: {
    idle: {
      type: "duration",
      summary: "How long a connection must be idle during the fault before it is dropped",
      default: "1s",
      min: 1,
    },
    mode: {
      type: "enum",
      summary:
        "reset: the client gets a TCP RST; silent: the client gets no notification and no more replies, even after the fault ends",
      values: ["reset", "silent"],
      default: "reset",
    },
  },
  onlyByName: true,
  style: { colour: "network", pattern: "cross" },
  effects: () => ({ link: "interrupted" }),
  prepare:
    ({ idle, mode }) =>
    (link) => {
      const timer = setTimeout(() => (mode === "silent" ? link.silence() : link.reset()), Number(idle));
      const keepAlive: Shaper = (bytes, dueMs, pass) => {
        timer.refresh();
        pass(bytes, dueMs);
      };
      return { shape: { requests: keepAlive, replies: keepAlive }, end: () => clearTimeout(timer) };
    },
});

export const slowClose = networkFault({
  name: "slow-close",
  summary: "Delays the closing of a connection",
  parameters: {
    delay: { type: "duration", summary: "How long the close is delayed", required: true, min: 0 },
    direction: directionParameter("both"),
    toxicity: toxicityParameter,
  },
  effects: () => ({}),
  prepare: (parameters) => () => ({
    closeDelayMs: inDirections(parameters, () => Number(parameters.delay)),
  }),
});

/** Closes the connection once a number of bytes have passed, even in the middle of a reply. */
export const limitData = networkFault({
  name: "limit-data",
  summary: "Connections are closed after a given number of bytes",
  parameters: {
    bytes: {
      type: "size",
      summary: "Number of bytes to forward before the connection is closed",
      required: true,
      min: 0,
    },
    direction: {
      type: "enum",
      summary: "Which bytes are counted",
      values: ["requests", "replies"],
      default: "replies",
    },
    toxicity: toxicityParameter,
  },
  effects: () => ({ link: "interrupted" }),
  prepare(parameters) {
    const limit = Number(parameters.bytes);
    const direction = parameters.direction as Direction;
    return (link) => afterBytes(link, direction, limit, () => link.close());
  },
});

/** Forwards only the first `limit` bytes in one direction, and runs `action` once they have been written. */
function afterBytes(link: Link, direction: Direction, limit: number, action: () => void): LinkFault {
  let left = limit;
  if (limit === 0) link.after(direction, action);
  return {
    shape: {
      [direction]: (bytes: Buffer, dueMs: number, pass: (bytes: Buffer, dueMs: number) => void) => {
        if (left <= 0) return;
        pass(bytes.subarray(0, left), dueMs);
        left -= bytes.length;
        if (left <= 0) link.after(direction, action);
      },
    },
  };
}

/**
 * Implements Toxiproxy's `timeout` toxic, which is not available in fault plans. It drops all data in `direction`, and
 * closes the connection after `after` ms, or else when the toxic is removed.
 */
export const toxiproxyTimeout: ProxyBehaviour = {
  prepare(parameters) {
    const afterMs = Number(parameters.after);
    const direction = parameters.direction as Direction;
    return (link) => {
      const timer = afterMs > 0 ? setTimeout(() => link.close(), afterMs) : undefined;
      return {
        gate: { [direction]: "lose" },
        end() {
          clearTimeout(timer);
          link.close();
        },
      };
    };
  },
};
