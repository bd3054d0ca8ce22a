// Each server has the same crontab, which makes up for the ticks of the last hour.
import { run } from "graphile-worker";

await run({
  connectionString: process.env.DATABASE_URL,
  crontab: "51 0 * * * report ?fill=1h",
  taskList: { report: () => console.log("report sent") },
});
