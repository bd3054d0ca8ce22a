// A lock in the style of a NestJS service: a class with an injected client and a logger.
import { randomUUID } from "node:crypto";
import { Logger } from "@nestjs/common";

const RELEASE = 'if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end';

export class LockService {
  logger = new Logger(LockService.name);

  constructor(redis) {
    this.redis = redis;
  }

  async run(key, ttlMs, job) {
    const token = randomUUID();
    if ((await this.redis.set(key, token, "PX", ttlMs, "NX")) !== "OK") return;
    this.logger.debug(`Acquired ${key}`);
    await job().finally(() => this.redis.eval(RELEASE, 1, key, token));
  }
}
