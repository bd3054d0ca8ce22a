// A list that orders its items by a logical clock puts a new item in the wrong place if that clock lags. All replicas
// then agree, and no value is lost, so only a run on one replica shows where the item belongs.
import { same } from "../values.ts";
import { listGeneratedStrings, listKeysAndPrimitives, WRITTEN_VALUE } from "./copy.ts";
import type { ScheduleExecution } from "./execution.ts";
import type { ActionRecord } from "./history.ts";
import { type BaselineAction, moveToOneReplica, runBriefly } from "./sequential-baseline.ts";

/**
 * Returns the view that one replica gets from the same actions, if the last action inserts a value at a picked position
 * only there.
 */
export async function findViewWithRightPosition(execution: ScheduleExecution): Promise<{ view: unknown } | undefined> {
  const { records } = execution.history;
  const insert = records.at(-1)!;
  const { view } = execution.devices.replicas[0]!;
  const { made, fresh } = insert.choices;
  const pickAt = made.findLastIndex(({ index }) => index !== undefined);
  const index = made[pickAt]?.index;
  const findPosition = (shown: unknown): number => listGeneratedStrings(shown).indexOf(fresh[0]!);
  if (index === undefined || fresh.length !== 1 || !addsOneValue(insert, view) || findPosition(view) === index)
    return undefined;

  const actions = moveToOneReplica(records);
  const alone = await runBriefly(execution, actions, 0);
  if (!alone || !same(alone.turns.at(-1)!.viewBefore, insert.viewBefore) || !differOnlyInOrder(alone.view, view))
    return undefined;
  // A list may rightly be sorted by ids, which differ on one replica. The pick is a position only if the value moves
  // with it.
  const otherIndex = index === 0 ? 1 : index - 1;
  const elsewhere: BaselineAction = { ...actions.at(-1)!, picks: made.with(pickAt, { index: otherIndex }) };
  const moved = await runBriefly(execution, actions.with(-1, elsewhere), 0);
  const followsPick =
    moved !== undefined &&
    differOnlyInOrder(moved.view, alone.view) &&
    findPosition(moved.view) - findPosition(alone.view) === otherIndex - index;
  return followsPick ? alone : undefined;
}

const addsOneValue = ({ viewBefore }: ActionRecord, view: unknown): boolean =>
  listGeneratedStrings(view).length === listGeneratedStrings(viewBefore).length + 1;

function differOnlyInOrder(one: unknown, other: unknown): boolean {
  const listShape = (view: unknown): unknown[] =>
    listKeysAndPrimitives(view).map((leaf) => (typeof leaf === "string" ? leaf.replaceAll(WRITTEN_VALUE, "") : leaf));
  return (
    !same(one, other) &&
    same(listShape(one), listShape(other)) &&
    same(listGeneratedStrings(one).sort(), listGeneratedStrings(other).sort())
  );
}
