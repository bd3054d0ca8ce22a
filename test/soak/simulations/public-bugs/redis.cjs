const { createClient } = require("redis");

async function connect() {
  const client = createClient({ url: process.env.REDIS_URL }).on("error", () => {});
  await client.connect();
  return client;
}

async function main() {
  const [publisher, subscriber] = [await connect(), await connect()];
  await subscriber.subscribe("news", (text) => process.send(text));
  setInterval(() => publisher.publish("news", "hello").catch(() => {}), 5_000);
}

main();
