import type { Direction } from "../network-fault.ts";

/** The event loop and its clock. Tests put their own in its place. */
interface EventLoop {
  /** ms, monotonic. */
  now(): number;
  /** Calls back in the next turn. The loop looks at the sockets once before that, and does not sleep. */
  nextTurn(callback: () => void): void;
}

/**
 * Keeps the event loop turning for 60 us after bytes have passed.
 *
 * Redis answers a request within 20 to 40 us, and the next request often comes as quickly. A process that sleeps takes
 * about as long to wake up, which would double the delay. But turning takes processor time, so the loop may sleep
 * - after bytes in a direction (requests or replies) which nothing followed soon, the last eight times;
 * - after many pieces in one turn, since a short sleep lets more of them come together;
 * - after a turn that took long: other processes need this processor.
 */
export class BusyPoll {
  private turnsUntilMs = 0;
  private replyDueUntilMs = 0;
  private lastTurnMs = 0;
  private sleepsUntilMs = 0;
  private isTurning = false;
  private piecesInTurn = 0;
  private lastDirection: Direction = "requests";
  /** Rises each time that bytes followed soon after bytes in this direction, and falls each time that none did. */
  private readonly score: Record<Direction, number> = { requests: bestScore, replies: bestScore };
  private readonly skipped: Record<Direction, number> = { requests: 0, replies: 0 };
  private readonly loop: EventLoop;
  private readonly turn = () => this.onTurn();

  constructor(loop: EventLoop = { now: () => performance.now(), nextTurn: setImmediate }) {
    this.loop = loop;
  }

  /** True for 60 us after a request has passed, whether the loop is kept turning or not. */
  get awaitsReply(): boolean {
    return this.loop.now() < this.replyDueUntilMs;
  }

  /** Bytes have passed in this direction. */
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
    // No bytes came during the polling, unless `passed` ended it.
    if (this.turnsUntilMs > 0) this.score[this.lastDirection] = Math.max(0, this.score[this.lastDirection] - 1);
  }
}

const pollMs = 0.06;
const bestScore = 8;
/** A direction with the lowest score is still polled once in this many times. */
const retryEvery = 16;
const longTurnMs = 0.5;
const sleepAfterLongTurnMs = 100;
const manyPieces = 3;
const sleepAfterManyPiecesMs = 5;
