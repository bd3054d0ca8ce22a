// npm run soak -- faults [--runs N] [--seed N] [--at-once N]
// npm run soak -- accused [--seeds N] [--seed N] [--minutes N] [--only lock|matrix] [--load N] [--at-once N]
// npm run soak -- agree [own|npm|broken|LOCK ...] [--seed N] [--rounds N] [--real]
// npm run soak -- bridged [LOCK ...]
// npm run soak -- generated [--locks N] [--seed N] [--minutes N]
// npm run soak -- generated-replicas [--designs N] [--seed N] [--schedules N]
// npm run soak -- generated-workers [--workers N] [--first N] [--seed N] [--redeliver] [--bin PATH]
// npm run soak -- generated-services [--services N] [--seed N] [--bin PATH]
// npm run soak -- model [--commands N] [--seed N]
// npm run soak -- virtual [--lock NAME] [--schedules N] [--seed N] [--twice [--node PATH]]
// npm run soak -- matrix [--lock NAME] [--scenario NAME]
// npm run soak -- known-bugs [yjs@13.2.0 ...]
// npm run soak -- defects [npm|broken|LOCK ...] [--seed N] [--real [--at-once N]]
// npm run soak -- simulations [NAME ...] [--seeds N] [--real N] [--schedules N] [--twice N]
// npm run soak -- simulated-bugs [PACKAGE[@VERSION] ...] [--real]
// npm run soak -- depth [PAIR ...] [--seeds N] [--bin PATH] [--fixed] [--schedules N] [--shards N]
// npm run soak -- node-tests [WORD ...] [--from CHECKOUT]
// npm run soak -- schedulers [NAME ...]
// npm run soak -- compare [--only PATTERN] [--duration TIME] [--seed N] [--out FOLDER] [--bin PATH] Soaks are long runs
// that look for problems a test cannot find. Each is described in its own file, and exits with 1 on failure.
import { soakAccused } from "./accused.ts";
import { soakAgree } from "./agree.ts";
import { soakBridged } from "./bridged.ts";
import { soakCompare } from "./compare.ts";
import { soakDefects } from "./defects.ts";
import { soakGenerated } from "./generated.ts";
import { soakGeneratedReplicas } from "./generated-replicas.ts";
import { soakGeneratedServices } from "./generated-services.ts";
import { soakGeneratedWorkers } from "./generated-workers.ts";
import { soakKnownBugs } from "./known-bugs.ts";
import { soakMatrix } from "./matrix.ts";
import { soakModel } from "./model.ts";
import { soakFaults } from "./random-faults.ts";
import { soakDepth } from "./simulations/depth.ts";
import { soakNodeTests } from "./simulations/node-tests.ts";
import { soakPublicBugs } from "./simulations/public-bugs.ts";
import { soakSchedulers } from "./simulations/schedulers.ts";
import { soakShipped } from "./simulations/shipped.ts";
import { soakVirtual } from "./virtual.ts";

const soaks: Readonly<Record<string, (args: string[]) => Promise<number>>> = {
  faults: soakFaults,
  accused: soakAccused,
  agree: soakAgree,
  bridged: soakBridged,
  compare: soakCompare,
  generated: soakGenerated,
  "generated-replicas": soakGeneratedReplicas,
  "generated-workers": soakGeneratedWorkers,
  "generated-services": soakGeneratedServices,
  model: soakModel,
  virtual: soakVirtual,
  defects: soakDefects,
  matrix: soakMatrix,
  "known-bugs": soakKnownBugs,
  simulations: soakShipped,
  "simulated-bugs": soakPublicBugs,
  schedulers: soakSchedulers,
  depth: soakDepth,
  "node-tests": soakNodeTests,
};

const [name = "", ...args] = process.argv.slice(2);
const soak = soaks[name];
if (soak) process.exitCode = await soak(args);
else {
  console.error(`There is no soak "${name}". Use npm run soak -- ${Object.keys(soaks).join(" or ")}.`);
  process.exitCode = 64;
}
