import { escapeAndTruncate } from "../../../reports/format.ts";
import { startSupervisor } from "../../core/supervisor/parent.ts";
import type { SimulationResult } from "../../results/simulation-schema.ts";
import type { IdentifiedFinding } from "../../results/tested.ts";
import { type FindingKey, pickFindingKey } from "../../verdict/finding-key.ts";
import type { CommandIo } from "../io.ts";
import { toSearchProgressState } from "../search-progress.ts";
import type { NamedSimulation } from "../simulation/find.ts";
import { searchVirtually } from "../simulation/search.ts";

export interface FurtherSearch {
  result: SimulationResult;
  known: readonly FindingKey[];
  simulation: NamedSimulation;
  timeMs: number | undefined;
}

const DEFAULT_TIME_MS = 20_000;

/**
 * Repeats a search without stopping at the first violation, to collect all findings. One defect often appears under
 * several faults.
 */
export async function searchFurther(
  { result, known, simulation, timeMs }: FurtherSearch,
  io: CommandIo,
): Promise<IdentifiedFinding[]> {
  const { simulation: subject, seed, search } = result;
  const schedules = timeMs === undefined ? search?.schedules : undefined;
  const supervisor = await startSupervisor({ runId: `accept-${process.pid}-${Date.now().toString(36)}` });
  const startedMs = performance.now();
  io.progress.note(`Searching ${escapeAndTruncate(subject, 200)} for further findings that the first one may hide.`);
  try {
    const { passedOver = [] } = await searchVirtually(simulation, {
      ...search,
      seed,
      // Search twice as long, because a later run may cover more schedules or use another seed.
      timeMs: timeMs ?? (search ? 2 * search.timeMs : DEFAULT_TIME_MS),
      isTimeGiven: timeMs !== undefined,
      schedules: schedules === 1 ? 1 : schedules && 2 * schedules,
      known: known.map(pickFindingKey),
      collects: true,
      supervisor,
      signal: io.signal,
      onProgress: (progress) => io.progress.update(toSearchProgressState(progress, performance.now() - startedMs)),
    });
    return passedOver.map((one) => ({ ...one, subject }));
  } finally {
    io.progress.end();
    await supervisor.close();
  }
}
