import { option, stringParser } from "../core/config/option.ts";

/** The option `--redis-bin`, under the heading `group` of a command's help. */
export const redisBinOption = (group: string) =>
  option({
    group,
    type: stringParser("PATH"),
    whenAbsent: "on PATH, or a private copy",
    summary: "The redis-server or valkey-server to start",
  });
