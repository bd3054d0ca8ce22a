import { UsageError } from "../../core/errors.ts";

export const notVirtual = (what: string): UsageError =>
  new UsageError(`${what} does not work in virtual time. Leave out --virtual.`, { code: "NOT_VIRTUAL" });
