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
    "This continues scene 2, with the drift guard at 300,000 ms. The hybrid logical clock is the last line: the " +
      "greatest wall clock that the region has seen, its own or another's, and a counter for events in the same millisecond. " +
      "Cairo's hybrid clock still shows 220000, Frankfurt's time, which came with the document.",
  ],
  start: playedToEnd(documents),
  steps: [
    at(
      "cai",
      "Cairo, whose wall clock shows 100000, sets the price to 110.",
      setPrice(110),
      "A timestamp by the wall clock would be 100000, and lose against Frankfurt's 120 that Cairo has seen and replaced. " +
        "The timestamp is (220000,2,cai): above everything that Cairo had seen when it wrote.",
    ),
    send(
      "cai",
      "The document is replicated to Frankfurt.",
      receive,
      "Cairo wrote last, and wins: cause before effect.",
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
      "By the wall clock, 170000, this write would be older than the one before it, and lost without a trace. The hybrid " +
        "clock stays at 230000 and increments its counter.",
    ),
    send("fra", "The document is replicated to Cairo.", receive, "Cairo shows the last price that was set: 140."),
  ],
  show: showMug,
  moral:
    "A hybrid logical clock stays close to the wall clock, so that its timestamps mean something to people, and never goes " +
    "back: a write that has seen another is always later. Between writes that have not seen each other, the clocks " +
    "still decide, and one of the two is lost. A register cannot do better.",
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
      `all others an hour ahead. Hence a guard: a timestamp more than ${DEFAULT_MAX_DRIFT_MS} ms ahead of the local wall clock ` +
      "is refused, with an alert. Both guards have this default at the start; Cairo is 120 s behind, as before.",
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
      "It is Cairo's clock that is wrong, and Cairo that complains: the guard says that two clocks disagree, not which " +
        "of them is right. Nothing was changed, and the message will be sent again.",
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
      "An hour and two minutes ahead: refused under any sane guard.",
    ),
    at("cai", "Cairo writes something.", write, "The refused message did not affect Cairo's clock."),
  ],
  show: ({ stamp, guardMs, refusals }) => [
    { label: "clock", value: formatTimestamp(stamp) },
    { label: "guard", value: `${guardMs} ms` },
    { label: "refused", value: String(refusals) },
  ],
  moral:
    "Refuse the whole message, change nothing, raise an alert, and accept it later: the clock needs fixing, not the data. A clock " +
    "that is behind is detected too, because all other regions' messages appear to be ahead.",
};
