import { UsageError } from "../core/errors.ts";

export const refusal = (message: string) => new UsageError(`testRedis: ${message}`);
