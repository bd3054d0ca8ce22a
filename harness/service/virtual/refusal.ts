import { UsageError } from "../../core/errors.ts";

export const notVirtual = (what: string, advice = "Leave out --virtual."): UsageError =>
  new UsageError(`${what} does not work in virtual time. ${advice}`, { code: "NOT_VIRTUAL" });
