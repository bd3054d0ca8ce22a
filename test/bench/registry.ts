import { app, redelivery } from "./app.ts";
import { checks } from "./checks.ts";
import {
  convergeDevices,
  convergeEvents,
  convergeExhaustive,
  convergeMemory,
  convergeShrink,
  convergeThreads,
  convergeYjs,
  convergeZoo,
} from "./converge/campaigns.ts";
import { convergeApplication, convergeLibraries, convergeRunner } from "./converge/runner.ts";
import { due } from "./due.ts";
import { exampleSearches } from "./example-searches.ts";
import type { Benchmark } from "./figure.ts";
import { growth } from "./growth.ts";
import { largeService } from "./large-service.ts";
import { loadGenerator } from "./load-generator.ts";
import {
  acquireTail,
  mainJob,
  observerEffect,
  pythonLock,
  pythonVerdict,
  saturation,
  saturationThroughCall,
} from "./lock.ts";
import { modelScripts } from "./model.ts";
import { ownLock, sandboxedLock } from "./own-lock.ts";
import { postgres } from "./postgres.ts";
import { proxyAccuracy } from "./proxy-accuracy.ts";
import { proxyOverhead } from "./proxy-overhead.ts";
import { realRun } from "./real-run.ts";
import { recording, scenarioRows } from "./scenarios.ts";
import { simulation } from "./simulation.ts";
import { simulations } from "./simulations.ts";
import { startup } from "./startup.ts";
import { testRedisReady } from "./test-redis.ts";
import { recordingGitea, verdictOnGitea, warmProcesses } from "./warm.ts";
import { crashVerdicts, workerKill, workerTests } from "./worker-kill.ts";

/** Every benchmark, in the order of the table: the main results come first. */
export const benchmarks: readonly Benchmark[] = [
  acquireTail,
  observerEffect,
  pythonLock,
  pythonVerdict,
  mainJob,
  saturation,
  saturationThroughCall,
  loadGenerator,
  app,
  realRun,
  workerKill,
  ...workerTests,
  ...growth,
  crashVerdicts,
  redelivery,
  convergeRunner,
  startup,
  proxyOverhead,
  proxyAccuracy,
  testRedisReady,
  checks,
  simulation,
  ownLock,
  sandboxedLock,
  exampleSearches,
  simulations,
  postgres,
  due,
  largeService,
  scenarioRows,
  warmProcesses,
  verdictOnGitea,
  recording,
  recordingGitea,
  modelScripts,
  convergeLibraries,
  convergeApplication,
  convergeYjs,
  convergeDevices,
  convergeEvents,
  convergeThreads,
  convergeShrink,
  convergeZoo,
  convergeExhaustive,
  convergeMemory,
];
