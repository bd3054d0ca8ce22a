// Each server has the same crontab, which backfills the ticks missed in the last hour.
import { run } from "graphile-worker";

await run({
  connectionString: process.env.DATABASE_URL,
  crontab: "51 0 * * * report ?fill=1h",
  taskList: { report: () => console.log("report sent") },
});
