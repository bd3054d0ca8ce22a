// A @nestjs/schedule job that holds a lock while it runs. The decorators are called as functions, so that plain Node
// can run this file.
import "reflect-metadata";
import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Cron, ScheduleModule } from "@nestjs/schedule";
import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL).on("error", () => {});
class Reports {
  async send() {
    if (!(await redis.set("report", "taken", "EX", 60, "NX"))) return;
    console.log("report sent");
    await redis.del("report");
  }
}
Cron("51 0 * * *")(Reports.prototype, "send", Object.getOwnPropertyDescriptor(Reports.prototype, "send"));
class App {}
Module({ imports: [ScheduleModule.forRoot()], providers: [Reports] })(App);
await NestFactory.createApplicationContext(App, { logger: false });
