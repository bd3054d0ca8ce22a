import type { AsyncCrdtAdapter, AsyncReplica, Awaitable } from "../../contracts/crdt-adapter.ts";
import { UsageError } from "../../core/errors.ts";
import { tryOr } from "../../core/try-or.ts";
import { isPromise } from "../task.ts";
import { listRegionIds, sampleContext } from "../world/region.ts";
import {
  checkReplica,
  type LoadedAdapter,
  type PreparedAdapter,
  type PreparedReplica,
  READERS,
  withOverrides,
} from "../world/replica.ts";

/**
 * Resolves an async adapter's initial state (`genesis`) and creates a sample replica, because the simulation needs both
 * synchronously. A synchronous adapter is returned unchanged.
 * @throws UsageError if `create` returns no replica
 */
export async function prepareAdapter(adapter: LoadedAdapter): Promise<PreparedAdapter> {
  // Exceptions from the adapter are left to the search, which reports them with their steps.
  if (isPromise(tryOr(() => adapter.canon?.(0), undefined))) {
    throw new UsageError("canon() returned a promise. It only declares values, and must be synchronous", {
      code: "BAD_ADAPTER",
    });
  }
  const made = adapter.genesis?.();
  const genesis = await made;
  const created = adapter.create(sampleContext(genesis, listRegionIds(adapter)));
  const sample = checkReplica(await created);
  const reads = readsOf(adapter, sample).map(({ read }) => tryOr(read, undefined));
  await Promise.allSettled(reads);
  const readsLater = reads.some(isPromise);
  if (!readsLater && !isPromise(made) && !isPromise(created)) return adapter as PreparedAdapter;
  const ready = async (replica: Awaitable<AsyncReplica>) =>
    (readsLater ? await withPrefetchedReads(adapter, await replica) : await replica) as PreparedReplica;
  const own: Pick<PreparedAdapter, "sample" | "genesis" | "create" | "load"> = {
    sample,
    genesis: () => genesis,
    create: (context) => ready(adapter.create(context)),
    load: (saved, context, lost) => ready(adapter.load(saved, context, lost)),
  };
  return withOverrides(adapter, own);
}

const rightsName = (field: string, key: string): string => JSON.stringify([field, key]);

/** Lists the read-only calls, such as `value()` and `version()`, that the correctness checks may make on a replica. */
function readsOf({ fields }: AsyncCrdtAdapter, replica: AsyncReplica): { name: string; read(): unknown }[] {
  const bounded = replica.rights === undefined ? [] : fields.filter(({ type }) => type === "bounded-counter");
  return [
    ...READERS.filter((name) => replica[name] !== undefined).map((name) => ({ name, read: () => replica[name]!() })),
    ...bounded.flatMap(({ name, keys = [""] }) =>
      keys.map((key) => ({ name: rightsName(name, key), read: () => replica.rights!(name, key) })),
    ),
  ];
}

/**
 * Wraps a replica so that its async getters can be read synchronously: their results are prefetched after each call,
 * and cached.
 */
async function withPrefetchedReads(adapter: AsyncCrdtAdapter, replica: AsyncReplica): Promise<PreparedReplica> {
  const reads = readsOf(adapter, replica);
  const answers = new Map<string, { value: unknown } | { error: unknown }>();
  const readAgain = async () => {
    for (const { name, read } of reads) {
      try {
        answers.set(name, { value: await read() });
      } catch (error) {
        answers.set(name, { error });
      }
    }
  };
  const answerTo = (name: string) => {
    const answer = answers.get(name)!;
    if ("error" in answer) throw answer.error;
    return answer.value;
  };
  const prepared: Record<string, unknown> = { readAgain };
  for (const name of READERS) if (replica[name]) prepared[name] = () => answerTo(name);
  if (replica.rights) prepared.rights = (field: string, key: string) => answerTo(rightsName(field, key));
  for (const name of ["apply", "export", "receive", "save", "collect", "forward"] as const) {
    if (replica[name] === undefined) continue;
    prepared[name] = async (...args: unknown[]) => {
      try {
        return await Reflect.apply(replica[name]!, replica, args);
      } finally {
        await readAgain();
      }
    };
  }
  if (replica.fork)
    prepared.fork = async (context: never) => await withPrefetchedReads(adapter, await replica.fork!(context));
  await readAgain();
  return prepared as unknown as PreparedReplica;
}
