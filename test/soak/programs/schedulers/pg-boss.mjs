// Each server declares the same schedule when it starts.
import PgBoss from "pg-boss";

const boss = new PgBoss(process.env.DATABASE_URL).on("error", () => {});
await boss.start();
await boss.createQueue("report");
await boss.schedule("report", "51 0 * * *");
await boss.work("report", async () => console.log("report sent"));
process.on("SIGTERM", () => boss.stop().finally(() => process.exit(0)));
