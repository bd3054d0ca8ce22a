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
  withChanges,
} from "../world/replica.ts";

/**
 * Settles what the world needs at once: the genesis, and a replica that shows which optional functions there are. A synchronous adapter
 * comes back as it is.
 * @throws UsageError if `create` gives no replica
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
    (readsLater ? await readAhead(adapter, await replica) : await replica) as PreparedReplica;
  const own: Pick<PreparedAdapter, "sample" | "genesis" | "create" | "load"> = {
    sample,
    genesis: () => genesis,
    create: (context) => ready(adapter.create(context)),
    load: (saved, context, lost) => ready(adapter.load(saved, context, lost)),
  };
  return withChanges(adapter, own);
}

const rightsName = (field: string, key: string): string => JSON.stringify([field, key]);

/** Every question that the oracles may ask a replica. */
function readsOf({ fields }: AsyncCrdtAdapter, replica: AsyncReplica): { name: string; read(): unknown }[] {
  const bounded = replica.rights === undefined ? [] : fields.filter(({ type }) => type === "bounded-counter");
  return [
    ...READERS.filter((name) => replica[name] !== undefined).map((name) => ({ name, read: () => replica[name]!() })),
    ...bounded.flatMap(({ name, keys = [""] }) =>
      keys.map((key) => ({ name: rightsName(name, key), read: () => replica.rights!(name, key) })),
    ),
  ];
}

/** The oracles read a replica without waiting. So this one asks its asynchronous readers after each call, and keeps the answers. */
async function readAhead(adapter: AsyncCrdtAdapter, replica: AsyncReplica): Promise<PreparedReplica> {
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
  if (replica.fork) prepared.fork = async (context: never) => await readAhead(adapter, await replica.fork!(context));
  await readAgain();
  return prepared as unknown as PreparedReplica;
}
