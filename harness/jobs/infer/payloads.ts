import { type Request, readCommands } from "../record/redis-commands.ts";

const STORE_COMMAND = /^([LR]PUSH|[SXZ]ADD|HM?SET|SET)$/i;
const MAX_VALUES = 100_000;
/** Values are compared by their beginning, because the proxy truncates long replies. */
const toPrefix = (text: string): string => text.slice(0, 200);

/**
 * Remembers the values that were stored in Redis. That identifies a reply with a job even if the job's name is encoded,
 * as in Celery.
 */
export class StoredPayloads {
  private readonly values = new Set<string>();

  note(words: readonly string[]): void {
    if (!STORE_COMMAND.test(words[0] ?? "") || this.values.size > MAX_VALUES) return;
    for (const { keys, values } of readCommands([words], 0))
      for (const value of values) if (value !== "" && !keys.includes(value)) this.values.add(toPrefix(value));
  }

  isInReply({ texts }: Request): boolean {
    return texts.some((text) => this.values.has(toPrefix(text)));
  }
}
