import type { Direction } from "../network-fault.ts";

/** An abstraction of the event loop and its clock, so that tests can substitute fakes. */
interface EventLoop {
  /** Returns the monotonic time in ms. */
  now(): number;
  /** Schedules a callback like `setImmediate`: the event loop polls the sockets once first, without sleeping. */
  nextTurn(callback: () => void): void;
}

/**
 * Busy-polls the event loop for 60 us after the proxy forwards data, to keep its added latency low.
 *
 * Redis answers within 20 to 40 us, and the next request often follows as quickly. Waking a sleeping process takes
 * about as long, which would double the delay. Polling costs CPU time, so it is skipped:
 * - for a direction (requests or replies) in which the last eight polls received nothing;
 * - after many chunks in one iteration, because a short sleep then batches them better;
 * - after a slow iteration, which suggests that other processes need the CPU.
 */
export class BusyPoll {
  private turnsUntilMs = 0;
  private replyDueUntilMs = 0;
  private lastTurnMs = 0;
  private sleepsUntilMs = 0;
  private isTurning = false;
  private piecesInTurn = 0;
  private lastDirection: Direction = "requests";
  /**
   * How useful busy-polling has been after data in each direction. It rises when more data arrived during a poll, and
   * falls otherwise.
   */
  private readonly score: Record<Direction, number> = { requests: bestScore, replies: bestScore };
  private readonly skipped: Record<Direction, number> = { requests: 0, replies: 0 };
  private readonly loop: EventLoop;
  private readonly turn = () => this.onTurn();

  constructor(loop: EventLoop = { now: () => performance.now(), nextTurn: setImmediate }) {
    this.loop = loop;
  }

  /** Whether a request was forwarded within the last 60 us, so that its reply is imminent. */
  get awaitsReply(): boolean {
    return this.loop.now() < this.replyDueUntilMs;
  }

  /** Records that the proxy forwarded data in this direction, and starts busy-polling if that has been paying off. */
  passed(direction: Direction): void {
    if (this.isTurning) this.score[this.lastDirection] = Math.min(bestScore, this.score[this.lastDirection] + 1);
    this.lastDirection = direction;
    this.piecesInTurn++;
    const nowMs = this.loop.now();
    if (direction === "requests") this.replyDueUntilMs = nowMs + pollMs;
    if (!this.isWorthTurning(direction, nowMs)) {
      this.turnsUntilMs = 0;
      return;
    }
    this.turnsUntilMs = nowMs + pollMs;
    if (this.isTurning) return;
    this.isTurning = true;
    this.piecesInTurn = 1;
    this.lastTurnMs = nowMs;
    this.loop.nextTurn(this.turn);
  }

  private isWorthTurning(direction: Direction, nowMs: number): boolean {
    if (nowMs < this.sleepsUntilMs) return false;
    if (this.score[direction] > 0) return true;
    this.skipped[direction] = (this.skipped[direction] + 1) % retryEvery;
    return this.skipped[direction] === 0;
  }

  private onTurn(): void {
    const nowMs = this.loop.now();
    if (nowMs - this.lastTurnMs > longTurnMs) this.sleepsUntilMs = nowMs + sleepAfterLongTurnMs;
    else if (this.piecesInTurn >= manyPieces) this.sleepsUntilMs = nowMs + sleepAfterManyPiecesMs;
    this.lastTurnMs = nowMs;
    this.piecesInTurn = 0;
    if (nowMs < this.turnsUntilMs && nowMs >= this.sleepsUntilMs) {
      this.loop.nextTurn(this.turn);
      return;
    }
    this.isTurning = false;
    // Lower the score of a poll that timed out without data. A deadline of 0 means that `passed` cancelled the poll
    // instead.
    if (this.turnsUntilMs > 0) this.score[this.lastDirection] = Math.max(0, this.score[this.lastDirection] - 1);
  }
}

const pollMs = 0.06;
const bestScore = 8;
/**
 * Even where busy-polling has stopped paying off, it is retried once per this many chunks, in case the traffic has
 * changed.
 */
const retryEvery = 16;
const longTurnMs = 0.5;
const sleepAfterLongTurnMs = 100;
const manyPieces = 3;
const sleepAfterManyPiecesMs = 5;
