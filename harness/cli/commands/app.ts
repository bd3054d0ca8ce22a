import { addModeNotesToOptionHelp } from "../../commands/app/describe-modes.ts";
import { APP_RUN_MODES, describeFlagsSelectingMode } from "../../commands/app/modes.ts";
import { appOptionTable } from "../../commands/config/option-tables.ts";
import { defineCommand } from "../command.ts";
import { printPlan } from "../dry-run.ts";

export const command = defineCommand({
  name: "app",
  note: "To test a queue worker, pass --bullmq or --start. To also test outages under load, add --effect or --check. Your program runs in a sandbox, with its own Redis, with its own PostgreSQL if you add --postgres, and with a stub for every outside host.",
  modes: APP_RUN_MODES.map((mode) => [mode.name, `${mode.summary} (${describeFlagsSelectingMode(mode)})`]),
  positionals: [
    {
      name: "COMMAND",
      summary: "The command that starts one worker, written after --. Optional if you use --role",
      many: true,
    },
  ],
  options: addModeNotesToOptionHelp(appOptionTable),
  firstOptions: [
    "virtual",
    "tests",
    "due",
    "request",
    "data",
    "bullmq",
    "start",
    "effect",
    "postgres",
    "scenario",
    "guarantee",
    "env",
  ],
  examples: [
    {
      command: `app --bullmq invoices --data '{"invoice":"{id}"}' -- node worker.js`,
      does: "tests a BullMQ worker with redelivery, crashes and provider errors",
    },
    {
      command: "app --virtual --request 'POST /orders/{id}' --env 'API={effects}' --effect-http path -- node server.js",
      does: "checks that a Node service processes each request once",
    },
    {
      command: "app --tests 'pytest tests/api' -- python server.py",
      does: "finds race conditions between the requests of your API tests, in any language. With PostgreSQL, add --postgres",
    },
    {
      command: "app --virtual --due '0 3 * * *' --env 'API={effects}' --effect-http path -- node cron.js",
      does: "checks that a cron job on several servers runs once for each tick",
    },
    {
      command: "app --postgres schema.sql --start 'python enqueue.py {id}' -- celery -A jobs worker",
      does: "tests a worker of any other queue or language",
    },
    {
      command: "app --start 'python enqueue.py' --effect 'sent (\\S+)' -- python worker.py",
      does: "tests real processes in any language, with the jobs that your script adds",
    },
    {
      command: "app --role 'api=node api.js' --role 'worker:3=node worker.js' --request 'POST /orders/{id}'",
      does: "starts an API and three workers together",
    },
  ],
  async complete(options) {
    const { applyModeDefaults } = await import("../../commands/app/check.ts");
    return applyModeDefaults(options).options;
  },
  async run({ options, file, positionals }, io) {
    const context = { cwd: io.cwd, argv: io.argv, file };
    const { explainRejectedRun, prepareAppRun } = await import("../../commands/app/prepare.ts");
    const { request, planText, record } = await prepareAppRun(options, positionals, context).catch(
      async (error: unknown) => {
        throw await explainRejectedRun(error, options, positionals, io);
      },
    );
    if (options.values.dryRun) {
      printPlan(planText(), request.json, io);
      return 0;
    }
    const { reportRun } = await import("../../commands/run.ts");
    return await reportRun(await record(io), request, io);
  },
});
