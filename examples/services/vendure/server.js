require("@vendure/core").bootstrap({
  apiOptions: { port: Number(process.env.PORT) },
  authOptions: { cookieOptions: { secret: "only-a-test" } },
  dbConnectionOptions: { type: "postgres", url: process.env.DATABASE_URL, synchronize: true },
  paymentOptions: { paymentMethodHandlers: [] },
});
