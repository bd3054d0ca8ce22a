import type { NetworkFaultDefinition } from "../network-fault.ts";
import { bandwidth, blackHole, latency, partition, slicer } from "./byte-faults.ts";
import {
  delayReply,
  delayRequest,
  duplicate,
  errorReply,
  loseReply,
  loseRequest,
  pauseBetween,
  resetAfterApply,
} from "./command-faults.ts";
import { dropIdle, limitData, refuse, reset, resetHandshake, slowClose } from "./connection-faults.ts";
import { managedFailover } from "./managed-failover.ts";

/**
 * Every fault of the network, in the order in which they are listed. The proxy's process loads only this list: the
 * faults of servers need a Redis client, which would slow down its start.
 */
export const networkFaults: readonly NetworkFaultDefinition[] = [
  latency,
  bandwidth,
  slicer,
  partition,
  blackHole,
  reset,
  resetAfterApply,
  refuse,
  resetHandshake,
  dropIdle,
  managedFailover,
  slowClose,
  limitData,
  delayReply,
  delayRequest,
  loseReply,
  loseRequest,
  errorReply,
  duplicate,
  pauseBetween,
];

/** The network fault with this name or alias. */
export function networkFaultNamed(name: string): NetworkFaultDefinition | undefined {
  return networkFaults.find((fault) => fault.name === name || fault.aliases?.includes(name));
}
