import {
  ClockDriftError,
  DEFAULT_MAX_DRIFT_MS,
  formatTimestamp,
  HybridLogicalClock,
  type Timestamp,
} from "../../crdts/types/hlc.ts";
import { alert, at, clockMoves, playedToEnd, type RegionStage, type Scene, send } from "../scene.ts";
import { documents, LAB_GUARD_MS, type Mug, receive, setPrice, showMug } from "./documents.ts";

export const clockStepsBack: Scene<Mug> = {
  id: "4",
  title: "A wall clock steps back; the hybrid logical clock does not",
  setting: [
    "This continues scene 2, with the drift guard at 300,000 ms. The last line shows the hybrid logical clock. It consists of the latest wall-clock time that the region has seen, from any region, and a counter for events in the same millisecond. " +
      "Cairo's hybrid clock still shows 220000, Frankfurt's time, which came with the document.",
  ],
  start: playedToEnd(documents),
  steps: [
    at(
      "cai",
      "Cairo, whose wall clock shows 100000, sets the price to 110.",
      setPrice(110),
      "With a wall-clock timestamp of 100000, this write would lose to Frankfurt's price of 120, which it is meant to replace. Its hybrid timestamp is (220000,2,cai), which is later than everything that Cairo has seen.",
    ),
    send(
      "cai",
      "The document is replicated to Frankfurt.",
      receive,
      "Cairo wrote last and wins, so causal order is preserved.",
    ),
    clockMoves("fra", 10_000, "Ten seconds pass in Frankfurt."),
    at(
      "fra",
      "Frankfurt sets the price to 130.",
      setPrice(130),
      "The wall clock is ahead again, so the counter resets to 0.",
    ),
    clockMoves("fra", -60_000, "Frankfurt's clock is corrected: it steps back by a minute."),
    at(
      "fra",
      "Frankfurt sets the price to 140.",
      setPrice(140),
      "By the wall clock, 170000, this write would look older than the previous one, and be silently lost. The hybrid " +
        "clock stays at 230000 and increments its counter.",
    ),
    send("fra", "The document is replicated to Cairo.", receive, "Cairo shows the last price that was set: 140."),
  ],
  show: showMug,
  moral:
    "A hybrid logical clock stays close to the wall clock, so its timestamps are readable, but it never goes back. A write always gets a later timestamp than the writes that its region has seen. Between concurrent writes, the clocks still decide, and one write is lost. A last-writer-wins register cannot avoid that.",
};

interface GuardedClock {
  readonly stamp: Timestamp;
  readonly guardMs: number;
  readonly refusals: number;
}

type At = RegionStage<GuardedClock>;

const HOUR_MS = 3_600_000;

/** Makes a `HybridLogicalClock` for one step, from the region's saved timestamp. */
const clockOf = ({ state, wallMs }: At) =>
  new HybridLogicalClock({
    node: state.stamp.node,
    clock: { now: () => wallMs },
    maxDriftMs: state.guardMs,
    saved: state.stamp,
  });

const write = (region: At): GuardedClock => ({ ...region.state, stamp: clockOf(region).now() });

function receiveGuarded(
  region: At,
  { stamp: remote }: GuardedClock,
): GuardedClock | readonly [GuardedClock, ReturnType<typeof alert>] {
  try {
    return { ...region.state, stamp: clockOf(region).receive(remote) };
  } catch (error) {
    if (!(error instanceof ClockDriftError)) throw error;
    const text = `${error.code}: ${formatTimestamp(remote)} is ${error.driftMs} ms ahead, ${region.state.guardMs} are allowed`;
    return [{ ...region.state, refusals: region.state.refusals + 1 }, alert(text)];
  }
}

const widened = ({ state }: At): GuardedClock => ({ ...state, guardMs: LAB_GUARD_MS });

export const clockDrift: Scene<GuardedClock> = {
  id: "5e",
  title: "The drift guard: a message from a clock that is far ahead is refused",
  setting: [
    "A hybrid logical clock adopts the greatest time that it sees. One region whose clock is an hour ahead would drag " +
      `all others an hour ahead. A drift guard prevents this: a timestamp more than ${DEFAULT_MAX_DRIFT_MS} ms ahead of the local wall clock ` +
      "is refused, with an alert. Both regions start with this default limit. Cairo is 120 s behind, as before.",
  ],
  start: {
    fra: { wallMs: 220_000, state: { stamp: { l: 0, c: 0, node: "fra" }, guardMs: DEFAULT_MAX_DRIFT_MS, refusals: 0 } },
    cai: { wallMs: 100_000, state: { stamp: { l: 0, c: 0, node: "cai" }, guardMs: DEFAULT_MAX_DRIFT_MS, refusals: 0 } },
    link: "up",
  },
  steps: [
    at("fra", "Frankfurt writes something.", write),
    send(
      "fra",
      "The message arrives in Cairo.",
      receiveGuarded,
      "Cairo raises the alert, although its own clock is the wrong one. The guard shows only that two clocks disagree, not which is right. Nothing was changed, and the message will be sent again.",
    ),
    at("cai", `Someone sets Cairo's guard to ${LAB_GUARD_MS} ms, as in scenes 2 to 4.`, widened),
    send("fra", "The message is sent again.", receiveGuarded, "Cairo now accepts the message, and advances its clock."),
    at(
      "cai",
      "Cairo writes something.",
      write,
      "The new timestamp is two logical ticks after the received (220000,0,fra).",
    ),
    clockMoves("fra", HOUR_MS, "Frankfurt's clock jumps an hour ahead."),
    at("fra", "Frankfurt writes something.", write),
    send(
      "fra",
      "The message arrives in Cairo.",
      receiveGuarded,
      "The timestamp is an hour and two minutes ahead, so any reasonable limit refuses it.",
    ),
    at("cai", "Cairo writes something.", write, "The refused message did not affect Cairo's clock."),
  ],
  show: ({ stamp, guardMs, refusals }) => [
    { label: "clock", value: formatTimestamp(stamp) },
    { label: "guard", value: `${guardMs} ms` },
    { label: "refused", value: String(refusals) },
  ],
  moral:
    "The guard refuses the whole message, changes nothing, and raises an alert. The message is accepted once the clock is fixed. A clock " +
    "that is behind is detected too, because all other regions' messages appear to be ahead.",
};
